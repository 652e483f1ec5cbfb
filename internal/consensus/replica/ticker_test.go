package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// Ticks come on a grid, whenever the loop looks; those that were slept over by
// plan are made up for, those that were missed otherwise are not.
func TestTicker(t *testing.T) {
	begun := time.Unix(1000, 0)
	m := NewTicker(10*time.Millisecond, begun)
	for _, step := range []struct {
		at   time.Duration // the next turn
		due  int
		rest int           // planned then
		next time.Duration // when that ends
	}{
		{0, 0, 1, 10},
		{9, 0, 1, 10}, // woken early
		{10, 1, 3, 40},
		{25, 1, 2, 40}, // woken early: one of three has passed
		{40, 2, 1, 50},
		{57, 1, 1, 60},  // late, but the grid stays
		{60, 1, 5, 110}, //
		{110, 5, 1, 120},
		{500, 1, 2, 520},   // it was stopped
		{1500, 2, 1, 1510}, // and again
	} {
		now := begun.Add(step.at * time.Millisecond)
		if due := m.Due(now); due != step.due {
			t.Fatalf("at %d ms %d ticks are due, want %d", step.at, due, step.due)
		}
		if next := m.next(now, step.rest); next != (step.next-step.at)*time.Millisecond {
			t.Fatalf("at %d ms it sleeps for %v, want until %d ms", step.at, next, step.next)
		}
	}
}

// sleepingHarness is a harness whose members sleep as the loop of a Node does.
type sleepingHarness struct {
	*harness
	ticks map[*testNode]*Ticker
	until map[*testNode]time.Time
	wakes map[*testNode]int // by their own plan, not by a message
	due   map[*testNode]int // ticks that each has taken together
}

func newSleepingHarness(l *harness) *sleepingHarness {
	rl := &sleepingHarness{l, map[*testNode]*Ticker{}, map[*testNode]time.Time{}, map[*testNode]int{}, map[*testNode]int{}}
	for _, n := range l.nodes {
		rl.ticks[n] = NewTicker(testTick, l.now)
		rl.until[n] = l.now.Add(testTick)
	}
	return rl
}

// pass lets ticks pass, and wakes whoever has to.
func (l *sleepingHarness) pass(ticks int, see func()) {
	l.t.Helper()
	for range ticks {
		l.now = l.now.Add(testTick)
		clear(l.due)
		for stirs := true; stirs; {
			stirs = false
			for _, n := range l.nodes {
				planned := !l.until[n].After(l.now)
				if planned {
					l.wakes[n]++
				}
				if planned || len(n.inbox)+len(n.calls) > 0 || n.r.WantsTurn() {
					stirs = true
					due := l.ticks[n].Due(l.now)
					l.due[n] += due
					l.turn(n, due)
					l.until[n] = l.now.Add(l.ticks[n].next(l.now, n.r.idleTicks()))
				}
			}
		}
		see()
	}
}

// An idle leader wakes to send heartbeats, an idle follower when it gets one.
func TestIdleMembersRest(t *testing.T) {
	l := newSleepingHarness(newHarness(t, 3))
	leader := l.leader()
	l.acquire(leader, "a", "holder", time.Hour)
	waiter := l.submit(l.nodes[1], command.Command{Kind: command.Acquire, Lock: "a", Client: "waiter", Attempt: 1, Wait: true, Timeout: command.Span(time.Hour), TTL: command.Span(time.Hour)})
	l.settle()
	l.pass(10, func() {}) // all is told
	clear(l.wakes)
	before := map[*testNode]int{}
	for _, n := range l.nodes {
		before[n] = n.r.ticks
	}
	const span = 1000
	l.pass(span, func() {})
	for _, n := range l.nodes {
		want := 0
		if n == leader {
			want = span / 2
		}
		if l.wakes[n] != want {
			t.Errorf("member %d woke %d times in %d ticks, want %d", n.id, l.wakes[n], span, want)
		}
		if passed := n.r.ticks - before[n]; passed < span-1 || passed > span {
			t.Errorf("member %d counted %d of %d ticks", n.id, passed, span)
		}
		if n.r.lead != leader.id {
			t.Errorf("member %d follows %d", n.id, n.r.lead)
		}
	}
	if rep, ok := repliedTo(waiter); ok {
		t.Errorf("the wait has ended: %+v", rep)
	}
}

// A member that sleeps over ticks campaigns as early as one that does not.
func TestRestDelaysNoElection(t *testing.T) {
	for range 20 {
		l := newSleepingHarness(newHarness(t, 3))
		leader := l.leader()
		l.pass(testElectionTicks, func() {})
		leader.cut = true
		begun := l.now
		stood := map[*testNode]bool{}
		l.pass(2*testElectionTicks, func() {
			for _, n := range l.nodes {
				if n == leader || n.r.role == raft.StateFollower || stood[n] {
					continue
				}
				stood[n] = true
				if due := l.due[n]; due > 1 {
					t.Errorf("member %d campaigns with the last of %d ticks", n.id, due)
				}
			}
		})
		var next *testNode
		for _, n := range l.nodes {
			if n != leader && n.r.leads() {
				next = n
			}
		}
		if next == nil {
			t.Fatalf("no leader %v after the last one's fall", l.now.Sub(begun))
		}
	}
}

// What is looked after at every tick keeps a member from sleeping over any.
func TestWorkEndsTheRest(t *testing.T) {
	l := newHarness(t, 3)
	leader, follower := l.nodes[0], l.nodes[1]
	l.elect(leader)
	l.acquire(leader, "a", "holder", time.Hour)
	l.pass(5 * testTick)
	rests := func(want bool, when string) {
		t.Helper()
		for _, n := range []*testNode{leader, follower} {
			if rest := n.r.idleTicks(); !want && rest != 1 {
				t.Errorf("%s: member %d sleeps over %d ticks", when, n.id, rest)
			}
			if quiet := n.r.Idle(); quiet != want {
				t.Errorf("%s: member %d is quiet: %t", when, n.id, quiet)
			}
		}
	}
	rests(true, "nothing to do")
	for _, n := range l.nodes {
		n.diskHung = true
	}
	c := l.submit(follower, command.Command{Kind: command.Acquire, Lock: "b", Client: "me", Attempt: 1, TTL: command.Span(time.Hour)})
	l.settle()
	rests(false, "a call on its way")
	for _, n := range l.nodes {
		n.diskHung = false
		l.flush(n)
	}
	l.settle()
	if rep, ok := repliedTo(c); !ok || rep.Result.Code != pb.ErrorCode_OK {
		t.Fatalf("the call: %t %+v", ok, rep)
	}
	l.pass(testTick)
	rests(true, "the call is answered")
	leader.cut = true
	l.submit(follower, command.Command{Kind: command.Acquire, Lock: "c", Client: "me", Attempt: 1, TTL: command.Span(time.Hour)})
	l.submit(leader, command.Command{Kind: command.Acquire, Lock: "d", Client: "me", Attempt: 1, TTL: command.Span(time.Hour)})
	l.settle()
	rests(false, "calls that are not answered")
}

// No alarm is due while nothing can be proposed, or the loop would spin.
func TestAlarmIsSilentWhileNothingCanBeProposed(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", 200*time.Millisecond)
	n.r.leader.handingOver = true
	l.now = l.now.Add(time.Second / 4)
	n.r.Begin(l.now)
	if wait, ok := n.r.nextEnd(); ok {
		t.Errorf("the alarm is due in %v, and nothing may be proposed", wait)
	}
}
