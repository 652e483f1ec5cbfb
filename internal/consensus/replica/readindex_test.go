package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/pb"
)

// An Acquire of a lock that another holds is refused by a confirmed read and
// leaves no trace in the log, on the leader and from a follower.
func TestRefusedAcquireNeedsNoEntry(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	kept := l.acquire(n, "a", "me", time.Minute).Result.Lock
	last, _ := n.log.LastIndex()
	for _, at := range l.nodes {
		rep := l.do(at, command.Command{Kind: command.Acquire, Lock: "a", Client: "you", Request: "r", Attempt: 1})
		if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_LOCK_HELD || rep.Result.Lock.Owner != "me" ||
			rep.Result.Lock.Version != kept.Version || !rep.Timed || rep.Remaining <= 0 {
			t.Errorf("at %d: %+v", at.id, rep)
		}
	}
	if now, _ := n.log.LastIndex(); now != last {
		t.Errorf("the log has grown by %d", now-last)
	}
	if n.r.intake.load != ([lanes]load{}) {
		t.Errorf("the load is %+v when all is done", n.r.intake.load)
	}
	// A repeat must be remembered, hence be an entry.
	if rep := l.do(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "you", Request: "r", Attempt: 2}); rep.Result.Code != pb.ErrorCode_LOCK_HELD {
		t.Errorf("a repeat: %+v", rep)
	}
	if now, _ := n.log.LastIndex(); now != last+1 {
		t.Errorf("a repeat made %d entries", now-last)
	}
	// The holder's own call, and one whose lock has run out, go the usual way.
	if rep := l.do(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1}); rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("the holder's own: %+v", rep)
	}
	l.acquire(n, "b", "me", time.Second)
	l.pass(time.Second + testTick)
	if rep := l.do(n, command.Command{Kind: command.Acquire, Lock: "b", Client: "you", Attempt: 1}); rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("after the end: %+v", rep)
	}
}

// What is confirmed counts, not what was so when the call came: a lock that is
// given back meanwhile is granted.
func TestAcquireThatIsNotRefusedAfterAll(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	kept := l.acquire(n, "a", "me", time.Minute).Result.Lock
	c := l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "you", Attempt: 1})
	if len(n.r.reads.queue) != 1 {
		t.Fatal("it does not ask first")
	}
	l.submit(n, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: kept.Version})
	n.r.propose()
	n.r.drain() // the release is ahead of the round
	l.settle()
	if rep, ok := repliedTo(c); !ok || rep.Failure != nil {
		t.Fatalf("the call: %+v, %t", rep, ok)
	} else if rep.Result.Code == pb.ErrorCode_OK && n.owner("a") != "you" || rep.Result.Code != pb.ErrorCode_OK && n.owner("a") != "" {
		t.Errorf("answered %v, the lock is %q's", rep.Result.Code, n.owner("a"))
	}
}

// A leader that was deposed without knowing it refuses nobody: the lock may be
// free by now.
func TestDeposedLeaderDoesNotRefuse(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	kept := l.acquire(n, "a", "me", time.Minute).Result.Lock
	n.cut = true
	c := l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "you", Attempt: 1})
	l.settle()
	if rep, ok := repliedTo(c); ok {
		t.Fatalf("answered without a majority: %+v", rep)
	}
	next, _ := otherLeader(l, n, 10*testElection)
	if rep := l.do(next, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: kept.Version}); rep.Result.Code != pb.ErrorCode_OK {
		t.Fatalf("release: %+v", rep)
	}
	n.cut = false
	l.pass(3 * testElection)
	if rep, ok := repliedTo(c); !ok || rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("after the mending: %+v, %t", rep, ok)
	}
}

// repeatPlain makes a plain Acquire at node 2, whose stream for calls then breaks. It calls
// between before the repeat, and returns the repeat.
func repeatPlain(l *harness, try command.Command, between func()) *Call {
	l.t.Helper()
	leader, follower := l.leader(), l.node(2)
	c := l.submit(follower, try)
	l.settle()
	follower.r.OutboundDown(leader.id, Cargo{Calls: true})
	if rep, _ := repliedTo(c); rep.Failure != failure.LeaderLost {
		l.t.Fatalf("the first attempt gets %+v", rep)
	}
	follower.r.OutboundUp(leader.id, Cargo{Calls: true})
	follower.session = 2
	leader.r.InboundUp(follower.id, follower.session, Cargo{Calls: true})
	between()
	try.Attempt++
	c = l.submit(follower, try)
	l.settle()
	return c
}

// A plain Acquire waits for a round of reads whose heartbeats are lost. Its repeat finds the
// lock free. The first attempt must not take the lock again after its caller has released it.
func TestPlainAcquireIsNotOvertakenByItsRepeat(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	kept := l.acquire(n, "a", "me", time.Hour).Result.Lock
	l.node(2).refuses, l.node(3).refuses = raftpb.MsgHeartbeat, raftpb.MsgHeartbeat
	repeat := repeatPlain(l, acquireOf("a", "you"), func() {
		l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: kept.Version})
	})
	l.node(2).refuses, l.node(3).refuses = 0, 0
	for range testElectionTicks {
		if rep, ok := repliedTo(repeat); ok {
			l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "you", Version: rep.Result.Lock.Version})
		}
		l.pass(testTick)
	}
	if repeat.Reply.Result.Code != pb.ErrorCode_OK || n.owner("a") != "" {
		t.Errorf("the repeat got %v; after its release, %q holds the lock", repeat.Reply.Result.Code, n.owner("a"))
	}
}

// A plain Acquire waits for slow disks, behind the holder's release. No read may refuse its repeat.
func TestPlainRepeatIsNotRefusedWhileItsFirstAttemptIsProposed(t *testing.T) {
	l := newHarness(t, 3)
	n, slow := l.leader(), l.node(2)
	l.node(3).cut, slow.diskHung = true, true
	held := l.submit(n, acquireOf("a", "me"))
	l.settle()
	repeat := repeatPlain(l, acquireOf("a", "you"), func() {
		l.flush(slow)
		l.turn(n, 0)
		l.submit(n, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: waitFor(held).Result.Lock.Version})
		l.settle()
	})
	slow.diskHung = false
	l.pass(testTick)
	if rep, _ := repliedTo(repeat); rep.Result.Code != pb.ErrorCode_OK || n.owner("a") != "you" {
		t.Errorf("the repeat gets %v, and %q holds the lock", rep.Result.Code, n.owner("a"))
	}
}

// The round of a plain Acquire is open when the other voter is removed. raft answers a single
// voter's next round at once. The repeat in that round must still come second.
func TestPlainAcquireIsNotOvertakenWhenOneVoterIsLeft(t *testing.T) {
	l := newHarness(t, 2)
	n, try := l.leader(), acquireOf("a", "you")
	kept := l.acquire(n, "a", "me", time.Hour).Result.Lock
	l.node(2).refuses, l.node(2).mayEnd = raftpb.MsgHeartbeat, true
	l.submit(n, try)
	l.settle()
	l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: kept.Version})
	l.ask(n, membership.Change{Kind: membership.Remove, Name: "n2", Since: snapshot.FirstIndex})
	l.settle()
	try.Attempt++
	grant := l.do(n, try).Result.Lock
	l.do(n, command.Command{Kind: command.Release, Lock: "a", Client: "you", Version: grant.Version})
	l.pass(2 * testElection)
	if grant.Owner != "you" || n.owner("a") != "" {
		t.Errorf("the repeat found %q as the holder; after its release, %q holds the lock", grant.Owner, n.owner("a"))
	}
}
