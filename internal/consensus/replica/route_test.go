package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/pb"
)

// A refusal is answered at once, so it must not visit the holders.
func TestRefusalOfAnExtraCallVisitsNoHolders(t *testing.T) {
	l, n, table := largeLock(t, true)
	n.r.refuseExtra(l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "late", Attempt: 1, Wait: true}))
	if table.walked > 0 {
		t.Errorf("it has visited %d holders", table.walked)
	}
}

// Whose caller has gone was told that it would not be proposed.
func TestCallThatWasLeftIsNotProposed(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	left := l.submit(n, acquireOf("a", "me"))
	late := l.submit(n, acquireOf("b", "me"))
	stays := l.submit(n, acquireOf("c", "me"))
	left.state.Store(callLeft)
	late.since = l.now.Add(-time.Hour)
	l.settle()
	if rep, ok := repliedTo(stays); !ok || rep.Failure != nil {
		t.Errorf("the one that stays: %+v, %t", rep, ok)
	}
	if a, b := n.owner("a"), n.owner("b"); a != "" || b != "" {
		t.Errorf("the locks of the others are held by %q and %q", a, b)
	}
}

// labWait is an Acquire that waits, as a caller without a RequestID makes it.
func labWait(lock, client string) command.Command {
	c := acquireOf(lock, client)
	c.Wait, c.Timeout = true, command.Span(time.Minute)
	return c
}

// goAway lets the caller of a call that was sent go before it has read the answer.
func (l *harness) goAway(n *testNode, c *Call) {
	l.t.Helper()
	if !c.state.CompareAndSwap(callTaken, callLeft) {
		l.t.Fatal("the call was never sent")
	}
	n.r.Begin(l.now)
	n.r.Leave(c, frame.Cancelled)
}

// A caller goes away while the entry that grants it the lock is on its way. The
// lock is free 2 s later, not when the TTL of a minute has passed.
func TestGrantOfACallerWhoHasGone(t *testing.T) {
	type scene struct {
		*harness
		leader, follower, third *testNode
	}
	release := func(s *scene, at *testNode) {
		v, _ := s.leader.r.table.Info("a")
		s.submit(at, command.Command{Kind: command.Release, Lock: "a", Client: v.Owner, Version: v.Version})
	}
	// waits lets "you" wait at a member for the lock that another holds.
	waits := func(s *scene, at *testNode) *Call {
		s.acquire(s.leader, "a", "me", time.Minute)
		c := s.submit(at, labWait("a", "you"))
		s.settle()
		return c
	}
	for name, play := range map[string]func(s *scene){
		"a wait at the leader, before the release is applied": func(s *scene) {
			c := waits(s, s.leader)
			release(s, s.leader)
			s.turn(s.leader, 0) // the release is proposed
			s.goAway(s.leader, c)
		},
		"a wait at the leader, before the answer is read": func(s *scene) {
			c := waits(s, s.leader)
			release(s, s.leader)
			s.settle()
			s.goAway(s.leader, c)
		},
		"a wait at the leader, which then leads no more": func(s *scene) {
			c := waits(s, s.leader)
			release(s, s.leader)
			s.settle()
			s.elect(s.third)
			s.goAway(s.leader, c)
		},
		"a wait at a follower, with the answer on its way": func(s *scene) {
			c := waits(s, s.follower)
			release(s, s.leader)
			for s.leader.owner("a") != "you" {
				s.turn(s.leader, 0)
				s.turn(s.third, 0)
			}
			s.goAway(s.follower, c)
		},
		"a wait at a follower, before the answer is read": func(s *scene) {
			c := waits(s, s.follower)
			release(s, s.leader)
			s.settle()
			s.goAway(s.follower, c)
		},
		"a call for a free lock at the leader": func(s *scene) {
			c := s.submit(s.leader, acquireOf("a", "you"))
			s.turn(s.leader, 0)
			s.goAway(s.leader, c)
		},
		"a call with a RequestID, whose withdrawal does not arrive": func(s *scene) {
			cmd := acquireOf("a", "you")
			cmd.Request = "r"
			c := s.submit(s.leader, cmd)
			s.turn(s.leader, 0)
			s.goAway(s.leader, c)
		},
		"a call for a free lock at a follower": func(s *scene) {
			c := s.submit(s.follower, acquireOf("a", "you"))
			s.turn(s.follower, 0)
			s.turn(s.leader, 0)
			s.goAway(s.follower, c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			n := l.leader()
			s := &scene{harness: l, leader: n, follower: l.nodes[n.id%3], third: l.nodes[(n.id+1)%3]}
			play(s)
			l.settle()
			if owner := l.leader().owner("a"); owner != "you" {
				t.Fatalf("the lock is held by %q: the call was not granted", owner)
			}
			if took := l.freedAfter("a", 2*time.Minute); took > 2*time.Second+2*testTick {
				t.Errorf("the lock stood for %v", took)
			}
		})
	}
}

// A grant that another call of the same identity was told of keeps its end, and
// one that is claimed afterwards gets its TTL: else two clients would hold it.
func TestGrantThatAnotherCallKnowsOf(t *testing.T) {
	again := func(l *harness, n *testNode) {
		if rep := l.do(n, acquireOf("a", "you")); rep.Remaining != command.Span(time.Minute) {
			l.t.Errorf("the other call is told %v", time.Duration(rep.Remaining))
		}
	}
	for name, play := range map[string]func(l *harness, n *testNode, c *Call){
		"an Acquire before": func(l *harness, n *testNode, c *Call) { again(l, n); l.goAway(n, c) },
		"an Acquire after": func(l *harness, n *testNode, c *Call) {
			l.goAway(n, c)
			l.settle()
			l.pass(time.Second)
			again(l, n)
		},
		"an Acquire in the same entry, before": func(l *harness, n *testNode, c *Call) {
			l.submit(n, acquireOf("a", "you"))
			l.goAway(n, c)
		},
		"an Acquire in the same entry, after": func(l *harness, n *testNode, c *Call) {
			l.goAway(n, c)
			l.submit(n, acquireOf("a", "you"))
		},
		"a renewal before": func(l *harness, n *testNode, c *Call) {
			l.do(n, command.Command{Kind: command.Renew, Lock: "a", Client: "you", Version: c.Reply.Result.Lock.Version, TTL: command.Span(time.Minute)})
			l.goAway(n, c)
		},
		"the next grant of the same identity": func(l *harness, n *testNode, c *Call) {
			l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "you", Version: c.Reply.Result.Lock.Version})
			again(l, n)
			l.goAway(n, c)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			n := l.leader()
			c := l.submit(n, acquireOf("a", "you"))
			l.settle()
			play(l, n, c)
			l.settle()
			if took := l.freedAfter("a", 2*time.Minute); took < time.Minute {
				t.Errorf("the grant ended after %v", took)
			}
		})
	}
}

// Calls of one identity that wait together are told of one grant: that one of
// them goes away does not end it for the others.
func TestGrantOfCallsThatWaitTogether(t *testing.T) {
	for name, at := range map[string]uint64{"at the leader": 0, "at a follower": 1} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			n := l.leader()
			first := l.acquire(n, "a", "me", time.Minute).Result.Lock
			gone := l.submit(n, labWait("a", "you"))
			l.settle()
			stays := l.submit(l.nodes[(n.id-1+at)%3], labWait("a", "you"))
			l.settle()
			l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: first.Version})
			if rep, ok := repliedTo(stays); !ok || rep.Failure != nil || rep.Result.Lock.Owner != "you" {
				t.Fatalf("the call that stays: %+v, %t", rep, ok)
			}
			l.goAway(n, gone)
			if took := l.freedAfter("a", 2*time.Minute); took < time.Minute {
				t.Errorf("the grant ended after %v", took)
			}
		})
	}
}

// The stream over which a call came breaks while the call is granted the lock. Its
// member may hear the answer all the same, so that the leader must not end the grant.
func TestGrantIsToldToAMemberWhoseStreamBroke(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	c := l.submit(from, labWait("a", "you"))
	l.turn(from, 0)
	l.turn(n, 0) // it is proposed
	n.r.Begin(l.now)
	n.r.InboundDown(from.id, 1)
	l.settle()
	if rep, ok := repliedTo(c); !ok || rep.Failure != nil || rep.Result.Lock.Owner != "you" {
		t.Fatalf("the call: %+v, %t", rep, ok)
	}
	if took := l.freedAfter("a", 2*time.Minute); took < time.Minute {
		t.Errorf("the grant ended after %v", took)
	}
}

// A client of EnqueueWaiter learns of its grant by reading. It does so too if it is told
// that its identity holds the lock already. The caller who was granted it has gone by then.
func TestGrantThatAnEnqueuedClientWasToldOf(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	follower, third := l.nodes[leader.id%3], l.nodes[(leader.id+1)%3]
	gone := l.submit(follower, acquireOf("a", "you"))
	l.turn(follower, 0)
	for leader.owner("a") != "you" {
		l.turn(leader, 0)
		l.turn(third, 0)
	}
	l.goAway(follower, gone)
	enqueue := l.submit(leader, command.Command{Kind: command.Enqueue, Lock: "a", Client: "you", Attempt: 1, Timeout: command.Span(time.Minute)})
	for range 10 {
		l.turn(leader, 0)
		l.turn(third, 0)
	}
	rep := waitFor(enqueue)
	if rep.Result.Code != pb.ErrorCode_LOCK_HELD || rep.Result.Lock.Owner != "you" {
		t.Fatalf("%+v", rep.Result)
	}
	told, _ := leader.r.table.Info("a") // what GetLockInfo answers now
	l.settle()
	if now, _ := leader.r.table.Info("a"); now.End < told.End {
		t.Errorf("a reader was told that the grant lasts for %v, and then it ends %v sooner",
			time.Duration(told.End-leader.r.clock.now()), time.Duration(told.End-now.End))
	}
}

// First attempts and repeats each have Limits.Pending places.
func TestMoreAbandonedGrantsThanPendingCalls(t *testing.T) {
	const pending = 4
	for at := range 2 {
		l := newHarness(t, 3)
		leader, n := l.leader(), l.nodes[at]
		leader.limits.Pending, n.limits.Pending = pending, pending
		var calls []*Call
		for i := range 2 * pending {
			cmd := acquireOf(fmt.Sprint(i), "gone")
			cmd.Attempt += int32(i % 2)
			calls = append(calls, l.submit(n, cmd))
		}
		l.turn(n, 0)
		for _, c := range calls {
			l.goAway(n, c)
		}
		l.pass(3 * time.Second)
		if held := leader.r.table.HeldCount(); held != 0 {
			t.Errorf("member %d: %d locks are still held for nobody", n.id, held)
		}
	}
}
