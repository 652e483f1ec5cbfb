package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
)

// loseProcess ends a node's streams with a peer, and refuses its next dial.
func loseProcess(n, peer *testNode) {
	n.r.OutboundDown(peer.id, Cargo{Raft: true, Calls: true})
	n.r.InboundDown(peer.id, 1)
	n.r.DialRefused(peer.id, 0)
}

// kill ends a node's process, and all others notice.
func (l *harness) kill(dead *testNode) {
	dead.cut, dead.stopped = true, true
	for _, n := range l.nodes {
		if n != dead {
			loseProcess(n, dead)
		}
	}
}

func TestKilledLeaderIsReplacedInOneElection(t *testing.T) {
	for _, size := range []int{3, 5, 7} {
		l := newHarness(t, size)
		old, next := l.leader(), l.node(2)
		l.kill(old)
		if sleep := next.r.nextDuty(time.Hour); sleep >= testTick {
			t.Errorf("%d members: the first voter sleeps for %v", size, sleep)
		}
		if gap := l.node(3).r.nextDuty(time.Hour) - next.r.nextDuty(time.Hour); gap != testTick {
			t.Errorf("%d members: the second voter wakes %v after the first", size, gap)
		}
		l.pass(testTick)
		if !next.r.leader.serving() || next.r.term != old.r.term+1 {
			t.Errorf("%d members: node 2 is %v in term %d", size, next.r.role, next.r.term)
		}
	}
}

func TestVoterWithTheLongestLogAsksAgain(t *testing.T) {
	l := newHarness(t, 3)
	old, ahead, behind := l.leader(), l.node(2), l.node(3)
	behind.cutFrom = old.id
	l.acquire(old, "a", "me", time.Minute)
	old.cut = true
	loseProcess(ahead, old)
	l.pass(testTick) // the other voter still believes in the leader
	loseProcess(behind, old)
	l.pass(2 * testTick)
	if !ahead.r.leader.serving() || ahead.owner("a") != "me" {
		t.Errorf("node 2 is %v, and the holder is %q", ahead.r.role, ahead.owner("a"))
	}
}

func TestVotersWaitForACandidateWithASlowDisk(t *testing.T) {
	l := newHarness(t, 5)
	l.kill(l.leader())
	first := l.node(2)
	l.jump(testTick)
	l.turn(first, 1)
	first.diskHung = true
	l.settle()
	l.pass(4 * testTick)
	first.diskHung = false
	l.settle()
	if !first.r.leader.serving() {
		t.Errorf("the first candidate is %v", first.r.role)
	}
}

func TestVoterWhoseDiskHangsSkipsItsTurn(t *testing.T) {
	l := newHarness(t, 5)
	old, hung := l.leader(), l.node(2)
	hung.diskHung = true
	l.acquire(old, "a", "me", time.Minute)
	l.pass(3 * testElection)
	l.kill(old)
	l.pass(2 * testTick)
	if !l.node(3).r.leader.serving() {
		t.Errorf("node 2 is %v, and node 3 is %v", hung.r.role, l.node(3).r.role)
	}
}

func TestOneRefusedLinkDeposesNobody(t *testing.T) {
	l := newHarness(t, 3)
	leader, n := l.leader(), l.node(2)
	term := leader.r.term
	n.cutFrom = leader.id
	loseProcess(n, leader)
	l.pass(testTick)
	if n.r.role != raft.StatePreCandidate {
		t.Errorf("node 2 is %v", n.r.role)
	}
	l.pass(2 * testTick)
	n.cutFrom = 0
	l.pass(2 * testTick)
	for range 3 * testElectionTicks {
		if l.pass(testTick); n.r.lead != leader.id || n.r.term != term {
			t.Fatalf("node 2 follows %d in term %d", n.r.lead, n.r.term)
		}
	}
}

func TestLeaderIsKeptWithoutBothSignsOfItsDeath(t *testing.T) {
	l := newHarness(t, 3)
	leader, n := l.leader(), l.node(2)
	loseProcess(n, l.node(3))
	n.r.OutboundDown(leader.id, Cargo{Raft: true, Calls: true})
	n.r.DialRefused(leader.id, 0) // the leader's own stream is still up
	n.r.InboundDown(leader.id, 1)
	leader.cut = true
	l.pass(testElection / 2)
	if n.r.lead != leader.id {
		t.Error("node 2 has forgotten its leader")
	}
}

// A firewall can refuse connections to a leader that still runs.
func TestLeaderTakenForDeadAnswersNoReadAndNoLockEndsEarly(t *testing.T) {
	l := newHarness(t, 3)
	old := l.leader()
	l.acquire(old, "a", "me", time.Second)
	l.pass(time.Second / 2)
	l.kill(old)
	old.stopped = false
	l.pass(testTick)
	l.acquire(l.node(2), "b", "you", time.Minute)
	read := &Call{Read: ReadProbe, Done: make(chan struct{}, 1), Patience: HoldLimit}
	read.Arrive(l.now)
	old.r.Submit(read)
	l.settle()
	if !old.r.leader.serving() || len(read.Done) > 0 {
		t.Errorf("the old leader is %v, and has answered %d reads", old.r.role, len(read.Done))
	}
	if left := l.freedAfter("a", time.Second); left < time.Second/2-testTick {
		t.Errorf("the lock ended %v after the failover", left)
	}
}
