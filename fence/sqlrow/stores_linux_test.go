package sqlrow_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/lib/pq"

	"github.com/raftlock/raftlock/fence"
)

const writers = 4

// published returns the code blocks under a heading of the page.
func published(t *testing.T, heading string, want int) (blocks []string) {
	page, err := os.ReadFile("../../docs/guides/stores.md")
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

// recipe makes an access within a transaction.
type recipe func(tx *sql.Tx, blocks []string, a access, got *sql.NullString) error

func upsert(tx *sql.Tx, blocks []string, a access, got *sql.NullString) error {
	if a.data == "" {
		return tx.QueryRow(blocks[1], a.id, a.token).Scan(got)
	}
	return tx.QueryRow(blocks[2], a.id, a.data, a.token).Scan(got)
}

func lockThenUpdate(tx *sql.Tx, blocks []string, a access, got *sql.NullString) error {
	_, err := tx.Exec(blocks[1], a.id, a.token, a.token)
	if err == nil {
		err = tx.QueryRow(blocks[2], a.id, a.token).Scan(got)
	}
	if err == nil && a.data != "" {
		_, err = tx.Exec(blocks[3], a.data, a.id, a.token)
	}
	return err
}

// mustRepeat reports whether the page says to repeat the transaction.
func mustRepeat(err error) bool {
	if e, ok := errors.AsType[*pq.Error](err); ok {
		return e.Code == "40001"
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	return ok && e.Number == 1213
}

func (r recipe) on(db *sql.DB, blocks []string, level sql.IsolationLevel) store {
	return func(a access) (string, error) {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		for {
			tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: level})
			if err != nil {
				return "", err
			}
			var got sql.NullString
			if err = r(tx, blocks, a, &got); err == nil {
				err = tx.Commit()
			}
			_ = tx.Rollback() // it fails after a commit
			if errors.Is(err, sql.ErrNoRows) {
				return "", fence.ErrStale
			} else if !mustRepeat(err) {
				return got.String, err
			}
		}
	}
}

func TestPublishedRecipes(t *testing.T) {
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		checkSQLServer(t, connect(t, "postgres", startPostgreSQL(t)), published(t, "PostgreSQL", 4), upsert)
	})
	t.Run("MariaDB", func(t *testing.T) {
		t.Parallel()
		checkSQLServer(t, connect(t, "mysql", startMariaDB(t)), published(t, "MySQL and MariaDB", 5), lockThenUpdate)
	})
	t.Run("SQLite", func(t *testing.T) {
		t.Parallel()
		db, blocks := open(t, filepath.Join(t.TempDir(), "db"), false).db, published(t, "PostgreSQL", 4)
		_, err := db.Exec(blocks[0])
		must(t, err)
		checkStore(t, recipe(upsert).on(db, blocks, sql.LevelDefault))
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

func checkSQLServer(t *testing.T, db *sql.DB, blocks []string, r recipe) {
	_, err := db.Exec(blocks[0])
	must(t, err)
	for _, level := range []sql.IsolationLevel{sql.LevelReadCommitted, sql.LevelRepeatableRead, sql.LevelSerializable} {
		t.Run(level.String(), func(t *testing.T) { checkStore(t, r.on(db, blocks, level)) })
	}
	t.Run("the timeout ends a paused transaction", func(t *testing.T) {
		paused, err := db.Begin()
		must(t, err)
		must(t, r(paused, blocks, access{"paused", realToken, "late"}, new(sql.NullString)))
		_, err = paused.Exec(strings.Replace(blocks[len(blocks)-1], "10", "1", 1))
		must(t, err)
		if got, err := r.on(db, blocks, sql.LevelDefault)(access{"paused", realToken + 1, ""}); got != "" || err != nil {
			t.Errorf("the successor reads %q, %v", got, err)
		}
		if paused.Commit() == nil {
			t.Error("the paused holder has committed")
		}
	})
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
		{"read of a missing row", access{"A", math.MaxInt64, ""}, "", nil},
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
