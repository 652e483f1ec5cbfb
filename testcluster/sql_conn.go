package testcluster

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"regexp"
)

// The names of SQL steps in a timeline.
const sqlBegin, sqlExec, sqlQuery, sqlCommit = "Begin", "Exec", "Query", "Commit"

// locksSession matches the statements whose locks outlast them without a sql.Tx.
var locksSession = regexp.MustCompile(`(?i)^\s*(begin|start|lock)\b|advisory_lock|get_lock`)

// sqlConn is a driver.Conn whose operations are steps.
type sqlConn struct {
	*sqlSession
	// txContext is that of the open transaction. When it ends, database/sql waits for the running
	// statement with a mutex, which stops virtual time. So that statement must return at once.
	txContext    context.Context
	sessionLocks bool // a statement has matched locksSession
}

// call runs work in real time. If the caller gives up, work goes on, as a request does that is on its way.
func (c *sqlConn) call(ctx context.Context, work func() error) error {
	var result error
	done, err := c.start(func() { result = work() })
	if err != nil {
		return err
	}
	if err := c.await(ctx, c.txContext, c.process.host.life, done); err != nil {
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

// callNow takes no virtual time. It is for cleanups, which database/sql may await with a mutex.
func (c *sqlConn) callNow(work func() error) (result error) {
	done, err := c.start(func() { result = work() })
	if err != nil {
		return err
	}
	<-done
	return result
}

func (c *sqlConn) step(ctx context.Context, operation, query string, work func() error) error {
	p := c.process
	if _, err := p.step(ctx, c.txContext, p.scenario.callers.here(operation)); err != nil {
		return err
	}
	c.sessionLocks = c.sessionLocks || locksSession.MatchString(query)
	if c.sessionLocks || operation == sqlBegin {
		c.mayLock()
	}
	return c.call(ctx, work)
}

func (c *sqlConn) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

func (c *sqlConn) BeginTx(ctx context.Context, opts driver.TxOptions) (driver.Tx, error) {
	err := c.step(ctx, sqlBegin, "", func() (err error) {
		c.tx, err = c.conn.BeginTx(context.Background(), &sql.TxOptions{Isolation: sql.IsolationLevel(opts.Isolation), ReadOnly: opts.ReadOnly})
		return err
	})
	if err != nil {
		c.endTx()
		return nil, err
	}
	c.txContext = ctx
	return c, nil
}

func (c *sqlConn) Commit() error {
	defer c.endTx()
	ctx := context.WithoutCancel(c.txContext)
	c.txContext = ctx // nothing takes a commit back
	err := c.step(ctx, sqlCommit, "", func() error { return c.takeTx().Commit() })
	if err != nil {
		c.close() // the transaction may still be open
	}
	return err
}

func (c *sqlConn) Rollback() error {
	defer c.endTx()
	err := c.callNow(func() error { return c.takeTx().Rollback() })
	if err != nil {
		c.close()
	}
	return err
}

func (c *sqlConn) takeTx() (tx *sql.Tx) {
	tx, c.tx = c.tx, nil
	return tx
}

func (c *sqlConn) endTx() {
	c.txContext = context.Background()
	if c.isOpen() { // otherwise it keeps its locks until it is disconnected
		c.noteUnlock(c.sessionLocks)
	}
}

// sqlRunner is a sql.Conn or a sql.Tx.
type sqlRunner interface {
	PrepareContext(context.Context, string) (*sql.Stmt, error)
	ExecContext(context.Context, string, ...any) (sql.Result, error)
	QueryContext(context.Context, string, ...any) (*sql.Rows, error)
}

func (c *sqlConn) runner() sqlRunner {
	if c.tx != nil {
		return c.tx
	}
	return c.conn
}

func (c *sqlConn) Prepare(query string) (driver.Stmt, error) {
	return c.PrepareContext(context.Background(), query)
}

func (c *sqlConn) PrepareContext(ctx context.Context, query string) (driver.Stmt, error) {
	s := &sqlStmt{conn: c, query: query}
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

func (c *sqlConn) ExecContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Result, error) {
	return (&sqlStmt{conn: c, query: query}).ExecContext(ctx, args)
}

func (c *sqlConn) QueryContext(ctx context.Context, query string, args []driver.NamedValue) (driver.Rows, error) {
	return (&sqlStmt{conn: c, query: query}).QueryContext(ctx, args)
}

func (c *sqlConn) Ping(ctx context.Context) error {
	return c.call(ctx, func() error { return c.conn.PingContext(context.Background()) })
}

// CheckNamedValue leaves the conversion of arguments to the real driver.
func (c *sqlConn) CheckNamedValue(*driver.NamedValue) error { return nil }

func (c *sqlConn) ResetSession(context.Context) error { return nil }
func (c *sqlConn) IsValid() bool                      { return c.isOpen() }

func (c *sqlConn) Close() error {
	c.close()
	return nil
}
