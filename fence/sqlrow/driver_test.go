package sqlrow_test

import (
	"context"
	"database/sql/driver"
	"sync/atomic"
)

// faulty wraps a driver. Each fault happens once.
type faulty struct {
	inner       driver.Driver
	source      string
	lose        atomic.Bool // the answer to the next commit
	beforeBegin func()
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
