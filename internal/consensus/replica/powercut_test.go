package replica

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/cluster/bootstrap"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// ask has a node change the members.
func (l *harness) ask(n *testNode, c membership.Change) *Call {
	call := &Call{Change: &membership.Request{Change: c}, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now}
	call.lane = laneOf(call)
	n.r.Begin(l.now)
	n.r.Submit(call)
	return call
}

// change has a node change the members, which must come about without time passing.
func (l *harness) change(n *testNode, c membership.Change) {
	l.t.Helper()
	call := l.ask(n, c)
	l.settle()
	select {
	case <-call.Done:
		if call.Reply.Failure != nil {
			l.t.Fatalf("change %+v: %+v", c, call.Reply.Failure)
		}
	default:
		l.t.Fatalf("no answer to %+v", c)
	}
}

// cutPower ends a node in the middle of a write: its disk has all entries, and not
// the commit index that came with them. Then it starts as Open starts a member.
func (l *harness) cutPower(n *testNode) {
	l.t.Helper()
	hard, _, err := n.log.InitialState()
	if err != nil {
		l.t.Fatal(err)
	}
	for _, m := range n.appends {
		if err := n.log.Append(m.GetEntries()); err != nil {
			l.t.Fatal(err)
		}
	}
	last, _ := n.log.LastIndex() // always nil
	entries, err := n.log.Entries(snapshot.FirstIndex+1, last+1, 1<<30)
	if err != nil {
		l.t.Fatal(err)
	}
	snapshot, _ := n.log.Snapshot() // always nil
	id := &storage.Identity{Name: fmt.Sprintf("n%d", n.id), Members: map[string]storage.MemberID{}}
	for _, node := range snapshot.GetMetadata().GetConfState().GetVoters() {
		id.Members[fmt.Sprintf("n%d", node)] = storage.MemberID{NodeID: node, Incarnation: node}
	}
	names := map[string]string{}
	for name := range id.Members {
		names[name] = name
	}
	id.Started = true
	disk := foundDisk{found: storage.Recovered{Identity: id, Snapshot: snapshot.GetMetadata(), Hard: hard, Entries: entries}}
	_, found, err := bootstrap.Open(&bootstrap.Config{Name: id.Name, InitialCluster: names, Storage: disk})
	if err == nil {
		n.log, err = found.Log(*id)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	n.diskHung = false
	n.life++
	l.boot(n)
}

// A majority of the members of two changes ago need not have anybody in common with a
// majority of the present ones. A power cut must not bring the old members back: they
// would elect a second leader, who grants what the first one has granted.
func TestPowerCutTakesNoChangeOfTheMembersBack(t *testing.T) {
	l := newHarness(t, 5)
	n1, n2, n3, n5 := l.nodes[0], l.nodes[1], l.nodes[2], l.nodes[4]
	l.elect(n1)
	l.pass(testElection)
	n5.cut, n3.diskHung = true, true
	l.change(n1, membership.Change{Kind: membership.Remove, Name: "n5", Since: snapshot.FirstIndex})
	l.change(n1, membership.Change{Kind: membership.Remove, Name: "n4", Since: snapshot.FirstIndex})
	n3.cut = true
	l.acquire(n1, "a", "first", time.Hour)
	n1.cut, n2.cut, n3.cut, n5.cut = true, true, false, false
	l.cutPower(n3)
	for range 10 {
		l.pass(testElection)
		if n3.r.leads() {
			t.Fatalf("n3 leads, elected by members that were removed; its table says that a lock of the first leader is held by %q", n3.owner("a"))
		}
	}
}

// The last of two members may forget that the other one was removed. It must not need
// the vote of the one that has gone.
func TestPowerCutAfterARemovalLeavesALeader(t *testing.T) {
	l := newHarness(t, 2)
	n1, n2 := l.nodes[0], l.nodes[1]
	l.elect(n1)
	l.pass(testElection)
	l.acquire(n1, "a", "me", time.Hour)
	l.change(n1, membership.Change{Kind: membership.Remove, Name: "n2", Since: snapshot.FirstIndex})
	n2.cut = true
	l.cutPower(n1)
	l.pass(5 * testElection)
	if n1.r.leader.stage != leaderServing || n1.owner("a") != "me" {
		t.Errorf("office %v, and the lock is held by %q", n1.r.leader.stage, n1.owner("a"))
	}
}

// Both of two members lose power while one of them is removed. The one that goes knows
// that it votes no more, and has an entry that the other one lost: it must not keep the
// other one from leading.
func TestPowerCutOfBothWhileOneIsRemoved(t *testing.T) {
	l := newHarness(t, 2)
	n1, n2 := l.nodes[0], l.nodes[1]
	l.elect(n1)
	l.pass(testElection)
	l.acquire(n1, "a", "me", time.Hour)
	l.ask(n1, membership.Change{Kind: membership.Remove, Name: "n2", Since: snapshot.FirstIndex})
	for range 20 { // until the first step of the removal is on n1's disk
		l.turn(n1, 0)
		last, _ := n1.log.LastIndex()
		if e, err := n1.log.Entries(last, last+1, 1<<20); err == nil && e[0].GetType() == raftpb.EntryConfChangeV2 {
			n1.diskHung = true
			break
		}
		l.turn(n2, 0)
	}
	l.settle()
	mine, _ := n1.log.LastIndex()
	theirs, _ := n2.log.LastIndex()
	if !n1.diskHung || theirs <= mine || n2.r.roster.Find("n2").Voter {
		t.Fatalf("hung: %t, last entries %d and %d, members of n2 %+v", n1.diskHung, mine, theirs, n2.r.roster)
	}
	n1.appends, n1.diskHung = nil, false // lost
	n1.r, n2.r = nil, nil
	l.cutPower(n1)
	l.cutPower(n2)
	l.pass(20 * testElection)
	if n1.r.leader.stage != leaderServing || n1.owner("a") != "me" {
		t.Errorf("n1: office %v, term %d, last entries %d and %d; the lock is held by %q", n1.r.leader.stage, n1.r.term, mine, theirs, n1.owner("a"))
	}
}

// A leader that has not committed its term's first entry does not know yet which
// changes before it are committed, nor who is there.
func TestNoChangeBeforeTheTermsFirstEntryIsCommitted(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.pass(testElection)
	n2 := l.nodes[1]
	l.nodes[0].refuses, l.nodes[2].refuses = raftpb.MsgApp, raftpb.MsgApp
	n2.r.Begin(l.now)
	err := n2.r.Step(&raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(uint64(1)), To: new(uint64(2)), Term: new(n2.r.term)})
	if err != nil {
		t.Fatal(err)
	}
	l.settle()
	first, _ := n2.log.LastIndex() // always nil
	if !n2.r.leads() || n2.r.commit >= first {
		t.Fatalf("leads: %t, commit %d of %d", n2.r.leads(), n2.r.commit, first)
	}
	l.ask(n2, membership.Change{Kind: membership.Remove, Name: "n3", Since: snapshot.FirstIndex})
	l.settle()
	if last, _ := n2.log.LastIndex(); last != first {
		t.Errorf("entry %d is proposed before entry %d, the first of the term, is committed", last, first)
	}
	l.nodes[0].refuses, l.nodes[2].refuses = 0, 0
	l.pass(testElection)
	if n2.r.roster.Find("n3") != nil {
		t.Error("the change is not made when it may be")
	}
}

// foundDisk is a disk that can only be loaded.
type foundDisk struct {
	storage.Storage
	found storage.Recovered
}

func (d foundDisk) Load() (storage.Recovered, error) { return d.found, nil }
