package loop

import (
	"sync"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/consensus/replica"
)

// quietTimeouts is for how many election timeouts nothing but heartbeats must happen before
// a rest. A leader without a quorum steps down within two, and a follower campaigns.
const quietTimeouts = 3

// Rest lets the members of a test cluster skip idle virtual time. When nothing but heartbeats
// has happened for a while, all members stop ticking. The next event at any member wakes them
// all. They go on as if each heartbeat had been sent and answered, so a test sees the same
// instants as without a rest.
//
// It works only in a synctest bubble, where a turn takes no time. Its methods may be called
// concurrently.
type Rest struct {
	clock   clock.Clock // package time: the clocks of members differ
	allowed func() bool

	mu struct {
		sync.Mutex
		owed    map[*inbox]time.Duration // the rest that each member has not made up for yet
		stirred time.Time                // the last event
		began   time.Time                // zero unless the members rest
	}
}

// NewRest makes the rest of one cluster. allowed says whether each heartbeat would arrive at
// once, and all clocks run alike. It must not block. Call Stir before its answer changes.
func NewRest(allowed func() bool) *Rest {
	s := &Rest{allowed: allowed}
	s.mu.owed = map[*inbox]time.Duration{}
	return s
}

// Stir ends the rest, and delays the next one. Call it before a fault. s may be nil.
func (s *Rest) Stir() {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stir()
}

// stir is Stir. s.mu is held.
func (s *Rest) stir() {
	s.mu.stirred = s.clock.Now()
	s.end()
}

// end wakes all members, if they rest. s.mu is held.
func (s *Rest) end() {
	if s.mu.began.IsZero() {
		return
	}
	rested := s.clock.Now().Sub(s.mu.began)
	s.mu.began = time.Time{}
	for member := range s.mu.owed {
		s.mu.owed[member] += rested
		member.signal()
	}
}

// join adds a member, until leave is called.
func (s *Rest) join(member *inbox) (leave func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stir()
	s.mu.owed[member] = 0
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.mu.owed, member)
		s.stir()
	}
}

// wake begins a member's turn, and returns how long the member has rested. A rest goes on only
// during the instant at which it began: the last heartbeat is still on its way then.
func (s *Rest) wake(member *inbox) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.clock.Now().After(s.mu.began) {
		s.end()
	}
	rested := s.mu.owed[member]
	s.mu.owed[member] = 0
	return rested
}

// rests ends a member's turn, and reports whether the members rest. A rest begins with a heartbeat.
func (s *Rest) rests(calm, beats bool, electionTimeout time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch now := s.clock.Now(); {
	case !calm:
		s.stir()
	case beats && s.mu.began.IsZero() && now.Sub(s.mu.stirred) >= quietTimeouts*electionTimeout && s.allowed():
		s.mu.began = now
		for member := range s.mu.owed {
			member.signal() // it may have set its alarm already
		}
	}
	return !s.mu.began.IsZero()
}

// sleep is how long the loop may sleep after a turn, if nothing arrives.
func (l *Loop) sleep(r *replica.Replica, ticks *replica.Ticker, in *arrivals) time.Duration {
	wait := ticks.Sleep(r)
	if rest := l.cfg.Rest; rest != nil && rest.rests(r.MayRest() && in.onlyHeartbeats(), ticks.Beats(r), l.electionTimeout) {
		return ticks.Rest(r)
	}
	return wait
}

// onlyHeartbeats reports whether nothing has arrived but heartbeats and their answers.
func (a *arrivals) onlyHeartbeats() bool {
	for _, f := range a.frames {
		if f.do != nil || len(f.frame.Forwards) > 0 {
			return false
		}
		for _, m := range f.frame.Messages {
			if m.GetType() != raftpb.MsgHeartbeat && m.GetType() != raftpb.MsgHeartbeatResp {
				return false
			}
		}
	}
	return len(a.calls)+len(a.messages)+len(a.requests) == 0
}
