package sqldriver

import (
	"context"
	"errors"
	"net"
	"regexp"
	"sync"
	"time"
)

// PostgreSQL signals the listeners before it answers a commit, and a listener's server sends pending
// notifications before its next ReadyForQuery. So one round trip after a commit fetches them all.

// pollInterval is the virtual time after which the commit of any other client is noticed.
const pollInterval = time.Second

var (
	listens   = regexp.MustCompile(`(?i)(^|;)\s*listen\b`)
	unlistens = regexp.MustCompile(`(?i)(^|;)\s*(unlisten\s*\*|discard\s+all)\s*;?\s*$`)
	// subscribes matches what is no step, because lib/pq holds a mutex until it has the answer.
	subscribes = regexp.MustCompile(`(?i)^((un)?listen\b[^;]*;?\s*)+$`)
	notifies   = regexp.MustCompile(`(?i)notify`)

	errCutOff       = errors.New("testcluster: a network cut has broken this listening connection")
	errListenOnPool = errors.New("testcluster: a pool of OpenDB gets no notifications after LISTEN: use DialPostgreSQL or PostgreSQLDialer")

	syncMessage = []byte{'S', 0, 0, 0, 4}
)

// readyForQuerySize is the length of that message.
const readyForQuerySize = 6

// signal wakes all who wait for its next event. The zero value is ready.
type signal struct {
	mu      sync.Mutex
	pending chan struct{}
}

func (s *signal) next() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending == nil {
		s.pending = make(chan struct{})
	}
	return s.pending
}

func (s *signal) raise() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending != nil {
		close(s.pending)
		s.pending = nil
	}
}

// noteOperation wakes the listeners if op may have sent a notification.
func (g *Sessions) noteOperation(op Operation) {
	if op.Commits || notifies.MatchString(op.SQL) {
		g.committed.raise()
	}
}

// noteListen follows LISTEN and UNLISTEN. It fails while the process is cut off.
func (s *socket) noteListen(text string) error {
	switch {
	case unlistens.MatchString(text):
		s.listening.Store(false)
		s.pool.listeners.Delete(s)
	case listens.MatchString(text):
		s.listening.Store(true)
		s.pool.listeners.Store(s, true)
		if s.pool.process.LosesListener() {
			return errCutOff
		}
	}
	return nil
}

// BreakListeners closes the connections that listen, so they miss all notifications until they
// listen again. It reports whether there were any.
func (p *Pool) BreakListeners() (some bool) {
	for s := range p.listeners.Range {
		_ = s.(net.Conn).Close() // always nil
		some = true
	}
	return some
}

// fetchNotifications is called while a Read waits. It returns what tells the Read to call it again.
func (s *socket) fetchNotifications() (event <-chan struct{}, timer <-chan time.Time) {
	if !s.listening.Load() {
		return nil, nil // a LISTEN has an answer, which wakes the Read
	}
	if resumed := s.pool.process.Frozen(); resumed != nil {
		return resumed, nil
	}
	event, timer = s.group.committed.next(), time.After(pollInterval)
	if !s.busy.TryLock() {
		return event, timer // the answer to that Write has them
	}
	defer s.busy.Unlock()
	if s.server.inTx || s.server.owed > 0 || !s.client.synced {
		return event, timer
	}
	a, err := s.exchange(context.Background(), request{data: syncMessage, ready: 1, answered: true}, false)
	if err == nil && a.err == nil {
		a.data = a.data[:len(a.data)-readyForQuerySize]
	}
	if len(a.data) > 0 {
		s.inbox.put(a.data)
	}
	if err != nil || a.err != nil {
		_ = s.Close() // always nil
	}
	return event, timer
}
