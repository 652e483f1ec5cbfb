package testcluster

import (
	"context"
	"database/sql"
	"fmt"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

// OpenDB is like [sql.Open], and returns a pool that belongs to the process. Each statement, and
// the beginning and commit of each transaction, is a [Step] of the process, whatever its context.
// fence.DB works on the pool, including its Check.
//
// A statement or commit that a pause has delayed still reaches the database, even if its context has
// ended. But a transaction rolls back, and drops its delayed statement, if its own context ends
// before the commit. A pause can also delay the answer to a commit, so that client.Do returns
// ErrLockLost for work that is stored. [FaultLostCommit] can lose that answer.
//
// When the process is killed or exits, its transactions roll back and the pool is closed. A paused
// process keeps its transactions open. Virtual time passes while other statements wait for them,
// but the database's own clock and timeouts run in real time: now(), busy_timeout and
// fence.WithIdleTimeout, for example. A statement counts as waiting after 10 ms of real time, if
// another connection has a transaction open, or has ever taken a session lock. So a slow statement
// can take minutes of virtual time.
//
// Results are read into memory at once. With pgx, Scan still fills slices, maps and structs as that
// driver does. The driver does not get the caller's context, and [sql.Conn.Raw] does not expose its
// connection. Use a transaction from one goroutine at a time.
func (p *Process) OpenDB(driverName, dataSource string) (*sql.DB, error) {
	s := p.scenario
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.dead() {
		return nil, errDead
	}
	pool, err := s.sessions.Open(p.poolOwner(driverName, dataSource, false), driverName, dataSource)
	if err != nil {
		err = fmt.Errorf("testcluster: open the database: %w", err)
		s.refuse(p.name, err)
		return nil, err
	}
	db := sql.OpenDB(pool)
	s.exits.Go(func() {
		p.disconnectAtEnd(pool)
		<-p.exited
		_ = db.Close() // its connections return no error
		pool.Shutdown()
	})
	return db, nil
}

func (p *Process) poolOwner(driverName, dataSource string, onSocket bool) sqldriver.Process {
	return sqldriver.Process{
		Life: p.host.life,
		NewStepper: func() sqldriver.Stepper {
			return &sqlStepper{process: p, onSocket: onSocket, checked: p.scenario.newCheckedSession(driverName, dataSource)}
		},
		Backoff:       newBackoff(),
		Refuse:        func(err error) { p.scenario.refuse(p.name, err) },
		Frozen:        p.locks.machine.paused,
		LosesListener: p.losesListener,
		StopsTime:     func() bool { return false },
	}
}

// newBackoff returns a function that sleeps only in a loop that does not sleep itself. The listener of
// lib/pq connects under a mutex, during which a sleep would stop virtual time.
func newBackoff() func() {
	const freeCalls = 8 // at one instant
	var mu sync.Mutex
	var last time.Time
	var calls int
	return func() {
		mu.Lock()
		if !last.Equal(time.Now()) {
			last, calls = time.Now(), 0
		}
		calls++
		spins := calls > freeCalls
		mu.Unlock()
		if spins {
			time.Sleep(freeCalls * stepLatency)
		}
	}
}

func (p *Process) disconnectAtEnd(pool *sqldriver.Pool) {
	<-p.host.life.Done()
	time.Sleep(deliveryTime) // a kill after a step lets its statement through
	pool.Disconnect()
}

// sqlStepper makes steps of the operations of one connection.
type sqlStepper struct {
	process  *Process
	onSocket bool               // it does not see the caller's context
	worked   bool               // the service has made a statement since the last Begin
	fenced   bool               // package fence has made one
	wrote    bool               // one of the service's may have written
	checked  *lockcheck.Session // nil without CheckLocks; the scenario's mutex guards it
}

func (c *sqlStepper) EndTx() {
	if c.checked != nil {
		c.process.scenario.mu.Lock()
		defer c.process.scenario.mu.Unlock()
		c.checked.Rollback()
	}
}

// classify says whether a step writes, and whether a fenced transaction protects it.
func (c *sqlStepper) classify(at *step, op sqldriver.Operation) {
	outsideTx := op.Commits && op.Name != sqldriver.Commit
	if op.Name == sqldriver.Begin || outsideTx {
		c.fenced, c.wrote = false, false
	}
	if at.site.minor {
		c.fenced = op.Name != sqldriver.Begin && !op.Commits
		return
	}
	changes := c.process.scenario.mayWrite(op.SQL)
	c.wrote = c.wrote || changes
	at.writes = changes || op.Name == sqldriver.Commit
	at.exposed = at.writes && c.wrote && !c.fenced
	c.fenced = c.fenced && !op.Commits
}

// mayWrite parses each text once.
func (e *exploration) mayWrite(text string) bool {
	writes, known := e.texts.Load(text)
	if !known {
		writes = sqldriver.MayWrite(text)
		e.texts.Store(text, writes)
	}
	return writes.(bool)
}

func (c *sqlStepper) Step(ctx, abort context.Context, op sqldriver.Operation, run func() ([]lockcheck.Statement, error)) error {
	p := c.process
	where := p.scenario.callers.here(op.Name)
	if op.Name == sqldriver.Commit && c.worked {
		where.minor = false // fence.DB commits the service's work, and not only a token
	}
	c.worked = op.Name != sqldriver.Begin && (c.worked || !where.minor)
	at := step{process: p, site: where, onSocket: c.onSocket, sql: op.SQL, commits: op.Commits && !where.minor}
	c.classify(&at, op)
	if err := at.await(ctx, abort); err != nil {
		return err
	}
	if at.faultBefore == FaultLostCommit {
		return sqldriver.ErrBroken
	}
	done, err := run()
	if c.checked != nil {
		p.scenario.checkStatements(c.checked, at, done)
	}
	if at.commits && err == nil {
		p.scenario.checkInvariants(at)
	}
	switch {
	case at.faultAfter == FaultLostCommit:
		return sqldriver.ErrBroken
	case at.faultAfter == FaultPause && op.Commits: // any other answer goes on to a step that the pause can delay
		p.locks.machine.waitWhilePaused()
		time.Sleep(deliveryTime) // the process notices its lost locks first
	}
	return err
}
