package sqldriver

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"regexp"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

// locksSession matches the statements whose locks outlast them without a sql.Tx.
var locksSession = regexp.MustCompile(`(?i)^\s*(begin|start|lock)\b|advisory_lock|get_lock`)

var selects = regexp.MustCompile(`(?i)^\s*select\b`)

// conn is a driver.Conn whose operations are steps.
type conn struct {
	*session
	stepper Stepper
	types   typeMap // nil unless the driver is pgx
	// txContext is that of the open transaction. When it ends, database/sql waits for the running
	// statement with a mutex, which stops virtual time. So that statement must return at once.
	txContext    context.Context
	inTx         bool
	sessionLocks bool // a statement has matched locksSession
}

// call runs work in real time. If the caller gives up, work goes on, as a request does that is on its way.
func (c *conn) call(ctx context.Context, work func() error) error {
	var result error
	done, err := c.start(func() { result = work() })
	if err != nil {
		return err
	}
	if err := c.await(ctx, c.txContext, c.pool.process.Life, done); err != nil {
		c.close()
		return err
	}
	if c.sessionLocks {
		c.noteUnlock(true)
	}
	if errors.Is(result, driver.ErrBadConn) || errors.Is(result, sql.ErrConnDone) {
		c.close()
	}
	return result
}

// step calls work, which sets the rows of st.
func (c *conn) step(ctx context.Context, operation string, st *lockcheck.Statement, work func() error) error {
	query := st.SQL
	if operation == Begin || operation == Commit {
		query = ""
	}
	op := Operation{Name: operation, SQL: query, Commits: operation == Commit || operation != Begin && !c.inTx && !selects.MatchString(query)}
	err := c.stepper.Step(ctx, c.txContext, op, func() ([]lockcheck.Statement, error) {
		c.sessionLocks = c.sessionLocks || locksSession.MatchString(query)
		if c.sessionLocks || operation == Begin {
			c.mayLock()
		}
		if listens.MatchString(query) {
			c.pool.process.Refuse(errListenOnPool)
		}
		if err := c.call(ctx, work); err != nil {
			return nil, err
		}
		c.group.noteOperation(op)
		return []lockcheck.Statement{*st}, nil
	})
	if errors.Is(err, ErrBroken) {
		c.close()
	}
	return err
}

func (c *conn) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

func (c *conn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	begin := &lockcheck.Statement{SQL: "BEGIN " + sql.IsolationLevel(opts.Isolation).String()}
	err := c.step(ctx, Begin, begin, func() (err error) {
		c.tx, err = c.conn.BeginTx(context.Background(), &sql.TxOptions{Isolation: sql.IsolationLevel(opts.Isolation), ReadOnly: opts.ReadOnly})
		return err
	})
	if err != nil {
		c.endTx()
		return nil, err
	}
	c.txContext, c.inTx = ctx, true
	return c, nil
}

func (c *conn) Commit() error {
	defer c.endTx()
	ctx := context.WithoutCancel(c.txContext)
	c.txContext = ctx // nothing takes a commit back
	err := c.step(ctx, Commit, &lockcheck.Statement{SQL: "COMMIT"}, func() error { return c.takeTx().Commit() })
	if err != nil {
		c.close() // the transaction may still be open
	}
	return err
}

func (c *conn) Rollback() error {
	defer c.endTx()
	err := c.callNow(func() error { return c.takeTx().Rollback() })
	if err != nil {
		c.close()
	}
	return err
}

func (c *conn) takeTx() (tx *sql.Tx) {
	tx, c.tx = c.tx, nil
	return tx
}

func (c *conn) endTx() {
	c.txContext, c.inTx = context.Background(), false
	c.stepper.EndTx()
	if c.isOpen() { // otherwise it keeps its locks until it is disconnected
		c.noteUnlock(c.sessionLocks)
	}
}

// runner is a sql.Conn or a sql.Tx.
type runner interface {
	PrepareContext(context.Context, string) (*sql.Stmt, error)
	ExecContext(context.Context, string, ...any) (sql.Result, error)
	QueryContext(context.Context, string, ...any) (*sql.Rows, error)
}

func (c *conn) runner() runner {
	if c.tx != nil {
		return c.tx
	}
	return c.conn
}

func (c *conn) Prepare(query string) (driver.Stmt, error) {
	return c.PrepareContext(context.Background(), query)
}

func (c *conn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	s := &stmt{conn: c, query: query}
	err := c.call(ctx, func() (err error) {
		s.preparedBy = c.runner()
		s.prepared, err = s.preparedBy.PrepareContext(context.Background(), query)
		return err
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

func (c *conn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	return (&stmt{conn: c, query: query}).ExecContext(ctx, args)
}

func (c *conn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	return (&stmt{conn: c, query: query}).QueryContext(ctx, args)
}

func (c *conn) Ping(ctx context.Context) error {
	return c.call(ctx, func() error { return c.conn.PingContext(context.Background()) })
}

// CheckNamedValue leaves the conversion of arguments to the real driver.
func (c *conn) CheckNamedValue(*driver.NamedValue) error { return nil }

func (c *conn) ResetSession(context.Context) error { return nil }
func (c *conn) IsValid() bool                      { return c.isOpen() }

func (c *conn) Close() error {
	c.close()
	return nil
}
