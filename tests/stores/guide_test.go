package stores_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"
	"testing/synctest"
	"time"

	"entgo.io/ent/dialect"
	entsql "entgo.io/ent/dialect/sql"
	"entgo.io/ent/dialect/sql/sqlgraph"
	"entgo.io/ent/schema/field"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"github.com/jmoiron/sqlx"
	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/lock"
	"gorm.io/driver/postgres"
	"gorm.io/gorm"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
	"github.com/raftlock/raftlock/tests/stores/internal/ordersdb"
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
	return schedule.Run(ctx, locks, "shop/report", "0 2 * * *", func(ctx context.Context, due time.Time, token int64) error {
		_, err := fenced.Once(ctx, "shop/report", token, due, func(tx *sql.Tx) error {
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

	for name, library := range map[string]func(s *shop, token int64) error{
		"sqlc": withSqlc, "GORM": withGORM, "pgx": withPgx, "sqlx": withSqlx, "GORM's own": withGORMTransaction, "pgx.Tx": withPgxTx,
		"ent": withEnt,
	} {
		t.Run(name, func(t *testing.T) {
			s := d.open(t)
			// Only the fenced transaction has this timeout.
			s.exec("ALTER TABLE orders ADD CHECK (current_setting('idle_in_transaction_session_timeout') <> '0')")
			must(t, library(s, 2))
			wantErr(t, library(s, 1), fence.ErrStale)
			s.wantRows("orders", 1)
		})
	}
	t.Run("goose with Check", func(t *testing.T) { checkFencedMigration(t, d.open(t)) })
	t.Run("goose with a session lock", func(t *testing.T) { checkLockedMigration(t, d.open(t)) })
	t.Run("checkpoints", func(t *testing.T) { checkCheckpoints(t, d.open(t)) })
	t.Run("maintenance", func(t *testing.T) { checkMaintenance(t, d.open(t)) })
	t.Run("MariaDB", func(t *testing.T) {
		checkCleanUpBlocksNoName(t, database{dialect: fence.MySQL, driver: "mysql", source: startMariaDB(t)}.open(t))
	})
	t.Run("MySQL", func(t *testing.T) {
		checkCleanUpBlocksNoName(t, database{dialect: fence.MySQL, driver: "mysql", source: startMySQL(t)}.open(t))
	})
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

// entTx is a driver that is already in a transaction.
type entTx struct{ dialect.Driver }

func (d entTx) Tx(context.Context) (dialect.Tx, error) { return dialect.NopTx(d), nil }

// withEnt updates a node as ent's generated code does, which begins a transaction for that.
func withEnt(s *shop, token int64) error {
	ctx, fenced := s.ctx, s.DB
	return fenced.Tx(ctx, "orders", token, func(tx *sql.Tx) error {
		driver := entTx{entsql.NewDriver(dialect.Postgres, entsql.Conn{ExecQuerier: tx})}
		id := sqlgraph.NewFieldSpec("n", field.TypeInt64)
		id.Value = 16
		update := sqlgraph.NewUpdateSpec("orders", nil, id)
		update.SetField("n", field.TypeInt64, 17)
		return errors.Join(order(16)(tx), sqlgraph.UpdateNode(ctx, driver, update))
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

func withSqlx(s *shop, token int64) error {
	type Order struct{ N int64 }
	ctx, fenced, db := s.ctx, s.DB, sqlx.NewDb(s.pool, s.driver)
	tx, err := db.BeginTxx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if err := fenced.Check(ctx, tx.Tx, "orders", token); err != nil {
		return err
	}
	if _, err := tx.NamedExecContext(ctx, "INSERT INTO orders (n) VALUES (:n)", Order{N: 17}); err != nil {
		return err
	}
	return tx.Commit()
}

func withGORMTransaction(s *shop, token int64) error {
	type Order struct{ N int64 }
	orm, err := gorm.Open(postgres.New(postgres.Config{Conn: s.pool}))
	must(s.t, err)
	ctx, fenced := s.ctx, s.DB
	return orm.WithContext(ctx).Transaction(func(tx *gorm.DB) error {
		if err := fenced.Check(ctx, tx.Statement.ConnPool.(*sql.Tx), "orders", token); err != nil {
			return err
		}
		return tx.Create(&Order{N: 17}).Error
	})
}

func withPgxTx(s *shop, token int64) error {
	pool, err := pgxpool.New(s.ctx, s.source+" pool_max_conns=1")
	must(s.t, err)
	defer pool.Close()
	db := stdlib.OpenDBFromPool(pool)
	defer db.Close()
	ctx, fenced := s.ctx, fence.NewDB(db, fence.PostgreSQL)
	return pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error {
		if err := fence.CheckPgx(ctx, fenced, tx, "orders", token); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, "INSERT INTO orders (n) VALUES (17)")
		return err
	})
}

func migrateFiles(ctx context.Context, db *sql.DB, files fs.FS) error {
	locker, err := lock.NewPostgresSessionLocker(lock.WithLockTimeout(1, 600)) // tries each second, for ten minutes
	if err != nil {
		return err
	}
	provider, err := goose.NewProvider(goose.DialectPostgres, db, files, goose.WithSessionLocker(locker))
	if err != nil {
		return err
	}
	_, err = provider.Up(ctx)
	return err
}

func migrateFenced(ctx context.Context, db *sql.DB, fenced *fence.DB, token int64, splitNames func(context.Context, *sql.Tx) error) error {
	// Wait for the previous holder's migration, before goose reads which ones have been applied.
	if err := fenced.Tx(ctx, "migrations", token, func(*sql.Tx) error { return nil }); err != nil {
		return err
	}
	up := &goose.GoFunc{RunTx: func(ctx context.Context, tx *sql.Tx) error {
		if err := fenced.Check(ctx, tx, "migrations", token); err != nil {
			return err
		}
		return splitNames(ctx, tx)
	}}
	provider, err := goose.NewProvider(goose.DialectPostgres, db, nil, goose.WithGoMigrations(goose.NewGoMigration(1, up, nil)))
	if err != nil {
		return err
	}
	_, err = provider.Up(ctx)
	return err
}

// holdUpOrders makes each insert into orders wait, until release is called.
func (s *shop) holdUpOrders() (release func() error) {
	s.exec("DROP TABLE IF EXISTS goose_db_version")
	tx, err := s.pool.BeginTx(s.ctx, nil)
	must(s.t, err)
	must(s.t, execute("LOCK TABLE orders")(tx))
	return tx.Rollback
}

// checkFencedMigration has a holder lose its lock in the middle of a migration.
func checkFencedMigration(t *testing.T, s *shop) {
	var runs atomic.Int64
	migrate := func(token int64) func() error {
		return s.background(func() error {
			return migrateFenced(s.ctx, s.pool, s.DB, token, func(_ context.Context, tx *sql.Tx) error { runs.Add(1); return order(1)(tx) })
		})
	}
	release := s.holdUpOrders()
	first := migrate(1)
	s.await(s.lockWaits())
	second := migrate(2)
	s.await(s.lockWaits() + " - 1")
	for _, end := range []func() error{release, first, second} {
		must(t, end())
	}
	wantErr(t, migrate(1)(), fence.ErrStale)
	if s.wantRows("orders", 1); runs.Load() != 1 {
		t.Errorf("the migration has run %d times", runs.Load())
	}
}

func checkLockedMigration(t *testing.T, s *shop) {
	files := fstest.MapFS{"1_order.sql": {Data: []byte("-- +goose Up\nINSERT INTO orders VALUES (1);\n")}}
	release := s.holdUpOrders()
	first := s.background(func() error { return migrateFiles(s.ctx, s.pool, files) })
	s.await(s.lockWaits())
	second := s.background(func() error { return migrateFiles(s.ctx, s.pool, files) })
	s.await("SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'SELECT pg_try_advisory_lock%'")
	for _, end := range []func() error{release, first, second} {
		must(t, end())
	}
	s.wantRows("orders", 1)
}

// checkMaintenance runs the statements that the guide has in its text.
func checkMaintenance(t *testing.T, s *shop) {
	fencing, err := os.ReadFile("../../docs/guides/fencing.md")
	must(t, err)
	stores, err := os.ReadFile("../../docs/guides/databases.md")
	must(t, err)
	run := func(statement string, args ...any) {
		if !strings.Contains(string(fencing)+string(stores), "`"+statement+"`") {
			t.Errorf("the guide lacks %s", statement)
		}
		_, err := s.pool.ExecContext(s.ctx, statement, args...)
		must(t, err)
	}
	must(t, s.Tx(s.ctx, "a", realToken, nothing))
	run("UPDATE raftlock_fences SET token = 0")
	must(t, s.Tx(s.ctx, "a", 1, nothing))
	must(t, s.Tx(s.ctx, "b", 3, nothing))
	for _, name := range []string{"a", "b"} {
		run("DELETE FROM raftlock_fences WHERE name = $1 AND token < $2", name, 2)
	}
	s.wantRows("raftlock_fences", 1)
	wantErr(t, s.Tx(s.ctx, "b", 2, s.never), fence.ErrStale)
}

func deleteOldRunsInMySQL(ctx context.Context, db *sql.DB, name string, cutoff int64) error {
	tx, err := db.BeginTx(ctx, &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	if err != nil {
		return err
	}
	defer tx.Rollback()
	if _, err := tx.ExecContext(ctx, "DELETE FROM raftlock_fences_runs WHERE name = ? AND due BETWEEN 0 AND ?", name, cutoff); err != nil {
		return err
	}
	return tx.Commit()
}

// checkCleanUpBlocksNoName cleans up a running job, and the job whose rows precede it.
func checkCleanUpBlocksNoName(t *testing.T, s *shop) {
	for day := range 20 {
		s.wantOnce("mail", 1, monday.AddDate(0, 0, -1-day), true)
		s.wantOnce("report", 1, monday.AddDate(0, 0, -1-day), true)
	}
	thaw := s.freezeIn(func(ctx context.Context, name string, token int64, fn func(*sql.Tx) error) error {
		_, err := s.Once(ctx, name, token, monday, fn)
		return err
	}, "report", 2)
	var ends []func() error
	var cleaned atomic.Int64
	for _, name := range []string{"mail", "report"} {
		ends = append(ends, s.background(func() error {
			defer cleaned.Add(1)
			return deleteOldRunsInMySQL(s.ctx, s.pool, name, monday.UnixNano()-1)
		}))
	}
	for cleaned.Load()+s.number(s.lockWaits()) < 2 {
		time.Sleep(150 * time.Millisecond) // see await
	}
	for _, name := range []string{"cart/17", "mail", "orders", "stock"} {
		s.wantOnce(name, 3, monday, true)
	}
	must(t, thaw())
	for _, end := range ends {
		must(t, end())
	}
	s.wantRows(fmt.Sprint("raftlock_fences_runs WHERE due BETWEEN 0 AND ", monday.UnixNano()-1), 0)
}
