package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// A disk hangs when it has finished nothing for as long as it is given, however
// much it is given meanwhile; one that is slow but moves does not.
func TestDiskWatch(t *testing.T) {
	w := diskWatch{electionTicks: 10}
	at := func(tick int, given, done uint64) bool {
		w.look(tick, given, done)
		return w.hangs
	}
	if at(1, 0, 0) || at(100, 0, 0) {
		t.Error("an idle disk hangs")
	}
	for tick := 101; tick < 200; tick++ { // each write takes 10 ticks, and the next waits already
		if done := uint64(tick-101) / 10; at(tick, done+1, done) {
			t.Fatalf("a slow disk hangs at tick %d", tick)
		}
	}
	w = diskWatch{electionTicks: 10}
	at(1, 1, 0)
	if at(20, 50, 0) {
		t.Error("it hangs too early")
	}
	if !at(21, 60, 0) {
		t.Error("it does not hang")
	}
	if at(22, 60, 1) {
		t.Error("it hangs though it moves")
	}
}

// hangLeader takes a leader with a lock, and lets its disk hang with a call
// under way.
func hangLeader(l *harness) (*testNode, *Call) {
	l.t.Helper()
	n := l.leader()
	l.acquire(n, "kept", "me", time.Hour)
	n.diskHung = true
	under := l.submit(n, command.Command{Kind: command.Acquire, Lock: "lost", Client: "me", Attempt: 1, TTL: command.Span(time.Hour)})
	l.settle()
	return n, under
}

// otherLeader lets time pass until another than n leads, and returns how long
// that took.
func otherLeader(l *harness, n *testNode, limit time.Duration) (*testNode, time.Duration) {
	l.t.Helper()
	begun := l.now
	for l.now.Sub(begun) < limit {
		l.pass(testTick)
		for _, other := range l.nodes {
			if other != n && other.r.leader.stage == leaderServing && !other.cut {
				return other, l.now.Sub(begun)
			}
		}
	}
	l.t.Fatalf("no other leader within %v", limit)
	return nil, 0
}

// mend lets a disk answer, and holds the members' tables against each other.
func mendDisk(l *harness, n *testNode) {
	l.t.Helper()
	n.diskHung = false
	l.pass(3 * testElection)
	for _, other := range l.nodes {
		if other.r.applied != n.r.applied || other.r.table.Hash() != n.r.table.Hash() {
			l.t.Errorf("member %d is at %d with %x, member %d at %d with %x",
				n.id, n.r.applied, n.r.table.Hash(), other.id, other.r.applied, other.r.table.Hash())
		}
	}
}

// A leader whose disk hangs hands over, at once when it is found out; it does
// not campaign again, and what was proposed under it stands.
func TestLeaderWithAHangingDisk(t *testing.T) {
	l := newHarness(t, 3)
	n, _ := hangLeader(l)
	next, took := otherLeader(l, n, 10*testElection)
	if took < 2*testElection || took > 2*testElection+5*testTick {
		t.Errorf("the leadership moved after %v", took)
	}
	if next.owner("kept") != "me" || next.owner("lost") != "me" {
		t.Error("what the followers had written is not in the new leader's table")
	}
	l.acquire(next, "new", "you", time.Hour)
	term := next.r.term
	l.pass(60 * time.Second)
	if l.leader() != next || next.r.term != term {
		t.Errorf("the leadership moved again: from term %d to %d", term, next.r.term)
	}
	mendDisk(l, n)
}

// electSlowly returns a leader whose write hung for long during its election.
func electSlowly(l *harness) *testNode {
	l.t.Helper()
	old, n, term := l.leader(), l.node(2), l.node(2).r.term
	old.stopped, l.node(3).stopped, n.diskHung = true, true, true
	n.inbox = append(n.inbox, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &old.id, To: &n.id, Term: &term})
	l.pass(3 * stallTimeouts * testElection)
	l.node(3).stopped = false
	l.mendDisks(n)
	old.stopped = false
	l.settle()
	if leader := l.leader(); leader != n {
		l.t.Fatalf("node %d leads", leader.id)
	}
	return n
}

// Holders cannot renew while the leader waits for its disk.
func TestLongElectionDoesNotExcuseTheOnlyHangingDisk(t *testing.T) {
	l := newHarness(t, 3)
	n := electSlowly(l)
	hangLeader(l)
	otherLeader(l, n, 2*testElection+5*testTick)
}

// The other disks are no faster. Still, one long write must not hide a later hang for as long.
func TestLongElectionExcusesAHangingDiskOnlyForAWhile(t *testing.T) {
	l := newHarness(t, 3)
	n := electSlowly(l)
	l.node(1).diskHung, l.node(3).diskHung, n.diskHung = true, true, true
	l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1})
	if l.pass((stallTimeouts - 1) * testElection); n.r.disk.offered {
		t.Error("it gives up too early")
	}
	if l.pass(2 * testElection); !n.r.disk.offered {
		t.Error("it does not give up")
	}
}

// When its successor does not take the leadership, the leader falls silent, and
// the others elect one.
func TestLeaderWithAHangingDiskWhoseOfferIsLost(t *testing.T) {
	l := newHarness(t, 3)
	n, _ := hangLeader(l)
	for _, other := range l.nodes {
		other.refuses = raftpb.MsgTimeoutNow
	}
	next, took := otherLeader(l, n, 10*testElection)
	if took < 3*testElection || took > 6*testElection {
		t.Errorf("another leads after %v", took)
	}
	l.acquire(next, "new", "you", time.Hour)
	l.pass(10 * testElection)
	mendDisk(l, n)
}

// Without a majority of disks that answer nothing can be done. It comes back
// with the disk.
func TestHangingDiskThatIsNeeded(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	for _, other := range l.nodes {
		if other != n {
			other.cut = true
			break
		}
	}
	hangLeader(l)
	l.pass(time.Minute)
	n.diskHung = false
	begun := l.now
	l.leader()
	if took := l.now.Sub(begun); took > 4*testElection {
		t.Errorf("a leader after %v", took)
	}
	for _, other := range l.nodes {
		other.cut = false
	}
	l.pass(3 * testElection)
	if l.leader().owner("kept") != "me" {
		t.Error("the lock is lost")
	}
	mendDisk(l, n)
}

// A follower whose disk hangs harms nobody, and does not campaign when its
// leader dies; nor does it keep its vote back once its disk answers.
func TestFollowerWithAHangingDisk(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	hung := l.nodes[leader.id%3]
	hung.diskHung = true
	l.acquire(leader, "a", "me", time.Hour)
	term := leader.r.term
	l.pass(10 * testElection)
	if leader.r.leader.stage != leaderServing || leader.r.term != term {
		t.Fatal("the leader was disturbed")
	}
	l.acquire(leader, "b", "me", time.Hour)
	leader.cut = true
	l.pass(10 * testElection)
	if hung.r.role != raft.StateFollower || hung.r.lead != 0 {
		t.Errorf("the member without a disk is %v, with leader %d", hung.r.role, hung.r.lead)
	}
	hung.diskHung = false
	next, took := otherLeader(l, leader, 4*testElection)
	if next.owner("a") != "me" || next.owner("b") != "me" {
		t.Errorf("after %v the locks are %q and %q", took, next.owner("a"), next.owner("b"))
	}
	leader.cut = false
	l.pass(3 * testElection)
	mendDisk(l, hung)
}

// The answers to many messages wait for the disk. They must not pile up for as long as it hangs.
func TestHangingDiskDoesNotFillTheMemory(t *testing.T) {
	for name, provoke := range map[string]func(l *harness, leader, hung *testNode){
		"appends": func(*harness, *testNode, *testNode) {},
		"votes":   func(_ *harness, leader, _ *testNode) { leader.cut = true },
		"heartbeats of an older term": func(l *harness, leader, hung *testNode) {
			hung.inbox = append(hung.inbox, &raftpb.Message{
				Type: raftpb.MsgVoteResp.Enum(), From: new(leader.id), To: new(hung.id), Term: new(leader.r.term + 1),
			})
			l.settle()
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			leader := l.leader()
			hung := l.nodes[leader.id%3]
			hung.diskHung = true
			l.acquire(leader, "a", "me", time.Hour)
			provoke(l, leader, hung)
			l.pass(1000 * testElection)

			waiting := len(hung.appends)
			header := &snapshot.Header{Index: 1000, Term: hung.r.term, Conf: snapshot.ConfOf(hung.r.conf)}
			hung.r.OfferSnapshot(&raftpb.Message{
				Type: raftpb.MsgSnap.Enum(), From: new(leader.id), To: new(hung.id), Term: new(hung.r.term),
				Snapshot: &raftpb.Snapshot{Metadata: header.Meta()},
			}, &fsm.Loaded{Header: header, Table: NewTable()})
			if l.pass(100 * testElection); len(hung.appends) > waiting {
				t.Fatalf("the writes that wait have grown from %d to %d", waiting, len(hung.appends))
			}

			hung.diskHung = false
			l.pass(3 * testElection)
			l.acquire(l.leader(), "b", "me", time.Hour)
			leader.cut = false
			mendDisk(l, hung)
		})
	}
}

// A member whose disk hangs says so, instead of letting reads wait for what it
// cannot apply; commands it passes on.
func TestCallsAtAHangingDisk(t *testing.T) {
	l := newHarness(t, 3)
	n, under := hangLeader(l)
	waits := l.submit(n, command.Command{Kind: command.Acquire, Lock: "lost", Client: "you", Request: "r", Attempt: 1, Wait: true, TTL: 1e9, Timeout: 60e9})
	next, _ := otherLeader(l, n, 10*testElection)
	l.pass(2 * testTick)
	if rep, ok := repliedTo(under); !ok || rep.Failure != failure.LeaderLost {
		t.Errorf("the call under way: %+v", rep.Failure)
	}
	if waits.stage != stageAway || next.r.table.WaiterCount() != 1 {
		t.Error("the call that was not proposed does not wait at the new leader")
	}
	read := &Call{Read: ReadLock, Cmd: command.Command{Lock: "kept"}, lane: laneUrgent, Done: make(chan struct{}, 1), Patience: HoldLimit, since: l.now}
	n.r.Submit(read)
	l.settle()
	if rep, ok := repliedTo(read); !ok || rep.Failure != failure.DiskHangs || client.ErrorFromCode(rep.Failure.Code) != client.ErrUnavailable {
		t.Errorf("a read: %+v", rep.Failure)
	}
	rep := l.do(n, command.Command{Kind: command.Acquire, Lock: "new", Client: "me", Attempt: 1, TTL: command.Span(time.Hour)})
	if rep.Failure != nil || next.owner("new") != "me" || !rep.Timed {
		t.Errorf("an acquire: %+v", rep)
	}
	mendDisk(l, n)
	l.do(next, command.Command{Kind: command.Release, Lock: "lost", Client: "me", Version: lockOn(next, "lost").Version})
	if rep, ok := repliedTo(waits); !ok || rep.Result.Lock.Owner != "you" {
		t.Errorf("the call that waits: %+v, %v", rep, ok)
	}
}

// The old leader cannot apply its change of the members. The caller must hear that soon, so
// that it can ask the next leader.
func TestChangeAtALeaderWhoseDiskHangs(t *testing.T) {
	l := newHarness(t, 3)
	n, add := l.leader(), membership.Change{Kind: membership.Add, Name: "n4", Address: "somewhere"}
	n.diskHung = true
	under := l.ask(n, add)
	l.settle()
	otherLeader(l, n, 10*testElection)
	l.pass(2 * testTick)
	if rep, ok := repliedTo(under); !ok || rep.Failure != failure.LeaderLost {
		t.Fatalf("the change under way: %+v, %t", rep.Failure, ok)
	}
	l.change(n, add)
	mendDisk(l, n)
	if _, again := repliedTo(under); again {
		t.Error("the change is answered twice")
	}
}

func lockOn(n *testNode, lock string) command.Lock {
	v, _ := n.r.table.Info(lock)
	return v
}

// repliedTo takes the reply of a call, if it has one.
func repliedTo(c *Call) (Reply, bool) {
	select {
	case <-c.Done:
		return c.Reply, true
	default:
		return Reply{}, false
	}
}
