package stores_test

import (
	"context"
	"crypto/rand"
	"database/sql"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// These share a server, because its start takes longer than they do.
func TestRecipesOnPostgreSQL(t *testing.T) {
	t.Parallel()
	source := startPostgreSQL(t)
	t.Run("MigrationTool", func(t *testing.T) { checkSchemaOfOurOwn(t, source) })
	t.Run("Rows", func(t *testing.T) { checkRows(t, database{dialect: fence.PostgreSQL, driver: "pgx", source: source}) })
	for range 2 { // with the same tokens and due times
		t.Run("SchemaForEachTest", func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { checkJobInItsSchema(t, source) })
		})
	}
}

func newSchema(t *testing.T, source string) (*sql.DB, *fence.DB) {
	schema := "test_" + strings.ToLower(rand.Text())
	db := connect(t, "pgx", source+" search_path="+schema) // in a URL: &search_path=
	execAll(t, db, "CREATE SCHEMA "+schema)
	t.Cleanup(func() { _, _ = db.Exec("DROP SCHEMA " + schema + " CASCADE") })
	fenced := fence.NewDB(db, fence.PostgreSQL, fence.WithTable(schema+".raftlock_fences"))
	return db, fenced
}

func checkJobInItsSchema(t *testing.T, source string) {
	db, fenced := newSchema(t, source)
	must(t, fenced.CreateTable(t.Context()))
	execAll(t, db, "CREATE TABLE orders (n BIGINT)")
	ctx, cancel := context.WithTimeout(t.Context(), 150*time.Second)
	defer cancel()
	err := schedule.Run(ctx, testcluster.New(t, 1).Client(), "report", "* * * * *", func(ctx context.Context, due time.Time, token int64) error {
		_, err := fenced.Once(ctx, "report", token, due, order(1))
		return err
	})
	wantErr(t, err, context.DeadlineExceeded)
	(&shop{t: t, ctx: t.Context(), pool: db}).wantRows("orders", 2)
}

// A migration tool that manages the schema public finds nothing there. Elsewhere, one pattern matches all that we create.
func checkSchemaOfOurOwn(t *testing.T, source string) {
	db := connect(t, "pgx", source)
	execAll(t, db, "CREATE SCHEMA raftlock")
	store := arbiter.InSchema(arbiter.OpenSQL("pgx", source, "billing"), "raftlock")
	fenced := fence.NewDB(db, fence.PostgreSQL, fence.WithTable("raftlock.raftlock_fences"))
	defer store.(io.Closer).Close()
	must(t, store.Swap(t.Context(), "", []byte("record")))
	must(t, fenced.CreateTable(t.Context()))
	s := &shop{t: t, ctx: t.Context(), pool: db}
	s.wantRows("pg_class WHERE relnamespace = 'public'::regnamespace", 0)
	s.wantRows("pg_tables WHERE schemaname = 'raftlock' AND tablename IN ('raftlock_arbiter', 'raftlock_fences', 'raftlock_fences_runs')", 3)
	s.wantRows("pg_class WHERE relnamespace = 'raftlock'::regnamespace AND NOT starts_with(relname, 'raftlock_')", 0)
	execAll(t, db, "DROP SCHEMA raftlock CASCADE")
}
