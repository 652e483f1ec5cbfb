package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// beginPromotion returns a cluster of n1, the leader, and n2. The promotion of n3 is on
// all three disks, and n1 has applied it. The disks hang before they get the commit index.
func beginPromotion(t *testing.T) *harness {
	l := newHarness(t, 3)
	n1 := l.nodes[0]
	l.elect(n1)
	l.pass(testElection)
	l.acquire(n1, "a", "me", time.Hour)
	n1.r.proposeChange(&membership.Change{Kind: membership.Demote, Name: "n3", Since: snapshot.FirstIndex, Node: 3}, nil)
	for _, votes := range []bool{false, true} { // the leader promotes it again by itself
		for turns := 0; n1.r.roster.Find("n3").Voter != votes; turns++ {
			if turns == 100 {
				t.Fatalf("the members stay %+v", n1.r.roster)
			}
			for _, n := range l.nodes {
				n.diskHung = votes && n.hasPromotion(n1)
				l.turn(n, 0)
			}
		}
	}
	for _, n := range l.nodes {
		n.diskHung = true
	}
	l.settle()
	return l
}

// hasPromotion reports whether the change that a leader has proposed is on this node's disk.
func (n *testNode) hasPromotion(leader *testNode) bool {
	last, _ := n.log.LastIndex() // always nil
	f := leader.r.changes.flight
	return leader.r.roster.Find("n3").Voter || f != nil && f.index != 0 && last >= f.index
}

// mendDisks lets the disks of some nodes work again.
func (l *harness) mendDisks(nodes ...*testNode) {
	for _, n := range nodes {
		n.diskHung = false
	}
	l.settle()
}

// loseDiskAndPower ends one node for good, and cuts the power of the others.
func (l *harness) loseDiskAndPower(lost *testNode) {
	lost.cut = true
	for _, n := range l.nodes {
		n.stopped = true
	}
	for _, n := range l.nodes {
		if n != lost {
			n.stopped = false
			l.cutPower(n)
		}
	}
}

// An operator who has read that a third member votes may rely on two of three.
func TestReadsWaitUntilAPromotionSurvivesAPowerCut(t *testing.T) {
	l := beginPromotion(t)
	n1, n2, n3 := l.nodes[0], l.nodes[1], l.nodes[2]
	read := &Call{Read: ReadIndex, Done: make(chan struct{}, 1), Patience: HoldLimit}
	read.Arrive(l.now)
	n1.r.Submit(read)
	l.settle()
	if _, ok := repliedTo(read); ok {
		t.Fatal("the read is answered, and no disk knows that the promotion is committed")
	}
	l.mendDisks(n1, n2)
	if rep, ok := repliedTo(read); !ok || rep.Failure != nil {
		t.Fatalf("the read: %+v, answered: %t", rep.Failure, ok)
	}
	n3.appends = nil // lost
	l.loseDiskAndPower(n2)
	if owner := l.leader().owner("a"); owner != "me" {
		t.Errorf("the lock is held by %q", owner)
	}
}

// Of the two that are left, only one knows that the third member votes. The other one has
// the longer log, so it must lead, and must be told.
func TestLongerLogLearnsOfAPromotion(t *testing.T) {
	for name, c := range map[string]struct {
		unaware   int
		heartbeat bool // of the leader, after the power cut; its commit index is too old
	}{
		"an old voter":  {1, false},
		"the new voter": {2, false},
		"the new voter, which still believes in the leader": {2, true},
	} {
		t.Run(name, func(t *testing.T) {
			l := beginPromotion(t)
			leader, unaware, aware := l.nodes[0], l.nodes[c.unaware], l.nodes[3-c.unaware]
			l.mendDisks(leader, aware)
			aware.cut = true
			l.submit(leader, acquireOf("b", "me"))
			l.settle()
			aware.cut = false
			l.loseDiskAndPower(leader)
			if c.heartbeat {
				unaware.inbox = append(unaware.inbox, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &leader.id, To: &unaware.id, Term: new(leader.r.term)})
			}
			if unaware.r.roster.Find("n3").Voter || !aware.r.roster.Find("n3").Voter {
				t.Fatal("the power cut has not left one member that knows of the promotion, and one that does not")
			}
			if owner := l.leader().owner("a"); owner != "me" {
				t.Errorf("the lock is held by %q", owner)
			}
		})
	}
}

// The same, but the one that knows is the old leader, which has lost a write. The new voter still
// believes in it, and hears it ask for pre-votes. raft may ask once in every election timeout, for ever.
func TestNewVoterTakesNoPreVoteForASignOfItsLeader(t *testing.T) {
	l := newHarness(t, 3)
	old, other, unaware := l.leader(), l.node(2), l.node(3)
	l.pass(testElection)
	old.r.proposeChange(&membership.Change{Kind: membership.Demote, Name: "n3", Since: snapshot.FirstIndex, Node: 3}, nil)
	for range 20 { // the leader promotes it again by itself
		l.turn(old, 0)
		unaware.diskHung = unaware.diskHung || !old.r.roster.Find("n3").Voter && old.r.changes.flight != nil
		l.turn(other, 0)
		l.turn(unaware, 0)
	}
	other.cut, old.diskHung = true, true
	l.submit(old, acquireOf("a", "me"))
	l.settle()
	unaware.refuses = raftpb.MsgApp
	l.cutPower(unaware)
	l.pass(testElection / 2)
	unaware.refuses = 0
	l.loseWrites(old)
	unaware.r.InboundUp(old.id, 2, Cargo{Raft: true}, old.newest())
	if unaware.r.lead != old.id || unaware.r.roster.Find("n3").Voter || !old.r.roster.Find("n3").Voter {
		t.Fatal("the new voter does not believe in the old leader, or both know the same")
	}
	for range 10 {
		if old.r.lead == 0 {
			l.campaign(old)
		}
		l.pass(testElection)
	}
	if !unaware.r.roster.Find("n3").Voter {
		t.Fatal("the new voter has not learned of its promotion")
	}
	l.acquire(l.leader(), "b", "me", time.Hour)
}
