// Package sqldriver is the database/sql driver of testcluster.Process.OpenDB. Its callers are in a
// synctest bubble, and it runs their statements on a real driver outside of it. For DialPostgreSQL, it
// does the same with a socket.
package sqldriver

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
)

// ErrDead is returned after the end of a process.
var ErrDead = errors.New("testcluster: this process was killed, or has exited")

// ErrBroken makes a connection break if its Stepper returns it. Unlike driver.ErrBadConn, it does not
// say that nothing has happened, so database/sql does not retry.
var ErrBroken = errors.New("testcluster: the connection to the database broke during a commit, which may have taken effect")

// The names of operations.
const Begin, Exec, Query, Commit = "Begin", "Exec", "Query", "Commit"

// Operation is a request to the database.
type Operation struct {
	Name string
	SQL  string // empty for Begin, and for a Commit without other statements
	// Commits is true for Commit, and for a statement outside a transaction that is no SELECT.
	Commits bool
}

// A Stepper decides when the operations of one connection happen.
type Stepper interface {
	// Step calls run at most once, which returns the statements that have succeeded. It must return
	// as soon as abort ends.
	Step(ctx, abort context.Context, op Operation, run func() ([]lockcheck.Statement, error)) error
	// EndTx says that no transaction is open. A rollback is no step.
	EndTx()
}

// Process is the owner of a pool.
type Process struct {
	Life       context.Context
	NewStepper func() Stepper
	Backoff    func()      // after a failure that is no step, because a retry loop must let virtual time pass
	Refuse     func(error) // is told what the pool cannot do
	// Frozen returns what is closed when the process runs again, or nil while it does.
	Frozen func() <-chan struct{}
	// LosesListener is asked at each LISTEN, and breaks its connection by returning true.
	LosesListener func() bool
	// StopsTime reports whether a blocked call must wait in real time for now.
	StopsTime func() bool
}

// Pool is a connector on top of a second pool, which lives outside of the bubble. So
// database/sql deals with the optional interfaces of the real driver.
type Pool struct {
	process  Process
	sessions *Sessions
	real     *sql.DB

	listeners              sync.Map // its keys are the sockets that listen
	declinedTLS, connected atomic.Bool
}

// Open is like sql.Open. The caller must call Disconnect, and then Shutdown.
func (g *Sessions) Open(p Process, driverName, dataSource string) (_ *Pool, err error) {
	pool := &Pool{process: p, sessions: g}
	<-g.real.start(func() { pool.real, err = sql.Open(driverName, dataSource) })
	if err != nil {
		return nil, err
	}
	pool.real.SetMaxIdleConns(0) // the outer pool keeps them
	return pool, nil
}

// Shutdown closes the real pool.
func (p *Pool) Shutdown() { <-p.sessions.real.start(func() { _ = p.real.Close() }) }

// Driver implements driver.Connector.
func (p *Pool) Driver() driver.Driver { return p.real.Driver() }

// Connect implements driver.Connector.
func (p *Pool) Connect(ctx context.Context) (driver.Conn, error) {
	c := &conn{session: p.sessions.open(p), stepper: p.process.NewStepper(), txContext: context.Background()}
	err := ErrDead
	if p.process.Life.Err() == nil {
		err = c.call(ctx, func() (err error) {
			if c.conn, err = p.real.Conn(context.Background()); err != nil {
				return err
			}
			return c.conn.Raw(func(driverConn any) error {
				c.types = typeMapOf(driverConn)
				return nil
			})
		})
	}
	if err != nil {
		c.close()
		p.process.Backoff()
		return nil, err
	}
	return c, nil
}
