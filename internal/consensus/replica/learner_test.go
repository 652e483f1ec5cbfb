package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// harnessWithLearner is a harness of so many voters, and of one more member that does not
// vote yet, of whom the rosters of the others do not tell.
func harnessWithLearner(t *testing.T, voters uint64) *harness {
	l := &harness{t: t, now: time.Unix(1_000_000, 0)}
	var ids []uint64
	for id := range voters {
		ids = append(ids, id+1)
	}
	for id := uint64(1); id <= voters+1; id++ {
		log := raft.NewMemoryStorage()
		err := log.ApplySnapshot(&raftpb.Snapshot{Metadata: &raftpb.SnapshotMetadata{
			ConfState: &raftpb.ConfState{Voters: ids, Learners: []uint64{voters + 1}},
			Index:     new(uint64(snapshot.FirstIndex)), Term: new(uint64(1)),
		}})
		if err == nil {
			err = log.SetHardState(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(snapshot.FirstIndex))})
		}
		if err != nil {
			t.Fatal(err)
		}
		l.nodes = append(l.nodes, &testNode{id: id, log: log})
	}
	for i := range l.nodes {
		l.boot(l.nodes[len(l.nodes)-1-i])
	}
	return l
}

// listLearner puts the learner into the rosters of three voters.
func (l *harness) listLearner() {
	for _, at := range l.nodes[:3] {
		told := *at.r.roster
		told.Members = append(append([]membership.Member(nil), told.Members...), membership.Member{Name: "n4", Since: snapshot.FirstIndex, Node: 4, Incarnation: 4})
		at.r.roster = &told
	}
}

// A member that has no vote is not given the leadership, and no vote before what
// it lacks of the log is on its way.
func TestLearnerIsNoSuccessorAndIsPromotedWhenItHasTheLog(t *testing.T) {
	l := harnessWithLearner(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", time.Hour)
	n.r.Begin(l.now)
	if n.r.successor() == 0 || !n.r.links.reaches(4, n.r.ticks) {
		t.Fatal("the members do not reach each other")
	}
	n.r.links.raft[2], n.r.links.raft[3] = link{in: 1}, link{in: 1}
	if to := n.r.successor(); to != 0 {
		t.Errorf("%d is to lead, which has no vote", to)
	}
	n.r.links.raft[2], n.r.links.raft[3] = link{true, 1}, link{true, 1}

	l.nodes[3].cut = true
	for range promoteBehind + 10 {
		l.acquire(n, "a", "me", time.Hour)
	}
	l.listLearner()
	tend := func() {
		n.r.Begin(l.now)
		n.r.links.heard[4] = n.r.ticks
		n.r.changes.dirty = true
		n.r.processChanges()
	}
	if tend(); n.r.changes.flight != nil {
		t.Error("a member that is far behind is let vote")
	}
	l.nodes[3].cut = false
	l.pass(testElection)
	if tend(); n.r.changes.flight == nil && !n.r.roster.Find("n4").Voter {
		t.Error("a member that has the log is not let vote")
	}
}

// The leader loses its majority, and stays connected to a learner. That one never campaigns, and
// must find out all the same: its health and its answers depend on it.
func TestLearnerKnowsThatThereIsNoLeader(t *testing.T) {
	l := harnessWithLearner(t, 3)
	old, learner := l.node(1), l.node(4)
	l.elect(old)
	if l.pass(3 * testElection); learner.r.lead != old.id {
		t.Fatal("the learner does not know its leader")
	}
	l.node(2).cut, l.node(3).cut = true, true
	l.pass(5 * testElection)
	if lead := learner.r.Status().Lead; lead != 0 {
		t.Errorf("the learner says that node %d leads", lead)
	}
	c := l.submit(learner, acquireOf("a", "me"))
	l.pass(HoldLimit + testElection)
	if rep, _ := repliedTo(c); rep.Failure != failure.NoLeader {
		t.Errorf("the answer is %+v", rep.Failure)
	}
	l.node(2).cut = false
	l.leader()
	l.pass(testElection)
	l.listLearner()
	l.acquire(learner, "a", "me", time.Hour)
}

// Only in a busy cluster may a learner lack many entries, and only recent ones.
func TestLearnerOfABusyClusterMayLackRecentEntries(t *testing.T) {
	const commit, timeout = 3000, 10
	for name, tc := range map[string]struct {
		older, match uint64
		tick         int
		want         bool
	}{
		"keeps up":       {1000, 2000, 3 * timeout, true},
		"too late":       {1000, 2000, 3*timeout + 1, false},
		"lacks the mark": {1000, 1999, 3 * timeout, false},
		"one burst":      {2000, 2000, 3 * timeout, false},
	} {
		ch := changes{newer: tc.older}
		ch.noteCommit(2000, 2*timeout, timeout)
		if got := ch.isClose(tc.match, commit, tc.tick, timeout); got != tc.want {
			t.Errorf("%s: close is %v", name, got)
		}
	}
}
