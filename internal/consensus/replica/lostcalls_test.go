package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

// acquireOf is an Acquire as a caller makes it.
func acquireOf(lock, client string) command.Command {
	return command.Command{Kind: command.Acquire, Lock: lock, Client: client, Attempt: 1, TTL: command.Span(time.Minute)}
}

// What was proposed may yet be applied: nobody is told that it was not.
func TestProposedCallThatRunsOutOfTimeIsUnknown(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	for _, other := range l.nodes {
		other.cut = true
	}
	c := l.submit(n, acquireOf("a", "me"))
	l.settle()
	l.pass(31 * time.Second)
	if rep, ok := repliedTo(c); !ok || rep.Failure == nil || rep.Failure.Outcome() != failure.OutcomeUnknown {
		t.Errorf("%+v, %t", rep, ok)
	}
}

// The same is true of a call at a leader that cannot be asked any more.
func TestCallAtALostLeaderIsUnknown(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	n.stopped = true
	c := l.submit(from, acquireOf("a", "me"))
	l.turn(from, 0)
	from.r.Begin(l.now)
	from.r.OutboundDown(n.id, Cargo{Calls: true})
	if rep, ok := repliedTo(c); !ok || rep.Failure == nil || rep.Failure.Outcome() != failure.OutcomeUnknown {
		t.Errorf("%+v, %t", rep, ok)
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

// waitOfAGuest is a harness in which a call of another member waits at the leader.
func waitOfAGuest(t *testing.T) (l *harness, leader *testNode, from uint64, detached func() bool) {
	t.Helper()
	l = newHarness(t, 3)
	n := l.leader()
	l.acquire(n, "a", "me", time.Minute)
	guest := l.nodes[n.id%3]
	guest.cut = true // or it would say that it knows of no such call
	wait := acquireOf("a", "you")
	wait.Wait, wait.Timeout, wait.Request = true, command.Span(time.Minute), "r"
	n.r.Begin(l.now)
	n.r.Receive(n.r.now, guest.id, 1, frame.Forward{Kind: frame.Call, ID: 1 << 40, Cmd: wait})
	l.settle()
	if len(n.r.waiters.forwarded) != 1 {
		t.Fatalf("%d calls of others wait", len(n.r.waiters.forwarded))
	}
	return l, n, guest.id, func() bool { return n.isDetached(&wait) }
}

// A wait whose member is gone is detached: nobody there can use the grant.
func TestWaitOfALostMemberIsDetached(t *testing.T) {
	l, n, from, detached := waitOfAGuest(t)
	n.r.Begin(l.now)
	n.r.dropStream(from, 2)
	l.settle()
	if len(n.r.waiters.forwarded) != 1 || detached() {
		t.Error("the end of another stream takes it away")
	}
	n.r.Begin(l.now)
	n.r.InboundDown(from, 1)
	l.settle()
	if len(n.r.waiters.forwarded) != 0 || !detached() {
		t.Errorf("%d calls of others wait, detached: %t", len(n.r.waiters.forwarded), detached())
	}
}

// A member that opens another stream has lost the old one, also when nobody has
// noticed that yet: what waited there is detached.
func TestWaitOfAnOlderStreamIsDetached(t *testing.T) {
	l, n, from, detached := waitOfAGuest(t)
	n.r.Begin(l.now)
	n.r.InboundUp(from, 1, Cargo{Calls: true}, command.NewestFormat)
	l.settle()
	if len(n.r.waiters.forwarded) != 1 || detached() {
		t.Error("the same stream takes it away")
	}
	n.r.Begin(l.now)
	n.r.InboundUp(from, 2, Cargo{Calls: true}, command.NewestFormat)
	l.settle()
	if len(n.r.waiters.forwarded) != 0 || !detached() {
		t.Errorf("%d calls of others wait, detached: %t", len(n.r.waiters.forwarded), detached())
	}
}

// The news of an older stream can come late. The newer one stays, and so do its waits.
func TestOlderStreamDetachesNoWait(t *testing.T) {
	l, n, from, detached := waitOfAGuest(t)
	n.r.Begin(l.now)
	n.r.InboundUp(from, 0, Cargo{Calls: true}, command.NewestFormat)
	l.settle()
	if len(n.r.waiters.forwarded) != 1 || detached() || !n.r.links.takesCalls(from) {
		t.Errorf("%d calls of others wait, detached: %t", len(n.r.waiters.forwarded), detached())
	}
}

// A member that was silent for a while, as it was stopped, hears that its waits were let
// go of: or their callers would wait on while the lock goes to others.
func TestStoppedMemberIsToldThatItsWaitsAreLost(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	l.acquire(n, "a", "me", time.Minute)
	wait := acquireOf("a", "you")
	wait.Wait, wait.Timeout, wait.Request = true, command.Span(time.Hour), "r"
	c := l.submit(from, wait)
	l.settle()
	from.stopped = true
	l.pass(3 * testElection)
	from.stopped = false
	l.pass(testTick)
	if rep, ok := repliedTo(c); !ok || rep.Failure != failure.WaitInterrupted || from.r.lead != n.id {
		t.Errorf("%+v, %t; node %d leads", rep, ok, from.r.lead)
	}
}

// Of a member whose calls come, but none of raft's messages, a wait is not sent back at
// every tick.
func TestWaitOfAMemberIsProofThatItIsThere(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	l.acquire(n, "a", "me", time.Minute)
	from.stopped = true
	l.pass(3 * testElection)
	wait := acquireOf("a", "you")
	wait.Wait, wait.Timeout = true, command.Span(time.Hour)
	n.r.Begin(l.now)
	n.r.Receive(n.r.now, from.id, 1, frame.Forward{Kind: frame.Call, ID: 1, Cmd: wait})
	l.pass(testElection)
	if len(n.r.waiters.forwarded) != 1 {
		t.Error("it is gone within an election time-out")
	}
	l.pass(2 * testElection)
	if len(n.r.waiters.forwarded) != 0 {
		t.Error("it is kept for a member that is silent")
	}
}

// A wait whose call was answered before its entry was applied, as its time was up,
// is detached: nobody would know of the grant.
func TestWaitOfAnAnsweredCallIsDetached(t *testing.T) {
	l, n, other := withoutQuorum(t)
	wait := acquireOf("a", "you")
	wait.Wait, wait.Timeout, wait.Request = true, command.Span(time.Hour), "r"
	c := l.submit(n, wait)
	l.settle()
	l.pass(31 * time.Second)
	if rep, ok := repliedTo(c); !ok || rep.Failure == nil || rep.Failure.Outcome() != failure.OutcomeUnknown {
		t.Fatalf("its time is up: %+v, %t", rep, ok)
	}
	other.diskHung = false
	l.flush(other)
	l.pass(testElection)
	if n.r.leader.stage != leaderServing || !n.isDetached(&wait) || len(n.r.waiters.attached) != 0 {
		t.Errorf("stage %d, it is detached: %t; %d calls wait", n.r.leader.stage, n.isDetached(&wait), len(n.r.waiters.attached))
	}
}

// A leader that leads no more interrupts the calls that wait there: the next leader
// does not know of them.
func TestWaitsAreInterruptedWhenTheLeadershipIsLost(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	l.acquire(n, "a", "me", time.Minute)
	wait := acquireOf("a", "you")
	wait.Wait, wait.Timeout = true, command.Span(time.Minute)
	c := l.submit(n, wait)
	l.settle()
	if rep, ok := repliedTo(c); ok || len(n.r.waiters.attached) != 1 {
		t.Fatalf("it does not wait: %+v", rep)
	}
	n.cut = true
	otherLeader(l, n, 10*testElection)
	l.pass(2 * testElection)
	if rep, ok := repliedTo(c); !ok || rep.Failure != failure.WaitInterrupted || len(n.r.waiters.attached) != 0 {
		t.Errorf("%+v, %t; %d calls wait at the old leader", rep, ok, len(n.r.waiters.attached))
	}
}

// A wait that returns to its queue may be kept by a leader that cannot commit. If its place is
// gone, it joins again only for what is left.
func TestWaitThatALeaderKeptEndsInTime(t *testing.T) {
	const timeout, kept = 3 * time.Second, 2 * time.Second
	for name, stall := range map[string]func(l *harness, leader *testNode){
		"in an entry that is lost": func(_ *harness, leader *testNode) { leader.cut = true },
		"behind another entry": func(l *harness, leader *testNode) {
			for _, n := range l.nodes {
				n.diskHung = n != leader
			}
			l.submit(leader, acquireOf("b", "me"))
			l.settle()
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			leader := l.leader()
			l.acquire(leader, "a", "me", time.Minute)
			stall(l, leader)
			wait := acquireOf("a", "you")
			wait.Wait, wait.Timeout, wait.Request, wait.Attempt = true, command.Span(timeout), "r", 2
			c := l.submit(leader, wait)
			c.Resumes = true
			l.pass(kept)
			for _, n := range l.nodes {
				n.cut, n.diskHung = false, false
			}
			l.pass(timeout - kept - testTick)
			if rep, ok := repliedTo(c); ok {
				t.Fatalf("before its time: %+v", rep)
			}
			l.pass(testElection)
			if rep, ok := repliedTo(c); !ok || rep.Result.Code != pb.ErrorCode_TIMEOUT {
				t.Errorf("after its time: answered %t, %v", ok, rep.Result.Code)
			}
		})
	}
}

// A deposed leader may need a snapshot before it sees what became of its entries. That can take
// minutes, and TTLs run at its successor. So its calls end early, to be repeated there.
func TestProposedCallsDoNotWaitForACatchUp(t *testing.T) {
	l := newHarness(t, 3)
	old := l.leader()
	l.pass(2 * testElection)
	old.cut = true
	change := &Call{Change: &membership.Request{Change: membership.Change{Kind: membership.Add, Name: "n4"}}, Patience: HoldLimit, Done: make(chan struct{}, 1)}
	change.Arrive(l.now)
	old.r.Submit(change)
	calls := []*Call{change, l.submit(old, acquireOf("a", "me"))}
	l.settle()
	l.leader()
	l.pass(5 * testElection)

	old.cut, old.refuses = false, raftpb.MsgApp
	l.pass(2 * testElection)
	for _, c := range calls {
		if c.stage != stageProposed {
			t.Fatalf("a write may take so long, and a call ends with %+v", c.Reply.Failure)
		}
	}
	l.pass(testElection)
	for _, c := range calls {
		if rep, ok := repliedTo(c); !ok || rep.Failure != failure.LeaderLost {
			t.Errorf("answered %t, %+v", ok, rep.Failure)
		}
	}

	repeat := acquireOf("a", "me")
	repeat.Attempt++
	if rep := l.do(old, repeat); rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || !rep.Timed {
		t.Errorf("the repeat: %+v", rep)
	}
}
