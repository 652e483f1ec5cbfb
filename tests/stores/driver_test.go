package stores_test

import (
	"context"
	"database/sql/driver"
	"errors"
	"strings"
	"sync/atomic"
)

// faulty wraps a driver. Each fault happens once, except afterCommit.
type faulty struct {
	inner       driver.Driver
	source      string
	lose        atomic.Bool // the answer to the next commit
	beforeBegin func()
	afterGuard  func()       // the last statement before the function
	afterCommit func() error // replaces the answer to each commit
}

func (f *faulty) Driver() driver.Driver { return f.inner }

func (f *faulty) Connect(context.Context) (driver.Conn, error) {
	conn, err := f.inner.Open(f.source)
	return faultyConn{conn, f}, err
}

type faultyConn struct {
	driver.Conn
	*faulty
}

func (c faultyConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	if hook := c.beforeBegin; hook != nil {
		c.beforeBegin = nil
		hook()
	}
	tx, err := c.Conn.(driver.ConnBeginTx).BeginTx(ctx, opts)
	return faultyTx{tx, c.faulty}, err
}

func (c faultyConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	result, err := c.Conn.(driver.ExecerContext).ExecContext(ctx, query, args)
	if hook := c.afterGuard; hook != nil && (strings.HasPrefix(query, "SAVEPOINT") || strings.HasPrefix(query, "DECLARE")) {
		c.afterGuard = nil
		hook()
	}
	return result, err
}

// With ResetSession and IsValid, database/sql keeps a connection open after it has rolled back for an ended context.
func (faultyConn) ResetSession(context.Context) error { return nil }
func (faultyConn) IsValid() bool                      { return true }

type faultyTx struct {
	driver.Tx
	*faulty
}

func (tx faultyTx) Commit() error {
	if tx.afterCommit != nil {
		return errors.Join(tx.Tx.Commit(), tx.afterCommit())
	}
	if err := tx.Tx.Commit(); err != nil || !tx.lose.Swap(false) {
		return err
	}
	return driver.ErrBadConn
}
