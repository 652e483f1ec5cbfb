package grpcclient

import (
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/call/callstream"
)

// sweeper starts the watch of each direct attempt that outlasts two sweeps. So one timer serves all
// attempts, and an idle client has none. The zero value is ready.
type sweeper struct {
	mu     sync.Mutex
	closed bool
	sweeps uint64
	// newer has the attempts that have begun a call since the last sweep, and older those of the period before.
	newer, older []*directAttempt
}

// add notes that an attempt begins. It returns false after close.
func (s *sweeper) add(a *directAttempt) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	if len(s.newer)+len(s.older) == 0 {
		time.AfterFunc(callstream.Briefly/2, s.sweep)
	}
	if period := s.sweeps + 1; a.period != period {
		a.period, s.newer = period, append(s.newer, a)
	}
	a.unwatched.Store(a.period)
	return true
}

func (s *sweeper) sweep() {
	s.mu.Lock()
	due, period := s.older, s.sweeps
	s.older, s.newer, s.sweeps = s.newer, nil, s.sweeps+1
	if len(s.older) > 0 && !s.closed {
		time.AfterFunc(callstream.Briefly/2, s.sweep)
	}
	s.mu.Unlock()
	for _, a := range due {
		if a.unwatched.CompareAndSwap(period, 0) {
			a.startWatch()
		}
	}
}

// close starts all watches now. They end their attempts, because the client is closed.
func (s *sweeper) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.sweep()
	s.sweep()
}
