package simulation

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// simStorm is hundreds of callers at once, who want a lock that another holds, in a
// cluster in which nothing is broken. The holder can renew, and the leader stays unless
// the operator has it hand over.
type simStorm struct {
	s      *sim
	kind   simStormKind
	leader *simMember
	shared *simMember // a follower at which all callers and the holder are, or nil
	term   uint64
	token  int64 // the holder's
	open   int   // calls without an answer

	metadata command.Metadata // as much as a call may have
}

type simStormKind struct {
	name    string
	callers int
	within  time.Duration // they all come
	attempt int32
	full    bool // they have as much metadata as they may
}

var (
	simLarge = simStormKind{name: "storm of large calls", callers: 1500, within: time.Millisecond, attempt: 1, full: true}
	// The holder has as much metadata as a call may have.
	simRefusals = simStormKind{name: "storm of refusals", callers: 1500, within: time.Millisecond, attempt: 1}
	// Members take only a few calls at a time.
	simRepeats = simStormKind{name: "storm of repeats", callers: 300, within: 100 * time.Millisecond, attempt: 2}
)

// simFull is as much metadata as a call may have.
func simFull() (m command.Metadata) {
	for i := range 32 {
		m = append(m, command.Pair{Key: fmt.Sprintf("%02d%s", i, strings.Repeat("k", 62)), Value: strings.Repeat("v", 256)})
	}
	return m
}

func (s *sim) storm() {
	st := &simStorm{s: s, kind: simRefusals, leader: s.leader(), metadata: simFull()}
	if s.shape.limits.Pending < 100 {
		st.kind = simRepeats
	} else if s.one(2) {
		st.kind = simLarge
	}
	living := s.living()
	if m := living[s.dice.IntN(len(living))]; m != st.leader && st.kind != simRepeats && s.one(2) {
		st.shared = m
	}
	s.tally.Faults[st.kind.name]++
	st.term = st.leader.r.Status().Term
	st.acquire()
	s.advance(time.Second, func() bool { return st.token != 0 })
	for range st.kind.callers {
		s.after(s.draw(st.kind.within), st.call)
	}
	for range 50 {
		s.advance(simTick, nil)
		st.renew()
	}
	s.advance(5*time.Second, func() bool { return st.open == 0 })
	if st.open > 0 {
		s.fail("%s: %d calls are not answered", st.kind.name, st.open)
	}
}

// ask makes a call at a member.
func (st *simStorm) ask(m *simMember, cmd command.Command, then func(*replica.Reply)) {
	cmd.Lock = cmp.Or(cmd.Lock, "stormed")
	c := &replica.Call{Cmd: cmd, Done: make(chan struct{}, 1), Patience: replica.HoldLimit}
	st.open++
	k := &simCall{s: st.s, m: m, c: c, answer: func(*failure.Failure) {
		st.open--
		then(&c.Reply)
	}}
	k.arrive()
}

// acquire takes the lock for the holder. A hand-over may cost it an attempt.
func (st *simStorm) acquire() {
	st.ask(st.leader, command.Command{Kind: command.Acquire, Client: "holder", TTL: command.Span(time.Minute), Metadata: st.metadata}, func(rep *replica.Reply) {
		if st.token = rep.Result.Lock.Version; st.token == 0 && st.s.oracle.handed[st.term] {
			st.s.after(simTick, func() { st.follow(); st.acquire() })
		}
	})
}

// follow goes to the successor of a leader that was asked to hand over. False means that
// nobody serves yet.
func (st *simStorm) follow() bool {
	if !st.s.oracle.handed[st.term] {
		return true
	}
	next := st.s.leader()
	if next != nil {
		st.leader, st.term, st.shared = next, next.r.Status().Term, nil
	}
	return next != nil
}

// call is one of the callers, at a member that passes the call on.
func (st *simStorm) call() {
	cmd := command.Command{Kind: command.Acquire, Client: "caller", Request: fmt.Sprint(st.open), Attempt: st.kind.attempt, TTL: command.Span(time.Second)}
	if st.kind.full {
		cmd.Metadata = st.metadata
	}
	living := st.s.living()
	if m := cmp.Or(st.shared, living[st.s.dice.IntN(len(living))]); m != st.leader {
		st.ask(m, cmd, func(*replica.Reply) {})
	}
}

// othersFillLane reports whether other holders have as many renewals and releases under way
// as a member admits. That limit may be 1.
func (st *simStorm) othersFillLane() bool {
	requests := map[*simCall]bool{} // a member that is answering may list a call twice
	for _, m := range st.s.living() {
		for _, k := range m.open {
			if cmd := &k.c.Cmd; cmd.Client != "holder" && (cmd.Kind == command.Renew || cmd.Kind == command.Release) {
				requests[k] = true
			}
		}
	}
	return len(requests) >= st.s.shape.limits.Pending
}

// renew is a renewal by the holder, in the leader's process or behind the callers at a follower.
func (st *simStorm) renew() {
	s, begun := st.s, st.s.now
	if !st.follow() {
		return
	}
	term, crowded := st.term, st.othersFillLane()
	if st.leader.r.Status().Term != term || !st.leader.r.Status().Serving {
		s.fail("%s: %s has lost the leadership, and nothing is broken", st.kind.name, st.leader.name)
		return
	}
	at, limit, atFollower := st.leader, 500*time.Millisecond, st.shared != nil
	if atFollower {
		at, limit = st.shared, time.Second // the 4 MiB of calls that may be ahead take 400 ms
	}
	st.ask(at, command.Command{Kind: command.Renew, Client: "holder", Version: st.token, TTL: command.Span(time.Minute)}, func(rep *replica.Reply) {
		switch {
		case s.oracle.handed[term] && (st.leader.r.Status().Term != term || !st.leader.alive):
			// It has followed the leadership, or its member was removed meanwhile.
		case atFollower && (s.oracle.handed[term] || s.oracle.wasRemoved(at.node)):
			// A follower may be in the next term before the leader is.
		case rep.Failure == failure.Overloaded && (crowded || st.othersFillLane()):
			// Other holders have reached the limit, not the storm's calls.
		case rep.Failure != nil:
			s.fail("%s: a renewal is refused: %v %s", st.kind.name, rep.Failure.Code, rep.Failure.Message)
		case rep.Result.Code != pb.ErrorCode_OK:
			s.fail("%s: a renewal is refused: %v", st.kind.name, rep.Result.Code)
		case s.now-begun > limit:
			s.fail("%s: a renewal took %v", st.kind.name, s.now-begun)
		}
	})
}
