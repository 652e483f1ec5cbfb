package replica

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/pb"
)

func shareFor(client string) command.Command {
	return command.Command{
		Kind: command.Acquire, Lock: "catalog", Client: client, Request: "r", Attempt: 1,
		TTL: command.Span(time.Hour), Share: command.Share{Weight: 1, Limit: 100},
	}
}

// Members are upgraded one after the other. Shares are asked for at each upgraded member,
// under each leader. They are refused until the last member is upgraded.
func TestSharesDuringAnUpgrade(t *testing.T) {
	const old = command.Shares - 1
	l := newHarnessOfBuild(t, 3, old)
	kept := l.acquire(l.leader(), "kept", "me", time.Hour).Result.Lock.Version
	upgrade := func(n *testNode) {
		n.build = command.Shares
		l.boot(n)
		l.pass(3 * testElection)
	}
	for i, waitsFor := range []string{"n2, n3", "n3"} {
		upgrade(l.nodes[i])
		for _, leader := range l.nodes {
			l.elect(leader)
			for _, n := range l.nodes[:i+1] {
				f := l.do(n, shareFor("early")).Failure
				if f == nil || f.Code != pb.ErrorCode_UNAVAILABLE || f.Details[failure.DetailUpgrade] != waitsFor || f.Outcome() != failure.OutcomeNotProposed {
					t.Fatalf("at member %d under leader %d: %+v", n.id, leader.id, f)
				}
			}
		}
	}
	upgrade(l.nodes[2])
	l.acquire(l.leader(), "alone", "me", time.Hour)
	for _, n := range l.nodes {
		if n.r.newestApplied != old {
			t.Errorf("member %d has applied format %d before the first share", n.id, n.r.newestApplied)
		}
	}
	for _, n := range l.nodes {
		if rep := l.do(n, shareFor(fmt.Sprint(n.id))); rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
			t.Fatalf("at member %d: %+v, %v", n.id, rep.Failure, rep.Result.Code)
		}
		if got := l.leader().lastFormat(t); got != command.Shares {
			t.Errorf("a share is written in format %d", got)
		}
	}
	l.acquire(l.leader(), "alone", "me", time.Hour)
	l.pass(testTick)
	for _, n := range l.nodes {
		if lockOn(n, "catalog").Holders != 3 || lockOn(n, "kept").Version != kept || n.lastFormat(t) != old {
			t.Errorf("member %d has %+v, and a last entry of format %d", n.id, lockOn(n, "catalog"), n.lastFormat(t))
		}
	}
}

// After the first share, a member that went back does not stop the next one. All others
// must get its weight and limit.
func TestSharesAfterAMemberWentBack(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	l.do(leader, shareFor("a"))
	leader.r.peerReads(l.nodes[leader.id%3].id, command.Shares-1)
	l.do(leader, shareFor("b"))
	l.pass(testTick)
	for _, n := range l.nodes {
		if got := lockOn(n, "catalog").Holders; got != 2 {
			t.Errorf("member %d has %d holders", n.id, got)
		}
	}
}

// A leader that is starting does not know yet whether its log has a share.
func TestShareWaitsForALeaderThatIsStarting(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	l.do(leader, shareFor("a"))
	delete(leader.r.formats.announced, l.nodes[leader.id%3].id)
	was := leader.r.leader
	leader.r.newestApplied, leader.r.leader = command.Shares-1, leadership{}
	c := l.submit(leader, shareFor("b"))
	if rep, answered := repliedTo(c); answered {
		t.Fatalf("it is answered: %+v", rep.Failure)
	}
	leader.r.newestApplied, leader.r.leader = command.Shares, was
	l.pass(2 * testTick)
	if got := lockOn(leader, "catalog").Holders; got != 2 {
		t.Errorf("%d holders", got)
	}
}

// A share waits to be forwarded while the leader changes. The next one is of an older build,
// and would grant the lock to one holder only.
func TestShareIsNotForwardedToAnOlderSuccessor(t *testing.T) {
	l := newHarness(t, 3)
	older, from := l.node(2), l.node(3)
	older.build = command.Shares - 1
	l.boot(older)
	l.elect(l.node(1))
	from.stopped = true
	c := l.submit(from, shareFor("a"))
	l.elect(older)
	from.stopped = false
	l.turn(from, 0)
	if len(older.calls) > 0 {
		t.Fatalf("the older leader is sent %+v", older.calls[0].msg.Cmd)
	}
	if rep, _ := repliedTo(c); rep.Failure == nil || rep.Failure.Details[failure.DetailUpgrade] != "n2" {
		t.Errorf("the share: %+v", rep.Failure)
	}
}
