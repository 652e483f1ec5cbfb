package stores_test

import (
	"context"
	"crypto/rand"
	"database/sql"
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

func checkWorkRow(t *testing.T, d database, pool *sql.DB) {
	for _, name := range []string{"jobs", strings.Repeat("j", 255) + "1", strings.Repeat("j", 255) + "2"} {
		store := openArbiter(t, d, pool, name)
		row := store.(interface {
			LoadWork(context.Context) ([]byte, error)
			WorkVersion(context.Context) (string, error)
			SwapWork(context.Context, string, []byte) (string, error)
		})
		must(t, store.Swap(t.Context(), "", []byte("record")))
		var version, content string
		for _, next := range []string{"first", strings.Repeat("é", arbiter.MaxRecordBytes/2), "last"} {
			work, err := row.LoadWork(t.Context())
			must(t, err)
			current, err := row.WorkVersion(t.Context())
			if must(t, err); string(work) != content || current != version {
				t.Fatalf("the row has %.20q with version %q, want %.20q with %q", work, current, content, version)
			}
			version, err = row.SwapWork(t.Context(), current, []byte(next))
			must(t, err)
			_, err = row.SwapWork(t.Context(), current, []byte("late"))
			wantErr(t, err, arbiter.ErrConflict)
			content = next
		}
		if record, _, err := store.Load(t.Context()); string(record) != "record" {
			t.Errorf("the record is %.20q, %v", record, err)
		}
	}
	var work string // the row's name is a stored format
	if must(t, pool.QueryRow("SELECT record FROM raftlock_arbiter WHERE name = 'raftlock:work:jobs'").Scan(&work)); work != "last" {
		t.Errorf("the row has %.20q", work)
	}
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
