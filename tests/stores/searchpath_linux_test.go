package stores_test

import (
	"database/sql"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/raftlock/raftlock/fence"
)

func TestChangedSearchPathHidesNoTokens(t *testing.T) {
	t.Parallel()
	ctx, source := t.Context(), startPostgreSQL(t)
	admin := connect(t, "pgx", source)
	execAll(t, admin, "CREATE SCHEMA v1", "CREATE SCHEMA v2", "CREATE USER worker", "GRANT USAGE ON SCHEMA v1, v2 TO worker",
		"CREATE USER mail", "CREATE SCHEMA AUTHORIZATION mail", "GRANT USAGE ON SCHEMA v1 TO mail")
	open := func(settings string, opts ...fence.Option) *fence.DB {
		return fence.NewDB(connect(t, "pgx", source+" "+settings), fence.PostgreSQL, opts...)
	}
	write := func(db *fence.DB, token int64) error {
		return db.Tx(ctx, "report", token, func(*sql.Tx) error { return nil })
	}
	wantBoth := func(err error) {
		t.Helper()
		wantText(t, err, `fence.WithTable("v1.raftlock_fences")`)
		wantText(t, err, `or test's, use fence.WithTable("v2.raftlock_fences")`)
	}
	paths := []string{"search_path=v2", "search_path=v2,v1"}

	old := open("search_path=v1")
	must(t, old.CreateTable(ctx))
	for _, path := range paths {
		wantBoth(open(path).CreateTable(ctx))
	}
	must(t, write(old, 42))

	// A role that cannot create a table in front of the old one goes on with that.
	execAll(t, admin, "GRANT ALL ON ALL TABLES IN SCHEMA v1 TO worker")
	worker := open("user=worker search_path=v2,v1")
	must(t, worker.CreateTable(ctx))
	wantErr(t, write(worker, 41), fence.ErrStale)

	// A migration creates the tables again, and the path of a running service changes.
	pool := connect(t, "pgx", source+" search_path=v1")
	pool.SetMaxOpenConns(1)
	running := fence.NewDB(pool, fence.PostgreSQL)
	must(t, write(running, 42))
	named := open("search_path=v2,v1", fence.WithTable("v2.raftlock_fences"))
	must(t, named.CreateTable(ctx))
	execAll(t, pool, "SET search_path = v2, v1")
	wantErr(t, write(running, 41), fence.ErrStale)
	for _, path := range paths {
		wantBoth(write(open(path), 41))
		tx, err := connect(t, "postgres", source+" "+path).BeginTx(ctx, nil)
		must(t, err)
		wantBoth(open(path).Check(ctx, tx, "report", 41))
		must(t, tx.Rollback())
		conn, err := pgx.Connect(ctx, source+" "+path)
		must(t, err)
		wantBoth(pgx.BeginFunc(ctx, conn, func(tx pgx.Tx) error { return fence.CheckPgx(ctx, open(path), tx, "report", 41) }))
		must(t, conn.Close(ctx))
	}

	// Environments that have their tokens go on, and so does a service that may not read the others' tables.
	must(t, write(named, 7))
	for _, settings := range []string{"search_path=v1", "search_path=v2", "user=mail search_path=mail,v1"} {
		db := open(settings)
		must(t, db.CreateTable(ctx))
		must(t, write(db, 43))
	}
	wantBoth(write(open("search_path=v2,v1"), 43))
}
