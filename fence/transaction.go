package fence

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"time"
)

// transaction is a sql.Tx together with its connection.
type transaction struct {
	*sql.Tx
	conn    *sql.Conn
	begun   time.Time
	ctx     context.Context    // database/sql rolls back when it ends
	abort   context.CancelFunc // ends ctx
	restore func()             // undoes a change to the session; may be nil
}

// begin starts a transaction, and calls first in it. Unless there is an error, the caller must close it.
func (d *DB) begin(ctx context.Context, level sql.IsolationLevel, first func(*sql.Tx) error) (ready *transaction, _ error) {
	conn, err := d.pool.Conn(ctx)
	if err != nil {
		return nil, err
	}
	ctx, abort := context.WithCancel(ctx)
	t := &transaction{conn: conn, begun: time.Now(), ctx: ctx, abort: abort}
	defer func() {
		if ready == nil {
			t.close()
		}
	}()
	if d.dialect == MySQL && d.idle > 0 {
		if err := t.limitSession(ctx, roundUp(d.idle, time.Second)); err != nil {
			return nil, err
		}
	}
	if t.Tx, err = conn.BeginTx(ctx, &sql.TxOptions{Isolation: level}); err != nil {
		return nil, err
	}
	if err := first(t.Tx); err != nil {
		return nil, err
	}
	return t, nil
}

// limitSession lowers MySQL's idle timeout until close. MySQL has no settings that end with a transaction.
func (t *transaction) limitSession(ctx context.Context, seconds int64) error {
	var before int64
	if err := t.conn.QueryRowContext(ctx, "SELECT @@SESSION.wait_timeout").Scan(&before); err != nil || before <= seconds {
		return err
	}
	set := func(seconds int64) error {
		_, err := t.conn.ExecContext(ctx, fmt.Sprint("SET SESSION wait_timeout = ", seconds))
		return err
	}
	t.restore = func() {
		if ctx.Err() != nil || set(before) != nil {
			_ = t.conn.Raw(func(any) error { return driver.ErrBadConn }) // removes the connection from the pool
		}
	}
	return set(seconds)
}

// close rolls back unless the transaction has ended, and returns the connection. It may be called again.
func (t *transaction) close() {
	if t.Tx != nil {
		_ = t.Rollback() // fails after a commit, or with a dead connection
	}
	if t.restore != nil {
		t.restore()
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
