package sqlrow_test

import (
	"context"
	"database/sql/driver"
	"strings"
	"sync/atomic"
)

// faulty wraps a driver. Each fault happens once.
type faulty struct {
	inner       driver.Driver
	source      string
	lose        atomic.Bool // the answer to the next commit
	beforeBegin func()
	afterInsert func()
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

func (c faultyConn) Prepare(query string) (driver.Stmt, error) {
	stmt, err := c.Conn.Prepare(query)
	if hook := c.afterInsert; hook != nil && err == nil && strings.HasPrefix(query, "INSERT") {
		c.afterInsert = nil
		return faultyStmt{stmt, stmt.(driver.StmtExecContext), hook}, nil
	}
	return stmt, err
}

// With ResetSession and IsValid, database/sql keeps a connection open after it has rolled back for an ended context.
func (faultyConn) ResetSession(context.Context) error { return nil }
func (faultyConn) IsValid() bool                      { return true }

type faultyStmt struct {
	driver.Stmt
	driver.StmtExecContext
	afterClose func()
}

func (s faultyStmt) Close() error {
	defer s.afterClose()
	return s.Stmt.Close()
}

type faultyTx struct {
	driver.Tx
	*faulty
}

func (tx faultyTx) Commit() error {
	if err := tx.Tx.Commit(); err != nil || !tx.lose.Swap(false) {
		return err
	}
	return driver.ErrBadConn
}
