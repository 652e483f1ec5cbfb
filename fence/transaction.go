package fence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"time"
)

// transaction is a sql.Tx together with its connection.
type transaction struct {
	*sql.Tx // nil before it has begun
	conn    *sql.Conn
	session session
	begun   time.Time
	ctx     context.Context    // database/sql rolls back when it ends
	abort   context.CancelFunc // ends ctx
}

// connect returns a connection in autocommit mode, and the result of a query that takes no lock.
// Unless there is an error, the caller must close it.
func (d *DB) connect(ctx context.Context, query string, args ...any) (_ *transaction, result int64, _ error) {
	conn, err := d.pool.Conn(ctx)
	if err != nil {
		return nil, 0, err
	}
	ctx, abort := context.WithCancel(ctx)
	t := &transaction{conn: conn, begun: time.Now(), ctx: ctx, abort: abort}
	t.session, result, err = d.readSession(ctx, conn, query, args...)
	answered := t.session.initial["autocommit"] == 1 // otherwise, the result may come from an old snapshot
	if err == nil {
		err = t.session.set(ctx, conn, variables{"autocommit": 1})
	}
	if err == nil && !answered && query != noQuery {
		result, err = askOn(ctx, conn)(query, args...)
	}
	if err != nil {
		t.close()
		return nil, 0, err
	}
	return t, result, nil
}

// peek runs a query, and leaves no transaction open.
func (d *DB) peek(ctx context.Context, query string, args ...any) (int64, error) {
	if d.dialect != MySQL { // after dead connections, the pool opens a new one instead of trying all of them
		return askOn(ctx, d.pool)(query, args...)
	}
	t, result, err := d.connect(ctx, query, args...)
	if err == nil {
		t.close()
	}
	return result, err
}

// begin starts a transaction, and calls first in it. Unless there is an error, the caller must close it.
func (d *DB) begin(ctx context.Context, level sql.IsolationLevel, first func(*transaction) error) (*transaction, error) {
	t, _, err := d.connect(ctx, noQuery)
	if err != nil {
		return nil, err
	}
	return d.beginOn(ctx, t, level, first)
}

// beginOn is begin for the result of connect, which it closes after an error.
func (d *DB) beginOn(ctx context.Context, t *transaction, level sql.IsolationLevel, first func(*transaction) error) (ready *transaction, err error) {
	defer func() {
		if ready == nil {
			t.close()
		}
	}()
	if t.Tx, err = t.conn.BeginTx(t.ctx, &sql.TxOptions{Isolation: level}); err != nil {
		return nil, err
	}
	if err := t.session.set(ctx, t, t.session.inTransaction(ctx, d.idle)); err != nil {
		return nil, err
	}
	if err := first(t); err != nil {
		return nil, err
	}
	return t, nil
}

// close rolls back unless the transaction has ended, and returns the connection. It may be called again.
func (t *transaction) close() {
	var err error
	if t.Tx != nil {
		err = t.Rollback()
	}
	// Turning autocommit on again would commit a transaction that is still open.
	ended := (err == nil || errors.Is(err, sql.ErrTxDone)) && t.ctx.Err() == nil
	if t.session.changed() && (!ended || t.session.set(t.ctx, t.conn, t.session.initial) != nil) {
		_ = t.conn.Raw(func(any) error { return driver.ErrBadConn }) // removes the connection from the pool
	}
	t.abort()
	_ = t.conn.Close() // fails if the connection was discarded
}

// work is the caller's function.
type work func(*transaction) error

func onTx(fn func(*sql.Tx) error) work {
	if fn == nil {
		return nil
	}
	return func(t *transaction) error { return fn(t.Tx) }
}

// onDriver takes care that Raw does not close the connection under the open transaction, which would
// deadlock. Raw does that after a panic, and after driver.ErrBadConn.
func onDriver(fn func(any) error) work {
	if fn == nil {
		return nil
	}
	return func(t *transaction) (result error) {
		err := t.conn.Raw(func(driverConn any) error {
			// After a rollback, fn would run unfenced in autocommit mode. From here on, a rollback waits for Raw.
			if err := t.ctx.Err(); err != nil {
				return err
			}
			returned := false
			defer func() {
				if !returned {
					t.abort()
				}
			}()
			result = fn(driverConn)
			returned = true
			return nil
		})
		if err != nil {
			return withContext(t.ctx, err)
		}
		return result
	}
}
