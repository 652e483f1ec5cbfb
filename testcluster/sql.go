package testcluster

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"time"
)

// OpenDB is like [sql.Open], and returns a pool that belongs to the process. Each statement, and
// the beginning and commit of each transaction, is a [Step] of the process, whatever its context.
// A statement or commit that a pause has delayed still reaches the database.
//
// When the process is killed or exits, its transactions roll back and the pool is closed. A paused
// process keeps its transactions open. Virtual time passes while other statements wait for them,
// but the database's own clock and timeouts run in real time.
//
// Results are read into memory at once. The driver does not get the caller's context, and
// [sql.Conn.Raw] does not expose its connection. Use a transaction from one goroutine at a time.
func (p *Process) OpenDB(driverName, dataSource string) (*sql.DB, error) {
	s, c := p.scenario, &sqlConnector{process: p}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.dead() {
		return nil, errDead
	}
	var err error
	<-s.real.start(func() { c.pool, err = sql.Open(driverName, dataSource) })
	if err != nil {
		return nil, fmt.Errorf("testcluster: open the database: %w", err)
	}
	c.pool.SetMaxIdleConns(0) // the outer pool keeps them
	db := sql.OpenDB(c)
	s.exits.Go(func() {
		<-p.host.life.Done()
		time.Sleep(deliveryTime) // a kill after a step lets its statement through
		s.sessions.closeAll(p)
		<-p.exited
		_ = db.Close() // its connections return no error
		<-s.real.start(func() { _ = c.pool.Close() })
	})
	return db, nil
}

// sqlConnector is a driver on top of a second pool, which lives outside of the bubble. So
// database/sql deals with the optional interfaces of the real driver.
type sqlConnector struct {
	process *Process
	pool    *sql.DB
}

func (c *sqlConnector) Driver() driver.Driver { return c.pool.Driver() }

func (c *sqlConnector) Connect(ctx context.Context) (driver.Conn, error) {
	conn := &sqlConn{sqlSession: c.process.scenario.sessions.open(c.process), txContext: context.Background()}
	err := errDead
	if !c.process.dead() {
		err = conn.call(ctx, func() (err error) {
			conn.conn, err = c.pool.Conn(context.Background())
			return err
		})
	}
	if err != nil {
		conn.close()
		c.process.delay(stepLatency) // a retry loop must let virtual time pass
		return nil, err
	}
	return conn, nil
}
