package stores_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/raftlock/raftlock/fence"
)

func execute(statement string) func(*sql.Tx) error {
	return func(tx *sql.Tx) error {
		_, err := tx.Exec(statement)
		return err
	}
}

// wantEnded checks that Once reports an early end of fn, and stores no run.
func (s *shop) wantEnded(name string, fn func(*sql.Tx) error) error {
	s.t.Helper()
	ran, err := s.Once(s.ctx, name, 1, monday, fn)
	if ran || !errors.Is(err, fence.ErrTxEnded) || errors.Is(err, fence.ErrOutcomeUnknown) {
		s.t.Errorf("%s: Once = %v, %v", name, ran, err)
	}
	if ran, err := s.Once(s.ctx, name, 1, monday, nothing); !ran || err != nil {
		s.t.Errorf("%s: the retry = %v, %v", name, ran, err)
	}
	return err
}

func checkEndedEarly(t *testing.T, s *shop) {
	s.pool.SetMaxOpenConns(1)
	ends := map[string]func(*sql.Tx) error{
		"COMMIT": execute("COMMIT"), "ROLLBACK": execute("ROLLBACK"), "Commit": (*sql.Tx).Commit, "Rollback": (*sql.Tx).Rollback,
		"another transaction": func(tx *sql.Tx) error { return errors.Join(execute("ROLLBACK")(tx), execute("BEGIN")(tx)) },
	}
	for name, end := range ends {
		for _, result := range []error{nil, errWork} {
			fn := func(tx *sql.Tx) error {
				_, _, _ = order(1)(tx), end(tx), order(2)(tx) // the mistake is to ignore errors
				return result
			}
			wantErr(t, s.Tx(s.ctx, "a", 1, fn), fence.ErrTxEnded)
			if err := s.wantEnded(fmt.Sprint(name, result), fn); result != nil {
				wantErr(t, err, result)
			}
		}
	}
	wantErr(t, s.Tx(s.ctx, "a", 1, (*sql.Tx).Rollback), sql.ErrTxDone)
	switch s.dialect {
	case fence.PostgreSQL:
		s.wantRows("orders WHERE n = 1", 0) // an early commit fails
	case fence.MySQL:
		s.wantRows("orders WHERE n = 2", 0) // later statements fail
	}
	if err := s.Tx(s.ctx, "a", 1, orderAndFail); errors.Is(err, fence.ErrTxEnded) {
		t.Errorf("an ordinary failure: %v", err)
	}
}

// checkIgnoredFailure ignores the error of a statement that takes the whole transaction with it.
func checkIgnoredFailure(t *testing.T, s *shop) {
	statement, ok := map[fence.Dialect]string{fence.PostgreSQL: "INSERT INTO orders VALUES (NULL)", fence.SQLite: "INSERT OR ROLLBACK INTO orders VALUES (NULL)"}[s.dialect]
	if !ok {
		t.Skip("see the deadlock")
	}
	_ = s.wantEnded("a", func(tx *sql.Tx) error {
		_, _ = order(1)(tx), execute(statement)(tx)
		return nil
	})
	must(t, s.Tx(s.ctx, "a", 1, func(tx *sql.Tx) error { // a savepoint of the function's own is fine
		must(t, execute("SAVEPOINT own")(tx))
		_ = execute("INSERT INTO orders VALUES (NULL)")(tx)
		return errors.Join(execute("ROLLBACK TO own")(tx), order(2)(tx))
	}))
	s.wantRows("orders", 1)
}

func checkDDLInMySQL(t *testing.T, s *shop) {
	s.needs(fence.MySQL)
	s.exec("INSERT INTO orders VALUES (7)")
	for _, statement := range []string{"TRUNCATE TABLE orders", "ALTER TABLE orders COMMENT 'x'", "DROP TABLE orders"} {
		_ = s.wantEnded(statement, func(tx *sql.Tx) error {
			for range 2 { // the second must not commit what follows the first
				_, _ = execute(statement)(tx), order(1)(tx)
			}
			return nil
		})
	}
	_ = s.wantEnded("BEGIN", func(tx *sql.Tx) error {
		_, _ = execute("BEGIN")(tx), order(1)(tx)
		return nil
	})
	s.wantRows("orders WHERE n = 1", 0)
	s.wantRows("orders WHERE n = 7", 1)
	must(t, s.Tx(s.ctx, "a", 1, func(tx *sql.Tx) error { // this DDL does not commit
		return errors.Join(execute("CREATE TEMPORARY TABLE draft (n INT)")(tx), order(2)(tx), execute("DROP TEMPORARY TABLE draft")(tx))
	}))
	s.wantRows("orders WHERE n = 2", 1)
}

// isPermanent reports whether package schedule would give up.
func isPermanent(err error) bool {
	var permanent interface{ RaftlockPermanent() }
	return errors.As(err, &permanent)
}

// checkRejectReadOnly has the driver close the connection at the first write after an early commit.
func checkRejectReadOnly(t *testing.T, s *shop) {
	s.needs(fence.MySQL)
	_, err := s.newDB(s.mysqlPool("rejectReadOnly=true")).Once(s.ctx, "a", 1, monday, func(tx *sql.Tx) error {
		return errors.Join(order(1)(tx), execute("TRUNCATE orders")(tx))
	})
	if wantErr(t, err, fence.ErrTxEnded); !isPermanent(err) {
		t.Errorf("a retry would commit the order again: %v", err)
	}
	s.wantRows("orders", 1)
}

func checkContextEndsAfterEarlyCommit(t *testing.T, s *shop) {
	if s.dialect == fence.PostgreSQL {
		t.Skip("an early commit fails")
	}
	for statement, committed := range map[string]bool{"COMMIT": true, "SELECT 1": false} {
		ctx, cancel := context.WithCancel(s.ctx)
		_, err := s.Once(ctx, "a", 1, monday, func(tx *sql.Tx) error {
			defer cancel()
			return errors.Join(order(1)(tx), execute(statement)(tx))
		})
		if wantErr(t, err, context.Canceled); errors.Is(err, fence.ErrTxEnded) != committed || isPermanent(err) != committed {
			t.Errorf("after %s: %v", statement, err)
		}
	}
	s.wantRows("orders", 1)
}

// checkContextEndsWithDirtyReads cancels a statement that waits for a lock. The server keeps its transaction
// open, so another connection at READ UNCOMMITTED sees the same rows as after an early commit.
func checkContextEndsWithDirtyReads(t *testing.T, s *shop) {
	s.needs(fence.MySQL)
	pool := connect(t, s.driver, s.source)
	pool.SetMaxOpenConns(2)
	var conns [2]*sql.Conn
	for i := range conns {
		var err error
		conns[i], err = pool.Conn(s.ctx)
		must(t, err)
		_, err = conns[i].ExecContext(s.ctx, "SET SESSION TRANSACTION ISOLATION LEVEL READ UNCOMMITTED")
		must(t, err)
	}
	must(t, errors.Join(conns[0].Close(), conns[1].Close()))

	s.await("SELECT 1 - (" + s.lockWaits() + ")") // MySQL's count is cached
	s.freeze(s.DB, "other", 1)
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	result := s.background(func() error {
		_, err := s.newDB(pool).Once(ctx, "a", 1, monday, func(tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "DELETE FROM orders")
			return err
		})
		return err
	})
	s.await(s.lockWaits())
	cancel()
	err := result()
	if wantErr(t, err, context.Canceled); errors.Is(err, fence.ErrTxEnded) || isPermanent(err) {
		t.Errorf("nothing has committed, but the error is: %v", err)
	}
}

// checkDeadlockInMySQL pays three accounts, and is the victim of a deadlock at the second.
func checkDeadlockInMySQL(t *testing.T, s *shop) {
	s.needs(fence.MySQL)
	s.exec("DROP TABLE IF EXISTS accounts", "CREATE TABLE accounts (id INT PRIMARY KEY, paid INT)", "INSERT INTO accounts VALUES (1, 0), (2, 0), (3, 0)")
	pay := func(tx *sql.Tx, id int) error {
		return execute(fmt.Sprint("UPDATE accounts SET paid = paid + 1 WHERE id = ", id))(tx)
	}
	deadlock := func(tx *sql.Tx) error {
		other, err := s.pool.BeginTx(s.ctx, nil)
		must(t, err)
		defer other.Rollback()
		for n := range int64(100) { // InnoDB rolls back the smaller transaction
			must(t, order(n)(other))
		}
		must(t, errors.Join(pay(tx, 1), pay(other, 2)))
		blocked := s.background(func() error { return pay(other, 1) })
		err = pay(tx, 2)
		must(t, blocked())
		return err
	}
	_ = s.wantEnded("a", func(tx *sql.Tx) error {
		wantText(t, deadlock(tx), "Error 1213")
		_ = pay(tx, 3)
		return nil
	})
	s.wantRows("accounts WHERE paid > 0", 0)
	if err, ok := s.Tx(s.ctx, "a", 1, deadlock).(*mysql.MySQLError); !ok || err.Number != 1213 {
		t.Errorf("a deadlock that the function returns has become %v", err)
	}
}

func checkPgxBegins(t *testing.T, s *shop) {
	if s.driver != "pgx" {
		t.Skip("only for pgx")
	}
	ran, err := s.RawOnce(s.ctx, "a", 1, monday, func(driverConn any) error {
		return pgx.BeginFunc(s.ctx, driverConn.(*stdlib.Conn).Conn(), func(tx pgx.Tx) error {
			_, err := tx.Exec(s.ctx, "INSERT INTO orders VALUES (1)")
			return err
		})
	})
	if ran || !errors.Is(err, fence.ErrTxEnded) {
		t.Errorf("RawOnce = %v, %v", ran, err)
	}
	s.wantRows("orders", 0)
	s.wantOnce("a", 1, monday, true)
}

// checkOpenRows leaves the connection busy, so that the servers cannot be asked whether the transaction is open.
func checkOpenRows(t *testing.T, s *shop) {
	s.pool.SetMaxOpenConns(1)
	err := s.Tx(s.ctx, "a", 1, func(tx *sql.Tx) error {
		must(t, order(1)(tx))
		_, err := tx.Query("SELECT n FROM orders")
		return err
	})
	if err == nil {
		s.wantRows("orders", 1)
	} else {
		wantText(t, err, "close its rows")
		s.wantRows("orders", 0)
	}
	s.wantOnce("a", 2, monday, true)
}

// checkCleanUpInsideOnce deletes old runs in a job, with a condition that also matches negative due times.
func checkCleanUpInsideOnce(t *testing.T, s *shop) {
	_, err := s.Once(s.ctx, "a", 1, monday, execute("DELETE FROM raftlock_fences_runs WHERE due < 1000"))
	must(t, err)
	s.wantOnce("a", 2, monday, false)
	s.wantOnce("b", 1, monday, true)
	s.wantRows("raftlock_fences_runs WHERE due <> -1", 2)
}

func checkUnknownOutcome(t *testing.T, s *shop) {
	must(t, s.Tx(s.ctx, "a", 1, nothing))
	network := &faulty{inner: s.pool.Driver(), source: s.source}
	pool := sql.OpenDB(network)
	defer pool.Close()
	db := s.newDB(pool)

	network.lose.Store(true)
	err := db.Tx(s.ctx, "a", 1, order(1))
	wantErr(t, err, fence.ErrOutcomeUnknown)
	wantErr(t, err, driver.ErrBadConn)

	ctx, cancel := context.WithCancel(s.ctx)
	network.afterCommit = func() error { cancel(); return errors.New("interrupted") }
	_, err = db.Once(ctx, "a", 1, monday, order(1))
	wantErr(t, err, fence.ErrOutcomeUnknown)
	wantErr(t, err, context.Canceled)
	s.wantOnce("a", 1, monday, false)

	ctx, cancel = context.WithCancel(s.ctx)
	err = s.Tx(ctx, "a", 1, func(tx *sql.Tx) error { defer cancel(); return order(1)(tx) })
	if !errors.Is(err, context.Canceled) || errors.Is(err, fence.ErrOutcomeUnknown) || errors.Is(err, fence.ErrTxEnded) {
		t.Errorf("a context that ends before the commit: %v", err)
	}
	s.wantRows("orders", 2)
}

func checkRefusedCommit(t *testing.T, s *shop) {
	s.pool.SetMaxOpenConns(1)
	switch s.dialect {
	case fence.MySQL:
		t.Skip("MySQL has no deferred constraints")
	case fence.SQLite:
		s.exec("PRAGMA foreign_keys = ON")
	}
	s.exec("DROP TABLE IF EXISTS parts", "CREATE TABLE parts (id INT PRIMARY KEY, parent INT REFERENCES parts (id) DEFERRABLE INITIALLY DEFERRED)")
	err := s.Tx(s.ctx, "a", 1, execute("INSERT INTO parts VALUES (1, 2)"))
	if wantText(t, err, "constraint"); errors.Is(err, fence.ErrOutcomeUnknown) {
		t.Errorf("the database has answered: %v", err)
	}
	s.wantRows("parts", 0)
}
