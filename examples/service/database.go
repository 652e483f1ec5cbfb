package main

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"strings"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"
	_ "modernc.org/sqlite"             // the driver "sqlite", in pure Go

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
)

// sqliteOptions let writers wait for each other. Without _txlock, a write of another instance would
// fail a transaction that has read, and is about to write.
const sqliteOptions = "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"

// parseDatabaseURL has no default. If SQLite were one, replicas that lack the variable would each have
// their own file, and so their own lock cluster.
func parseDatabaseURL(url string) (driver, source string, dialect fence.Dialect, err error) {
	file, isSQLite := strings.CutPrefix(url, "sqlite:")
	switch {
	case url == "":
		err = errors.New("set DATABASE_URL to the database that all instances share, such as postgres://user:password@host/billing, or to sqlite:billing.db on a laptop")
	case isSQLite && os.Getenv("KUBERNETES_SERVICE_HOST") != "":
		err = errors.New("DATABASE_URL names a SQLite file, so each pod would be a separate lock cluster: use PostgreSQL")
	case isSQLite:
		driver, source, dialect = "sqlite", "file:"+file+sqliteOptions, fence.SQLite
	default:
		driver, source, dialect = "pgx", url, fence.PostgreSQL
	}
	return driver, source, dialect, err
}

// arbiterSource gives the arbiter a SQLite file of its own. SQLite has one writer at a time,
// so a long transaction in a shared file would keep the arbiter from renewing, and end all locks.
func arbiterSource(source string) string {
	if file, isSQLite := strings.CutSuffix(source, sqliteOptions); isSQLite {
		return file + ".arbiter" + sqliteOptions
	}
	return source
}

// schema runs at each start. It has no CREATE INDEX, because in PostgreSQL that blocks all writers
// of the table, even if the index exists. The key only speeds up lookups: it is the lock that keeps
// the numbers unique.
const schema = `
CREATE TABLE IF NOT EXISTS bills (
	customer TEXT NOT NULL, order_id TEXT NOT NULL, number BIGINT NOT NULL,
	PRIMARY KEY (customer, order_id, number));
CREATE TABLE IF NOT EXISTS reports (due TEXT NOT NULL, bills BIGINT NOT NULL)`

// migrate creates the tables. The instances take turns.
func (s service) migrate(ctx context.Context) error {
	if err := s.fenced.CreateTable(ctx); err != nil {
		return err
	}
	return client.Do(ctx, s.locks, "billing/schema", func(ctx context.Context, token int64) error {
		return s.fenced.Tx(ctx, "billing/schema", token, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, schema)
			return err
		})
	})
}
