// Package shutdown names the phases of a Close. Each client has one State, which its calls, its holds, its jobs
// and its instance read. docs/design.md says who moves it on.
package shutdown

import (
	"context"
	"sync"
	"sync/atomic"
)

// Phase is a step of a Close. Phases follow each other in this order, and each includes those before it.
// A client skips the ones in which it has nothing to do.
type Phase uint32

// The phases.
const (
	// Open is the time before Close. It includes Leave, which only hands a vote over.
	Open Phase = iota
	// Draining starts no run of a job or of Once, and lets those finish that have begun. Idle mutexes are released.
	Draining
	// Releasing lets the work under locks finish, and release them. Only such work gets further locks.
	Releasing
	// Released: the host needs no more locks. The last voter still serves the other instances.
	Released
	// Withdrawing ends all calls, and withdraws the requests that may have been applied.
	Withdrawing
	// Abandoning gives up the grants that no caller has taken, and sends each withdrawal by a second way.
	Abandoning
	// Closed ends the withdrawals, and the connections.
	Closed
)

// State is the phase that a client has reached. The zero value is Open. Its methods may be called concurrently.
type State struct {
	phase atomic.Uint32

	prepare sync.Once
	until   [Closed + 1]context.Context
	end     [Closed + 1]context.CancelFunc
}

// Enter moves on to a phase. It reports false, and does nothing, if that was reached before.
func (s *State) Enter(p Phase) bool {
	for {
		from := s.phase.Load()
		if Phase(from) >= p {
			return false
		}
		if s.phase.CompareAndSwap(from, uint32(p)) {
			s.prepare.Do(s.makeContexts)
			s.end[p]()
			return true
		}
	}
}

// HasReached reports whether that phase, or a later one, has begun.
func (s *State) HasReached(p Phase) bool { return Phase(s.phase.Load()) >= p }

// Until returns a context that ends when a phase after Open is reached.
func (s *State) Until(p Phase) context.Context {
	s.prepare.Do(s.makeContexts)
	return s.until[p]
}

func (s *State) makeContexts() {
	later := context.Background()
	for p := Closed; p > Open; p-- {
		s.until[p], s.end[p] = context.WithCancel(later)
		later = s.until[p]
	}
}
