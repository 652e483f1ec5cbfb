package replica

import (
	"fmt"
	"strings"
	"testing"
	"time"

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
