package replica

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/pb"
)

// What callers are told about the end of a grant. Whoever has a lock works until then, so
// the cluster must not give it to another before.

// onItsWay takes a lock at a leader, and stops when the others have the entry and the leader
// has not heard so. With first, the call has waited for the leader, and is in its first entry.
func (l *harness) onItsWay(first bool, ttl time.Duration) (leader *testNode, c *Call) {
	l.t.Helper()
	leader = l.nodes[0]
	acquire := command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: command.Span(ttl)}
	if !first {
		l.elect(leader)
		c = l.submit(leader, acquire)
		l.turn(leader, 0)
	} else {
		l.elect(l.nodes[1])
		l.partition(true)
		l.pass(5 * testElection)
		c = l.submit(leader, acquire)
		l.partition(false)
		if err := leader.r.raw.Campaign(); err != nil {
			l.t.Fatal(err)
		}
		for i := 0; i < 100 && len(leader.r.proposals.flight) == 0; i++ {
			l.turn(l.nodes[1], 0)
			l.turn(l.nodes[2], 0)
			l.turn(leader, 0)
		}
	}
	if flight := leader.r.proposals.flight; len(flight) != 1 || len(flight[0].calls) != 1 || flight[0].entry.First != first {
		l.t.Fatalf("in flight: %+v", flight)
	}
	l.turn(l.nodes[1], 0)
	l.turn(l.nodes[2], 0)
	return leader, c
}

// partition cuts every member off from every other, or ends that.
func (l *harness) partition(cut bool) {
	for _, n := range l.nodes {
		n.cut = cut
	}
}

// end is the end of the grant in an answer, as localClient tells it.
func (rep *Reply) end() time.Time { return rep.At.Add(time.Duration(rep.Remaining)) }

// The next leader counts from when it has the entry, which may be long before the commit is
// known to the one who stamped it.
func TestEndCountsFromTheStampWhenAcknowledgementsAreLate(t *testing.T) {
	const late = 15 * testTick // too short to be a jump, long enough for an election
	for _, test := range []struct {
		first bool
		ttl   time.Duration
	}{{false, time.Second}, {true, time.Second}, {false, late - 2*testTick}} { // the last is over when it is answered
		first, ttl := test.first, test.ttl
		l := newHarness(t, 3)
		leader, c := l.onItsWay(first, ttl)
		stamped, acks := l.now, leader.inbox
		leader.inbox, leader.cut = nil, true
		l.pass(late)
		leader.inbox = acks
		l.turn(leader, 0)
		rep := waitFor(c)
		if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || !rep.Timed {
			t.Fatalf("first entry %v: %+v", first, rep)
		}
		if over := rep.end().Sub(stamped) - ttl; over != 0 {
			t.Errorf("first entry %v: the end is %v after the TTL since the stamp", first, over)
		}
	}
}

// Another leader may have given the lock away while this one was stopped.
func TestStoppedLeaderDoesNotSayWhatIsLeft(t *testing.T) {
	for _, first := range []bool{false, true} {
		l := newHarness(t, 3)
		leader, c := l.onItsWay(first, time.Minute)
		l.jump(time.Hour)
		l.turn(leader, 0)
		rep := waitFor(c)
		if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
			t.Fatalf("first entry %v: %+v", first, rep)
		}
		if rep.Timed || rep.Remaining > 0 {
			t.Errorf("first entry %v: an hour later a grant of a minute has %v", first, time.Duration(rep.Remaining))
		}
	}
}

// A leader's machine is suspended, and its clock with it, while no other can be elected. It
// goes on where it was, and says what is left by that clock. Whoever leads next must not
// have counted the silence.
func TestSilenceOfASuspendedLeaderIsNotCharged(t *testing.T) {
	l := newHarness(t, 3)
	leader, follower, third := l.nodes[0], l.nodes[1], l.nodes[2]
	l.elect(leader)
	l.acquire(leader, "a", "me", 10*time.Second)
	l.pass(time.Second)
	third.cut, leader.stopped = true, true
	l.pass(time.Minute)
	leader.stopped, leader.slept = false, time.Minute
	l.pass(time.Second)
	now := l.clockOf(leader)
	read := &Call{Read: ReadLock, Cmd: command.Command{Lock: "a"}, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: now, since: now}
	leader.r.Submit(read)
	l.settle()
	rep := waitFor(read)
	left := time.Duration(rep.Result.Lock.End - rep.Now)
	requireBetween(t, "told", left, 8*time.Second-slack, 8*time.Second+slack)
	leader.cut, third.cut = true, false
	l.elect(follower)
	if lived := l.freedAfter("a", time.Minute); lived < left {
		t.Errorf("told that %v are left, and the lock was free after %v", left, lived)
	}
}

// The leader says what is left when it answers. The member that had asked it hears that later.
func TestEndOfAForwardedCallCountsFromWhenItWasSent(t *testing.T) {
	const ttl, late = time.Second, 15 * testTick
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	token := l.acquire(l.nodes[0], "b", "me", ttl).Result.Lock.Version
	for name, cmd := range map[string]command.Command{
		"acquire": {Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: command.Span(ttl)},
		"renew":   {Kind: command.Renew, Lock: "b", Client: "me", Version: token, TTL: command.Span(ttl)},
	} {
		asked := l.nodes[1]
		sent, c := l.now, l.submit(asked, cmd)
		for range 2 {
			l.turn(asked, 0)
			l.turn(l.nodes[2], 0)
			l.turn(l.nodes[0], 0)
		}
		answer := asked.calls
		if asked.calls = nil; len(answer) != 1 || answer[0].msg.Kind != frame.Result {
			t.Fatalf("%s: the leader has answered %+v", name, answer)
		}
		l.pass(late)
		asked.calls = answer
		l.turn(asked, 0)
		rep := waitFor(c)
		if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || !rep.Timed {
			t.Fatalf("%s: %+v", name, rep)
		}
		if got := rep.end().Sub(sent); got != ttl {
			t.Errorf("%s: the end is %v after the call was sent, want %v", name, got, ttl)
		}
	}
}
