package sqldriver

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
)

// No driver tells that a statement waits for a lock. It counts as blocked if it takes blockedAfter
// of real time while another session is idle in a transaction. Each further look takes recheckFor.
// A wrong guess only makes the statement slow in virtual time.
const (
	blockedAfter, recheckFor = 10 * time.Millisecond, 2 * time.Millisecond
	// The virtual time between two looks doubles from firstRecheck to lastRecheck.
	firstRecheck, lastRecheck = 5 * time.Millisecond, 4 * time.Second
)

// Sessions are the database connections of a scenario's processes.
type Sessions struct {
	real      *RealTime
	closing   sync.WaitGroup
	committed signal

	mu       sync.Mutex
	all      []*session
	unlocked chan struct{} // closed and replaced when a session may have released locks
}

// session is a connection whose calls run in real time, one after the other.
type session struct {
	group *Sessions
	pool  *Pool

	// Only the calls use these.
	conn *sql.Conn
	tx   *sql.Tx
	raw  net.Conn // instead of both, for a socket

	// The group's mutex guards the rest.
	lastCall <-chan struct{}
	locking  bool // it may hold locks between calls
	closed   bool
}

// NewSessions is called in the bubble.
func NewSessions(real *RealTime) *Sessions {
	return &Sessions{real: real, unlocked: make(chan struct{})}
}

// Wait returns when the closed connections have disconnected.
func (g *Sessions) Wait() { g.closing.Wait() }

func (g *Sessions) open(p *Pool) *session {
	g.mu.Lock()
	defer g.mu.Unlock()
	s := &session{group: g, pool: p}
	g.all = append(g.all, s)
	return s
}

// Disconnect rolls back and closes the connections of the pool.
func (p *Pool) Disconnect() {
	if p.declinedTLS.Load() && !p.connected.Load() {
		p.process.Refuse(errTLS)
	}
	g := p.sessions
	g.mu.Lock()
	all := slices.Clone(g.all)
	g.mu.Unlock()
	for _, s := range all {
		if s.pool == p {
			s.close()
		}
	}
}

// start begins a call. It returns driver.ErrBadConn if the session is closed.
func (s *session) start(call func()) (done <-chan struct{}, _ error) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	if s.closed {
		return nil, driver.ErrBadConn
	}
	s.lastCall = s.group.real.start(call)
	return s.lastCall, nil
}

// callNow takes no virtual time. It is for cleanups, which database/sql may await with a mutex.
func (s *session) callNow(work func() error) (result error) {
	done, err := s.start(func() { result = work() })
	if err != nil {
		return err
	}
	<-done
	return result
}

// await waits for a call. Only while that is blocked does virtual time pass, and do the contexts count.
func (s *session) await(statement, tx, life context.Context, done <-chan struct{}) error {
	for limit, pause := blockedAfter, firstRecheck; !s.group.real.await(done, limit); limit = recheckFor {
		unlocked := s.blocker()
		if unlocked == nil || s.pool.process.StopsTime() {
			continue
		}
		select {
		case <-unlocked:
		case <-time.After(pause):
			pause = min(2*pause, lastRecheck)
		case <-statement.Done():
			return statement.Err()
		case <-tx.Done():
			return tx.Err()
		case <-life.Done():
			return ErrDead
		}
	}
	return nil
}

// blocker returns nil unless another session may hold locks until virtual time has passed.
func (s *session) blocker() (unlocked <-chan struct{}) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	for _, other := range s.group.all {
		if other != s && other.locking && chans.IsClosed(other.lastCall) {
			return s.group.unlocked
		}
	}
	return nil
}

func (s *session) mayLock() {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	s.locking = true
}

// noteUnlock has the blocked calls look again.
func (s *session) noteUnlock(stillLocking bool) {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	s.locking = stillLocking
	close(s.group.unlocked)
	s.group.unlocked = make(chan struct{})
}

func (s *session) isOpen() bool {
	s.group.mu.Lock()
	defer s.group.mu.Unlock()
	return !s.closed
}

// close rolls back and disconnects in the background, after the last call. It may be called again.
func (s *session) close() {
	g := s.group
	g.mu.Lock()
	defer g.mu.Unlock()
	if s.closed {
		return
	}
	s.closed = true
	g.closing.Go(func() {
		if never := context.Background(); s.lastCall != nil {
			_ = s.await(never, never, never, s.lastCall)
		}
		<-g.real.start(s.disconnect)
		s.noteUnlock(false)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.all = slices.DeleteFunc(g.all, func(other *session) bool { return other == s })
	})
}

// disconnect ignores errors, because the connection may be broken already.
func (s *session) disconnect() {
	if s.tx != nil {
		_ = s.tx.Rollback()
	}
	if s.conn != nil {
		_ = s.conn.Close()
	}
	if s.raw != nil {
		_ = s.raw.Close()
	}
}
