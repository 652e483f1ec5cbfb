package replica

import (
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/frame"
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
