package sqlrow_test

import (
	"context"
	"database/sql"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/fence/sqlrow/internal/ordersdb"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

func placeOrder(ctx context.Context, db *sql.DB, locks client.RaftLockClient) error {
	fenced := fence.NewDB(db, fence.PostgreSQL) // or fence.MySQL, fence.SQLite
	if err := fenced.CreateTable(ctx); err != nil {
		return err
	}
	return client.Do(ctx, locks, "orders", func(ctx context.Context, token int64) error {
		return fenced.Tx(ctx, "orders", token, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO orders (n) SELECT count(*) + 1 FROM orders")
			return err
		})
	})
}

func runReports(ctx context.Context, fenced *fence.DB, locks client.RaftLockClient) error {
	return schedule.Run(ctx, locks, "report", "0 2 * * *", func(ctx context.Context, due time.Time, token int64) error {
		_, err := fenced.Once(ctx, "report", token, due, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO reports (total) SELECT count(*) FROM orders")
			return err
		})
		return err
	})
}

func deleteOldRuns(ctx context.Context, db *sql.DB) error {
	cutoff := time.Now().AddDate(0, 0, -90).UnixNano()
	_, err := db.ExecContext(ctx, "DELETE FROM raftlock_fences_runs WHERE due < $1", cutoff)
	return err
}

func TestProgramsOfTheStoresGuide(t *testing.T) {
	t.Parallel()
	d := database{dialect: fence.PostgreSQL, driver: "pgx", source: startPostgreSQL(t)}
	s := d.open(t)
	s.exec("CREATE TABLE reports (total BIGINT)")
	synctest.Test(t, func(t *testing.T) {
		db, locks := connect(t, d.driver, d.source), testcluster.New(t, 1).Client()
		fenced := fence.NewDB(db, d.dialect)
		ctx, cancel := context.WithTimeout(t.Context(), 48*time.Hour)
		defer cancel()
		must(t, placeOrder(ctx, db, locks))
		_, err := fenced.Once(ctx, "old", 1, time.Now().AddDate(-1, 0, 0), nothing)
		must(t, err)
		wantErr(t, runReports(ctx, fenced, locks), context.DeadlineExceeded)
		must(t, deleteOldRuns(t.Context(), db))
	})
	s.wantRows("reports WHERE total = 1", 2)
	s.wantRows("raftlock_fences_runs", 2)

	for name, library := range map[string]func(s *shop, token int64) error{"sqlc": withSqlc, "GORM": withGORM, "pgx": withPgx} {
		t.Run(name, func(t *testing.T) {
			s := d.open(t)
			// Only the fenced transaction has this timeout.
			s.exec("ALTER TABLE orders ADD CHECK (current_setting('idle_in_transaction_session_timeout') <> '0')")
			must(t, library(s, 2))
			wantErr(t, library(s, 1), fence.ErrStale)
			s.wantRows("orders", 1)
		})
	}
}

func withSqlc(s *shop, token int64) error {
	ctx, fenced, queries := s.ctx, s.DB, ordersdb.New(s.pool)
	return fenced.Tx(ctx, "orders", token, func(tx *sql.Tx) error {
		return queries.WithTx(tx).AddOrder(ctx, 17)
	})
}

func withGORM(s *shop, token int64) error {
	type Order struct{ N int64 }
	orm, err := gorm.Open(postgres.New(postgres.Config{Conn: s.pool}))
	must(s.t, err)
	db, err := orm.DB()
	must(s.t, err)
	defer func() { must(s.t, orm.Find(new([]Order)).Error) }() // orm itself is not bound to the transaction
	ctx, fenced := s.ctx, fence.NewDB(db, fence.PostgreSQL)
	return fenced.Tx(ctx, "orders", token, func(tx *sql.Tx) error {
		session := orm.WithContext(ctx)
		session.Statement.ConnPool = tx
		return session.Create(&Order{N: 17}).Error
	})
}

func withPgx(s *shop, token int64) error {
	pool, err := pgxpool.New(s.ctx, s.source)
	must(s.t, err)
	defer pool.Close()
	db := stdlib.OpenDBFromPool(pool)
	defer db.Close()
	ctx, fenced := s.ctx, fence.NewDB(db, fence.PostgreSQL)
	return fenced.RawTx(ctx, "orders", token, func(driverConn any) error {
		conn := driverConn.(*stdlib.Conn).Conn() // a *pgx.Conn, inside the transaction
		_, err := conn.CopyFrom(ctx, pgx.Identifier{"orders"}, []string{"n"}, pgx.CopyFromRows([][]any{{17}}))
		return err
	})
}
