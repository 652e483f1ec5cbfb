package replica

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/pb"
)

// The table counts a waiter once, but each of its calls takes memory.
func TestCallsOfOneWaiterAreBounded(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 5
	held := l.acquire(n, "a", "me", time.Minute).Result.Lock.Version
	var waiting []*Call
	waits := func(at *testNode, client string) bool {
		cmd := acquireOf("a", client)
		cmd.Request, cmd.Attempt, cmd.Wait, cmd.Timeout = "r", 2, true, command.Span(time.Minute)
		c := l.submit(at, cmd)
		l.settle()
		rep, answered := repliedTo(c)
		if !answered {
			waiting = append(waiting, c)
		} else if f := rep.Failure; f == nil || f.Code != pb.ErrorCode_WAIT_QUEUE_FULL || f.Details["depth"] != "1" {
			t.Fatalf("got %+v, want a full queue of one waiter", rep)
		}
		return !answered
	}
	for i := range 20 {
		waits(l.nodes[i%3], "hog")
	}
	if len(waiting) != 7 {
		t.Fatalf("%d calls wait, want two and Limits.Pending", len(waiting))
	}
	if first, repeat := waits(n, "other"), waits(n, "other"); !first || !repeat {
		t.Error("another waiter, or its repeat, is refused")
	}
	for i, c := range waiting[:3] {
		l.nodes[i].r.Leave(c, frame.Disconnected)
		l.turn(l.nodes[i], 0)
	}
	if l.settle(); !waits(n, "hog") {
		t.Error("calls that have left still count")
	}
	l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: held})
	if w := &n.r.waiters; w.extra != (load{}) || len(w.crowded) != 1 { // the other still waits
		t.Errorf("after the grant, %+v and %d waiters still count", w.extra, len(w.crowded))
	}
}

// One identity must not take the room that all have for such calls.
func TestCallsOfOneWaiterCountInItsQuota(t *testing.T) {
	call := func(client string, quota command.Quota) command.Command {
		cmd := labWait("a", client)
		cmd.Quota = quota
		return cmd
	}
	size := int64(new(call("ada::0", command.Quota{Bytes: 1})).Size())
	for _, quota := range []command.Quota{{Waiters: 3}, {Bytes: 20 * size}} {
		l := newHarness(t, 3)
		n := l.leader()
		held := l.acquire(n, "a", "me", time.Minute).Result.Lock.Version
		waiting := func(client string, burst int) (waiting int) {
			var calls []*Call
			for i := range burst {
				calls = append(calls, l.submit(l.nodes[i%3], call(client, quota)))
			}
			l.settle()
			for _, c := range calls {
				if _, answered := repliedTo(c); !answered {
					waiting++
				}
			}
			return waiting
		}
		extra := int(quota.Waiters + quota.Bytes/size)
		got := [...]int{waiting("ada::0", extra+5), waiting("ada::0", 1), waiting("ada::1", 5), waiting("bob::0", 5)}
		if want := [...]int{freeCalls + extra, 0, freeCalls, 5}; got != want {
			t.Errorf("%+v: %v calls wait, want %v", quota, got, want)
		}
		l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: held})
		if got := waiting("ada::1", 3); got != 3 {
			t.Errorf("%+v: after a grant to its other calls, %d of 3 wait", quota, got)
		}
	}
}

func TestBytesOfOneWaiterAreBounded(t *testing.T) {
	w := newWaiters()
	cmd := acquireOf(strings.Repeat("a", maxPendingBytes/4), "me")
	cmd.Wait = true
	calls := 0
	for ; calls < 20 && !w.refuses(&Call{Cmd: cmd}, 100); calls++ {
		w.attach(&Call{Cmd: cmd}, &command.Result{Waiter: 1})
	}
	if calls != freeCalls+4 {
		t.Errorf("%d calls wait, want %d", calls, freeCalls+4)
	}
}

// Calls that come together are all proposed before the first of them waits.
func TestBurstsOfOneWaiterAreBounded(t *testing.T) {
	const pending, bursts = 5, 10
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = pending
	l.acquire(n, "a", "me", time.Minute)
	var calls, waiting []*Call
	for i := range bursts {
		for range pending {
			calls = append(calls, l.submit(l.nodes[i%3], labWait("a", fmt.Sprint("hog", i))))
		}
		l.settle()
	}
	for _, c := range calls {
		if rep, answered := repliedTo(c); !answered {
			waiting = append(waiting, c)
		} else if rep.Failure == nil || rep.Failure.Code != pb.ErrorCode_WAIT_QUEUE_FULL {
			t.Errorf("got %+v, want a full queue", rep)
		}
	}
	if len(waiting) != freeCalls*bursts+pending {
		t.Errorf("%d calls wait, want two for each of %d waiters, and %d more", len(waiting), bursts, pending)
	}
	last := labWait("a", fmt.Sprint("hog", bursts-1))
	for _, c := range waiting[len(waiting)-freeCalls:] {
		l.nodes[(bursts-1)%3].r.Leave(c, frame.Disconnected)
	}
	l.pass(testTick)
	if !n.isDetached(&last) {
		t.Error("a waiter stays attached because of its refused calls")
	}
}

func TestWaiterKeepsNoRoomForCallsThatHaveLeft(t *testing.T) {
	w := newWaiters()
	var calls []*Call
	for range 1000 {
		c := &Call{Cmd: labWait("a", "me")}
		w.attach(c, &command.Result{Waiter: 1})
		calls = append(calls, c)
	}
	for _, c := range calls[1:] {
		w.unattach(c)
	}
	if n := cap(w.attached[1].calls); n > 100 {
		t.Errorf("a waiter with one call keeps room for %d", n)
	}
}

func TestWaiterIsOrphanedByItsLastCall(t *testing.T) {
	w := newWaiters()
	one, other := arrived(command.Acquire, "me"), arrived(command.Acquire, "me")
	w.attach(one, &command.Result{Waiter: 1, Claim: 4})
	w.attach(other, &command.Result{Waiter: 1, Claim: 3})
	if w.unattach(one) != nil {
		t.Error("a waiter with a call is an orphan")
	}
	if orphan := w.unattach(other); orphan == nil || orphan.claim != 4 || len(w.attached) != 0 {
		t.Errorf("the orphan is %+v; %d are attached", orphan, len(w.attached))
	}
}

// Any number of calls may share a waiter, and they may all leave in one turn. If each moved
// all the others, that turn would take longer than an election timeout.
func TestCallLeavesItsWaiterWithoutMovingTheOthers(t *testing.T) {
	w, res := newWaiters(), &command.Result{Waiter: 1}
	calls := make([]*Call, 10)
	for i := range calls {
		calls[i] = &Call{}
		w.attach(calls[i], res)
	}
	a := w.attached[res.Waiter]
	for _, c := range calls {
		before := slices.Clone(a.calls)
		w.unattach(c)
		moved := 0
		for i, other := range a.calls {
			if other != before[i] {
				moved++
			}
		}
		if moved > 1 || len(a.calls) != len(before)-1 || slices.Contains(a.calls, c) {
			t.Fatalf("of %d calls, %d are left, and %d have moved", len(before), len(a.calls), moved)
		}
	}
}

// acquireOf is an Acquire as a caller makes it.
func acquireOf(lock, client string) command.Command {
	return command.Command{Kind: command.Acquire, Lock: lock, Client: client, Attempt: 1, TTL: command.Span(time.Minute)}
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
	n.r.InboundUp(from, 1, Cargo{Calls: true})
	l.settle()
	if len(n.r.waiters.forwarded) != 1 || detached() {
		t.Error("the same stream takes it away")
	}
	n.r.Begin(l.now)
	n.r.InboundUp(from, 2, Cargo{Calls: true})
	l.settle()
	if len(n.r.waiters.forwarded) != 0 || !detached() {
		t.Errorf("%d calls of others wait, detached: %t", len(n.r.waiters.forwarded), detached())
	}
}

// The news of an older stream can come late. The newer one stays, and so do its waits.
func TestOlderStreamDetachesNoWait(t *testing.T) {
	l, n, from, detached := waitOfAGuest(t)
	n.r.Begin(l.now)
	n.r.InboundUp(from, 0, Cargo{Calls: true})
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
	if rep, ok := repliedTo(c); !ok || rep.Failure == nil || rep.Failure.Outcome != failure.OutcomeUnknown {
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
