package stores_test

import (
	"database/sql"
	"errors"
	"fmt"
	"math"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lib/pq"

	"github.com/raftlock/raftlock/fence"
)

const writers = 4

// published returns the code blocks under a heading of the page.
func published(t *testing.T, heading string, want int) (blocks []string) {
	page, err := os.ReadFile("../../docs/guides/other-stores.md")
	must(t, err)
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, block := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, block[1])
	}
	if len(blocks) != want {
		t.Fatalf("%s has %d code blocks, and the test knows %d", heading, len(blocks), want)
	}
	return blocks
}

// access is a write, or a read if data is empty.
type access struct {
	id    string
	token int64
	data  string
}

// store returns what it has read, or fence.ErrStale.
type store func(access) (string, error)

// singleRow runs the page's statements in autocommit mode.
func singleRow(db *sql.DB, read, write string) store {
	return func(a access) (string, error) {
		query, args := read, []any{a.token, a.id}
		if a.data != "" {
			query, args = write, []any{a.token, a.data, a.id}
		}
		for {
			var got sql.NullString
			err := db.QueryRow(query, args...).Scan(&got)
			if errors.Is(err, sql.ErrNoRows) {
				return "", fence.ErrStale
			}
			if e, ok := errors.AsType[*pq.Error](err); !ok || e.Code != "40001" {
				return got.String, err
			}
		}
	}
}

func TestPublishedRecipes(t *testing.T) {
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		source := startPostgreSQL(t)
		for _, level := range []string{"read committed", "repeatable read", "serializable"} {
			t.Run(level, func(t *testing.T) {
				checkSingleRow(t, connect(t, "postgres", source+" default_transaction_isolation='"+level+"'"))
			})
		}
	})
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		checkSingleRow(t, connect(t, "sqlite", sqliteFile(t)))
	})
	t.Run("Redis", func(t *testing.T) {
		t.Parallel()
		redis, script := startRedis(t), published(t, "Redis", 1)[0]
		checkStore(t, func(a access) (string, error) {
			out, err := redis(append([]string{"EVAL", script, "1", a.id, fmt.Sprint(a.token)}, strings.Fields(a.data)...)...)
			if strings.HasPrefix(out, "STALE") {
				return "", fence.ErrStale
			}
			return out, err
		})
		if out, _ := redis("EVAL", script, "1", "a", "1.7987550187684e+15"); !strings.HasPrefix(out, "INVALID") {
			t.Errorf("a rounded token gives %q", out)
		}
	})
}

// checkSingleRow migrates a table that has rows, and another required column.
func checkSingleRow(t *testing.T, db *sql.DB) {
	blocks := published(t, "A single row", 3)
	for _, statement := range []string{
		"DROP TABLE IF EXISTS accounts",
		"CREATE TABLE accounts (id TEXT PRIMARY KEY, owner TEXT NOT NULL, data TEXT)",
		fmt.Sprintf("INSERT INTO accounts (id, owner) VALUES ('%[1]s', ''), ('a%[1]s', ''), ('A%[1]s', '')", t.Name()),
		blocks[0],
	} {
		_, err := db.Exec(statement)
		must(t, err)
	}
	checkStore(t, singleRow(db, blocks[1], blocks[2]))
	wantErr(t, db.QueryRow(blocks[1], realToken, "unknown").Scan(new(any)), sql.ErrNoRows)
}

func checkStore(t *testing.T, do store) {
	const old, next = realToken, realToken + 1
	for _, step := range []struct {
		what string
		access
		want string
		err  error
	}{
		{"first write", access{"a", old, "100"}, "", nil},
		{"the same write again", access{"a", old, "100"}, "", nil},
		{"the successor reads", access{"a", next, ""}, "100", nil},
		{"late write", access{"a", old, "110"}, "", fence.ErrStale},
		{"late read", access{"a", old, ""}, "", fence.ErrStale},
		{"a token with fewer digits", access{"a", 9, "110"}, "", fence.ErrStale},
		{"nothing has changed", access{"a", next, ""}, "100", nil},
		{"read of missing data", access{"A", math.MaxInt64, ""}, "", nil},
		{"late first write", access{"A", math.MaxInt64 - 1, "1"}, "", fence.ErrStale},
	} {
		step.id += t.Name()
		if got, err := do(step.access); !errors.Is(err, step.err) || step.data == "" && got != step.want {
			t.Errorf("%s: %q, %v; want %q, %v", step.what, got, err, step.want, step.err)
		}
	}
	checkNoUpdateIsLost(t, do)
}

// checkNoUpdateIsLost has holders overtake each other. Each adds one letter to what it has read.
func checkNoUpdateIsLost(t *testing.T, do store) {
	var grants, accepted atomic.Int64
	var all sync.WaitGroup
	for range writers {
		all.Go(func() {
			for range 25 {
				token := realToken + grants.Add(1)
				data, err := do(access{t.Name(), token, ""})
				if err == nil {
					_, err = do(access{t.Name(), token, data + "x"})
				}
				if err == nil {
					accepted.Add(1)
				} else if !errors.Is(err, fence.ErrStale) {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	if data, err := do(access{t.Name(), realToken + grants.Load(), ""}); err != nil || data == "" || int64(len(data)) != accepted.Load() {
		t.Errorf("%d updates were accepted, and %d are stored: %v", accepted.Load(), len(data), err)
	}
}
