package replica

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

// Callers that try again and again, as after a change of the leader, leave renewals
// and releases their places. So do callers that only look.
func TestRepeatsLeaveRenewalsTheirPlaces(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 20
	kept := l.acquire(n, "kept", "me", time.Minute).Result.Lock.Version
	for _, m := range l.nodes {
		m.diskHung = true
	}
	for i := range 40 {
		l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 2})
		l.submit(n, command.Command{Kind: command.Withdraw, Lock: fmt.Sprint(i), Client: "me", Request: "r"})
		look := &Call{Cmd: command.Command{Lock: "kept"}, Read: ReadLock, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now}
		look.lane = laneOf(look)
		n.r.Submit(look)
	}
	renewal := l.submit(n, command.Command{Kind: command.Renew, Lock: "kept", Client: "me", Version: kept, TTL: command.Span(time.Minute)})
	for _, m := range l.nodes {
		m.diskHung = false
	}
	l.pass(testTick)
	if rep, ok := repliedTo(renewal); !ok || rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("the renewal: %+v", rep.Failure)
	}
}

// Commands that are under way are bounded in bytes, too.
func TestPendingBytes(t *testing.T) {
	l := newHarness(t, 1)
	n := l.leader()
	n.diskHung = true
	var heavy command.Metadata
	for i := range input.MaxEntries {
		heavy = append(heavy, command.Pair{Key: fmt.Sprintf("%064d", i), Value: strings.Repeat("v", input.MaxValue)})
	}
	var calls []*Call
	for i := range maxPendingBytes/10_000 + 2_000 {
		calls = append(calls, l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 1, Metadata: heavy}))
	}
	refused := 0
	for _, c := range calls {
		if rep, ok := repliedTo(c); ok && rep.Failure == failure.Overloaded {
			refused++
		}
	}
	if under := len(calls) - refused; refused == 0 || under*10_000 > maxPendingBytes*11/10 || under*11_000 < maxPendingBytes {
		t.Errorf("%d of %d are refused", refused, len(calls))
	}
}

// A follower needs a round of reads to tell when a grant ends. Repeats that fill the
// leader must not hold that up.
func TestRepeatsAtTheLeaderLeaveAFollowerItsReads(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.nodes[0]
	l.elect(leader)
	leader.limits.Pending = 2
	l.acquire(leader, "kept", "me", time.Minute)
	l.pass(testTick)
	for _, m := range l.nodes {
		m.diskHung = true
	}
	for i := range leader.limits.Pending {
		l.submit(leader, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 2})
	}
	look := &Call{Cmd: command.Command{Lock: "kept"}, Read: ReadLock, Done: make(chan struct{}, 1), Patience: HoldLimit}
	look.Arrive(l.now)
	l.nodes[1].r.Submit(look)
	l.settle()
	if rep, ok := repliedTo(look); !ok || rep.Failure != nil || !rep.Found {
		t.Errorf("the read is answered: %v, with the failure %+v", ok, rep.Failure)
	}
}

// Cancels wait behind acquires at the leader. Meanwhile they must not keep the room of
// renewals, neither at the leader nor at a follower.
func TestCancelsLeaveRenewalsTheirRoom(t *testing.T) {
	id := strings.Repeat("i", 256)
	cancel := command.Command{Kind: command.Cancel, Lock: id, Client: id}
	crowd := maxSentBytes/cancel.Size() + 1
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	n.limits.Pending, from.limits.Pending = crowd, crowd+1
	kept := l.acquire(from, "kept", "me", time.Minute).Result.Lock.Version
	l.pass(testTick) // the follower applies it all
	n.stopped = true
	for range crowd {
		l.submit(from, cancel)
	}
	renewal := l.submit(from, command.Command{Kind: command.Renew, Lock: "kept", Client: "me", Version: kept, TTL: command.Span(time.Minute)})
	l.turn(from, 0)
	if renewal.stage != stageForwarded {
		t.Errorf("the renewal waits at the follower, behind %d calls", len(n.calls))
	}
	n.stopped = false
	l.settle()
	if rep, ok := repliedTo(renewal); !ok || rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("the renewal: %+v, %t", rep.Failure, ok)
	}
}

// Changes of the members are made one at a time, and can wait for long. Meanwhile they must
// not keep the room of renewals.
func TestChangesLeaveRenewalsTheirRoom(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 2
	kept := l.acquire(n, "kept", "me", time.Minute).Result.Lock.Version
	for i := range n.limits.Pending {
		add := membership.Change{Kind: membership.Add, Name: fmt.Sprint("new", i), Address: "new:1"}
		c := &Call{Change: &membership.Request{Change: add}, Done: make(chan struct{}, 1), Patience: time.Minute}
		c.Arrive(l.now)
		n.r.Submit(c)
	}
	rep := l.do(n, command.Command{Kind: command.Renew, Lock: "kept", Client: "me", Version: kept, TTL: command.Span(time.Minute)})
	if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("the renewal: %+v, %v", rep.Failure, rep.Result.Code)
	}
}

// behindBacklog calls submit when the leader has acquires for more than 2 s, and works them off.
func (l *harness) behindBacklog(leader *testNode, submit func()) {
	const write, writes = 150 * time.Millisecond, 16
	for _, n := range l.nodes {
		n.diskHung = true
	}
	heavy := command.Metadata{{Key: "k", Value: strings.Repeat("v", maxBatchBytes-maxCommandBytes)}} // a batch of its own
	for range writes * maxInflight {
		l.submit(leader, command.Command{Kind: command.Acquire, Lock: "b", Client: "busy", Attempt: 1, Metadata: heavy})
	}
	l.settle()
	submit()
	for range writes + 1 {
		l.pass(write)
		for _, n := range l.nodes {
			l.flush(n)
		}
	}
	for _, n := range l.nodes {
		n.diskHung = false
	}
	l.pass(testTick)
}

// Each change of the members begins with a read of the index, and so does the admission of a
// new member. Repeated acquires must not keep the room of that read.
func TestRepeatsLeaveChangesTheirRead(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	for _, n := range l.nodes {
		n.limits.Pending, n.diskHung = 4, true
	}
	l.pass(testTick)
	for _, n := range []*testNode{l.nodes[leader.id%3], leader} {
		for i := range n.limits.Pending {
			l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 2})
		}
		read := &Call{Read: ReadIndex, Done: make(chan struct{}, 1), Patience: HoldLimit}
		read.Arrive(l.now)
		n.r.Submit(read)
		l.settle()
		if rep, ok := repliedTo(read); !ok || rep.Failure != nil {
			t.Errorf("the read at member %d is answered: %v, with the failure %+v", n.id, ok, rep.Failure)
		}
	}
}

// Many callers give up in an overload. A refused withdrawal could leave a grant behind.
func TestWithdrawalsHaveRoomUnderASmallLimit(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	n.limits.Pending = 4
	l.elect(n)
	for _, m := range l.nodes {
		m.diskHung = true
	}
	for i := range minWithdrawals + 1 {
		call := l.submit(n, command.Command{Kind: command.Withdraw, Lock: "a", Client: "me", Request: fmt.Sprint(i)})
		if _, refused := repliedTo(call); refused != (i == minWithdrawals) {
			t.Fatalf("withdrawal %d is refused: %v", i+1, refused)
		}
	}
}

// A waiter whose claims are refused loses its place. A refused withdrawal can leave a grant behind.
func TestWithdrawalsAndRepeatsLeaveEachOtherTheirPlaces(t *testing.T) {
	withdrawal := command.Command{Kind: command.Withdraw, Lock: "a", Client: "me", Request: "r"}
	repeat := command.Command{Kind: command.Acquire, Lock: "b", Client: "me", Attempt: 2}
	for name, c := range map[string]struct {
		pending     int
		crowd, last command.Command
	}{
		"a repeat after withdrawals": {4, withdrawal, repeat},
		"a withdrawal after repeats": {minWithdrawals, repeat, withdrawal},
	} {
		l := newHarness(t, 3)
		n := l.nodes[0]
		n.limits.Pending = c.pending
		l.elect(n)
		for _, m := range l.nodes {
			m.diskHung = true
		}
		for range c.pending {
			l.submit(n, c.crowd)
		}
		if _, refused := repliedTo(l.submit(n, c.last)); refused {
			t.Errorf("%s is refused", name)
		}
	}
}

// A program that polls the members must not keep a new one from its place.
func TestChangesHaveRoomUnderASmallLimit(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 1
	poll := &Call{Read: ReadIndex, Done: make(chan struct{}, 1), Patience: HoldLimit}
	poll.Arrive(l.now)
	n.r.Submit(poll)
	l.change(n, membership.Change{Kind: membership.Add, Name: "n4", Address: "somewhere"})
}

// A waiter whose claims are refused loses its place. Callers that only look must not cause that.
func TestLooksLeaveRepeatsAndCancelsTheirPlaces(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 2
	for i := range n.limits.Pending + 1 {
		look := &Call{Cmd: command.Command{Lock: "a"}, Read: ReadLock, Done: make(chan struct{}, 1), Patience: HoldLimit}
		look.Arrive(l.now)
		n.r.Submit(look)
		if _, refused := repliedTo(look); refused != (i == n.limits.Pending) {
			t.Fatalf("look %d is refused: %t", i+1, refused)
		}
	}
	for _, kind := range []command.Kind{command.Acquire, command.Cancel} {
		if _, refused := repliedTo(l.submit(n, command.Command{Kind: kind, Lock: "a", Client: "me", Attempt: 2})); refused {
			t.Errorf("the command of kind %d is refused", kind)
		}
	}
}
