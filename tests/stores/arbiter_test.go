package stores_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"slices"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/arbitertest"
	"github.com/raftlock/raftlock/fence"
)

func TestArbiterOnSQLite(t *testing.T) {
	t.Parallel()
	d := database{dialect: fence.SQLite, driver: "sqlite", source: sqliteFile(t)}
	checkArbiter(t, d)
	t.Run("pool of one, in memory", func(t *testing.T) {
		pool := connect(t, "sqlite", ":memory:")
		pool.SetMaxOpenConns(1)
		arbiterConforms(t, d, pool)
	})
}

// checkArbiter has the checks that apply to each database.
func checkArbiter(t *testing.T, d database) {
	pool := connect(t, d.driver, d.source)
	t.Run("table is created by many at once", func(t *testing.T) {
		for range 3 {
			execAll(t, pool, "DROP TABLE IF EXISTS raftlock_arbiter")
			inParallel(func(int) {
				_, _, err := openArbiter(t, d, pool, "billing").Load(t.Context())
				wantErr(t, err, nil)
			})
		}
	})
	t.Run("conforms", func(t *testing.T) { arbiterConforms(t, d, pool) })
	t.Run("names are bytes", func(t *testing.T) {
		for _, name := range []string{"a", "A", "a ", "á", "'; DROP TABLE raftlock_arbiter; --", strings.Repeat("🔒", 64)} {
			must(t, openArbiter(t, d, pool, name).Swap(t.Context(), "", []byte("first")))
		}
	})
	t.Run("row of finished work", func(t *testing.T) { checkWorkRow(t, d, pool) })
	t.Run("many small rows", func(t *testing.T) { checkManyWorkRows(t, openArbiter(t, d, pool, "many")) })
	t.Run("finished work", func(t *testing.T) { checkFinishedWork(t, d) })
	t.Run("exhausted pool", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		small := connect(t, d.driver, d.source)
		small.SetMaxOpenConns(2)
		store := openArbiter(t, d, small, "exhausted")
		must(t, store.Swap(ctx, "", []byte("first")))
		busy, err := small.Conn(ctx)
		must(t, err)
		defer busy.Close()
		if small.Stats().InUse != 2 {
			t.Fatal("the pool is not exhausted")
		}
		wantErr(t, store.Swap(ctx, "", []byte("second")), arbiter.ErrConflict)
		renewRecord(t, store)
	})
	t.Run("wrong setup", func(t *testing.T) {
		for _, other := range []fence.Dialect{fence.PostgreSQL, fence.MySQL, fence.SQLite} {
			// The MariaDB of these tests has no system tables, so it cannot report an unknown function.
			if other != d.dialect && (d.dialect != fence.MySQL || other != fence.SQLite) {
				_, _, err := openArbiter(t, database{dialect: other}, pool, "billing").Load(t.Context())
				wantText(t, err, "check that the database is "+other.String())
			}
		}
		execAll(t, pool, "INSERT INTO raftlock_arbiter VALUES ('seeded', '', '')")
		_, _, err := openArbiter(t, d, pool, "seeded").Load(t.Context())
		wantText(t, err, "delete the row")
		execAll(t, pool, "DROP TABLE raftlock_arbiter", "CREATE TABLE raftlock_arbiter (name VARCHAR(10))")
		_, _, err = openArbiter(t, d, pool, "billing").Load(t.Context())
		wantText(t, err, "the columns of arbiter.Schema")
		execAll(t, pool, "DROP TABLE raftlock_arbiter")
	})
}

// The rows have gaps, to save writes.
func checkManyWorkRows(t *testing.T, store arbiter.Store) {
	const step, last = 100, 2000
	rows := store.(arbiter.WorkStore)
	must(t, store.Swap(t.Context(), "", []byte("record")))
	for row := 0; row <= last; row += step {
		_, err := rows.SwapWork(t.Context(), row, "", []byte(strings.Repeat("w", 1+row)))
		must(t, err)
	}
	var all [][]byte
	for range 4 {
		work, _, err := rows.LoadWork(t.Context(), len(all))
		must(t, err)
		all = append(all, work...)
	}
	if len(all) != last+1 || len(all[last/2]) != 1+last/2 {
		t.Errorf("four requests have read %d rows", len(all))
	}
}

func checkWorkRow(t *testing.T, d database, pool *sql.DB) {
	for _, name := range []string{"jobs", "jobs:0000002", strings.Repeat("j", 255) + "1", strings.Repeat("j", 255) + "2"} {
		store := openArbiter(t, d, pool, name)
		rows := store.(arbiter.WorkStore)
		must(t, store.Swap(t.Context(), "", []byte("record")))
		var want []string
		for _, next := range []string{"first", strings.Repeat("é", arbiter.MaxRecordBytes/2), "last"} {
			want = nil
			for _, row := range []int{0, 2} {
				current, err := rows.WorkVersion(t.Context(), row)
				must(t, err)
				version, err := rows.SwapWork(t.Context(), row, current, []byte(next))
				must(t, err)
				_, err = rows.SwapWork(t.Context(), row, current, []byte("late"))
				wantErr(t, err, arbiter.ErrConflict)
				want = append(want, version, "")
			}
			work, versions, err := rows.LoadWork(t.Context(), 0)
			if must(t, err); !slices.Equal(versions, want[:3]) || string(work[0]) != next || string(work[2]) != next {
				t.Fatalf("the rows have %.20q with the versions %q, want %.20q with %q", work, versions, next, want[:3])
			}
		}
		if work, _, err := rows.LoadWork(t.Context(), 3); len(work) != 0 || err != nil {
			t.Errorf("after the last row: %.20q, %v", work, err)
		}
		if record, _, err := store.Load(t.Context()); string(record) != "record" {
			t.Errorf("the record is %.20q, %v", record, err)
		}
	}
	// The names are a stored format.
	wantValue(t, pool, "SELECT count(*) FROM raftlock_arbiter WHERE name IN ('raftlock:work:jobs', 'raftlock:work+jobs:0000002')", "2")
}

func arbiterConforms(t *testing.T, d database, pool *sql.DB) {
	arbitertest.Run(t, func(t *testing.T) arbitertest.Record {
		name := rand.Text()
		return arbitertest.Record{
			Open: func() arbiter.Store { return arbiter.SQL(pool, d.dialect, name) },
			Delete: func() error {
				return unfenced(pool)(t.Context(), "", 0, func(tx *sql.Tx) error {
					_, err := tx.Exec("DELETE FROM raftlock_arbiter WHERE name = '" + name + "'")
					return err
				})
			},
		}
	})
}

func openArbiter(t *testing.T, d database, pool *sql.DB, name string) arbiter.Store {
	return closing(t, arbiter.SQL(pool, d.dialect, name))
}

func renewRecord(t *testing.T, store arbiter.Store) {
	t.Helper()
	_, version, err := store.Load(t.Context())
	must(t, err)
	must(t, store.Swap(t.Context(), version, []byte(rand.Text())))
}

func execAll(t *testing.T, pool *sql.DB, statements ...string) {
	t.Helper()
	for _, statement := range statements {
		_, err := pool.ExecContext(t.Context(), statement)
		must(t, err)
	}
}
