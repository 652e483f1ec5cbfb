package replica

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/cluster/startup"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/storage"
)

// A follower has passed a change on, the leader makes it, and its answer is lost. Nobody
// here knows that it was made: it must not be called "not proposed".
func TestChangeWhoseAnswerIsLostIsUnknown(t *testing.T) {
	l := newHarness(t, 3)
	leader, asked := l.nodes[0], l.nodes[1]
	l.elect(leader)
	l.pass(testElection)
	c := l.ask(asked, membership.Change{Kind: membership.Add, Name: "n4", Address: "somewhere"})
	l.turn(asked, 0)
	asked.deaf = true
	l.settle()
	if leader.r.roster.Find("n4") == nil {
		t.Fatal("the leader has not made the change")
	}
	asked.r.Begin(l.now)
	asked.r.OutboundDown(leader.id, Cargo{Raft: true})
	l.pass(HoldLimit + testElection)
	if rep := waitFor(c); rep.Failure == nil || rep.Failure.Outcome != failure.OutcomeUnknown {
		t.Errorf("the caller is told: %+v", rep.Failure)
	}
}

// A newcomer has lost its disk again while a member was asking for its place. When the
// place is emptied once more, that request must not take it: the next newcomer would be
// refused.
func TestPlaceIsNotGivenToOneThatWasReplaced(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.nodes[0]
	l.elect(leader)
	l.pass(testElection)
	l.change(leader, membership.Change{Kind: membership.Add, Name: "n4", Address: "somewhere"})
	before := leader.r.roster.Find("n4").Since
	l.change(leader, membership.Change{Kind: membership.Replace, Name: "n4", Since: before})
	if leader.r.roster.Find("n4").Since == before {
		t.Fatal("the place is the one from before")
	}
	late := l.ask(leader, membership.Change{Kind: membership.Bind, Name: "n4", Since: before, Node: 4})
	l.settle()
	if rep := waitFor(late); rep.Failure == nil || leader.r.roster.Find("n4").Node != 0 {
		t.Errorf("the place is given to the one that was replaced: %+v", leader.r.roster.Find("n4"))
	}
}

// One member of four is down. The leader proposes to remove a voter without demoting it, as in
// an old log. That voter then wins an election and commits its own removal. The two that stay
// must hear of that, or they wait for its vote for ever.
func TestLeaderThatCommitsItsOwnRemovalTellsTheOthers(t *testing.T) {
	l := newHarness(t, 4)
	first, gone, down := l.nodes[0], l.nodes[1], l.nodes[3]
	down.stopped, down.cut = true, true
	l.elect(first)
	l.pass(2 * testElection)
	if !first.r.proposeChange(&membership.Change{Kind: membership.Remove, Name: "n2", Since: first.r.roster.Find("n2").Since, Node: gone.id}, nil) {
		t.Fatal("the removal is not proposed")
	}
	l.turn(first, 0)
	first.deaf = true
	l.settle()
	first.deaf, gone.mayEnd = false, true
	gone.inbox = append(gone.inbox, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &first.id, To: &gone.id, Term: new(gone.r.term)})
	l.settle()
	if gone.r.roster.Find("n2") != nil {
		t.Fatal("it has not committed its removal")
	}
	l.pass(40 * testElection)
	if !first.r.leads() && !l.nodes[2].r.leads() {
		t.Error("two of three members have no leader")
	}
	if !gone.stopped {
		t.Error("the removed member goes on")
	}
}

// A member speaks with whom it was told of only as long as its own log is behind.
func TestKnownMembers(t *testing.T) {
	own, told := &membership.Roster{Index: 5}, &membership.Roster{Index: 8}
	for _, c := range []struct {
		r    *Replica
		want *membership.Roster
	}{
		{&Replica{roster: own}, own},
		{&Replica{roster: own, told: told}, told},
		{&Replica{roster: &membership.Roster{Index: 8}, told: told}, nil},
		{&Replica{roster: &membership.Roster{Index: 9}, told: told}, nil},
	} {
		if c.want == nil {
			c.want = c.r.roster
		}
		if got := c.r.KnownMembers(); got != c.want {
			t.Errorf("at %d, told of %v: %+v", c.r.roster.Index, c.r.told, got)
		}
	}
}

// A successor serves for an election timeout before it hands the leadership on. The time
// that its first entry takes does not count.
func TestSlowSuccessorServesBeforeItHandsOver(t *testing.T) {
	l := newHarness(t, 3)
	first, next, third := l.nodes[0], l.nodes[1], l.nodes[2]
	l.elect(first)
	l.pass(2 * testElection)
	first.r.HandOver()
	for i := 0; i < 100 && next.r.leader.stage != leaderStarting; i++ {
		l.turn(l.nodes[i%3], 0)
	}
	first.diskHung, third.diskHung = true, true
	l.pass(testElection + testTick)
	if next.r.leader.stage != leaderStarting {
		t.Fatal("the successor does not wait for its first entry")
	}
	first.diskHung, third.diskHung = false, false
	ask := frame.Forward{Kind: frame.Change, ID: 1, Change: &membership.Request{Transfer: "n3"}}
	next.calls = append(next.calls, testForward{third.id, ask})
	l.pass(testElection)
	if !next.r.leads() {
		t.Error("the successor has handed over too early")
	}
	l.pass(testElection)
	if !third.r.leads() {
		t.Error("the successor has not handed over")
	}
}

// A change can wait long for its turn at the leader. Its caller may have lost the permission by then.
func TestChangeWhoseCallerHasLeftIsNotMade(t *testing.T) {
	for name, at := range map[string]int{"at the leader": 0, "at a follower": 1} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			leader, asked := l.nodes[0], l.nodes[at]
			l.elect(leader)
			l.pass(testElection)
			l.nodes[1].diskHung, l.nodes[2].diskHung = true, true
			l.ask(leader, membership.Change{Kind: membership.Add, Name: "n4", Address: "somewhere"})
			c := l.ask(asked, membership.Change{Kind: membership.Add, Name: "n5", Address: "elsewhere"})
			l.settle()
			if c.Cancel() {
				asked.r.Leave(c, frame.Cancelled)
			}
			l.pass(testTick)
			l.nodes[1].diskHung, l.nodes[2].diskHung = false, false
			l.pass(testElection)
			if roster := leader.r.roster; roster.Find("n4") == nil || roster.Find("n5") != nil {
				t.Errorf("the members are %+v, want n4 but not n5", roster.Members)
			}
			if n := len(leader.r.waiters.forwarded); n != 0 {
				t.Errorf("the leader keeps %d calls of others", n)
			}
		})
	}
}

// A removal has two steps. Its caller leaves while the first one waits for the disks.
func TestRemovalStopsWhenItsCallerLeaves(t *testing.T) {
	for name, at := range map[string]int{"at the leader": 0, "at a follower": 1} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			leader, asked := l.nodes[0], l.nodes[at]
			c := beginRemoval(t, l, leader, asked)
			l.nodes[1].diskHung, l.nodes[2].diskHung = true, true
			l.settle()
			if c.Cancel() {
				asked.r.Leave(c, frame.Cancelled)
			}
			l.pass(testElection)
			l.nodes[1].diskHung, l.nodes[2].diskHung = false, false
			l.pass(10 * testElection)
			if m := leader.r.roster.Find("n3"); m == nil || !m.Voter {
				t.Errorf("the members are %+v, want n3 as a voter", leader.r.roster.Members)
			}
		})
	}
}

// A leader that steps down no longer hears that a follower's caller has left. It may be elected again.
func TestRemovalStopsWhenItsCallerLeavesDuringAnElection(t *testing.T) {
	l := newHarness(t, 3)
	leader, asked := l.nodes[0], l.nodes[1]
	c := beginRemoval(t, l, leader, asked)
	leader.r.resign(asked.id)
	if c.Cancel() {
		asked.r.Leave(c, frame.Cancelled)
	}
	l.settle()
	l.elect(leader)
	l.pass(10 * testElection)
	if m := leader.r.roster.Find("n3"); m == nil || !m.Voter {
		t.Errorf("the members are %+v, want n3 as a voter", leader.r.roster.Members)
	}
}

// beginRemoval asks for the removal of n3, and returns when its first step is proposed.
func beginRemoval(t *testing.T, l *harness, leader, asked *testNode) *Call {
	t.Helper()
	l.nodes[2].mayEnd = true
	l.elect(leader)
	l.pass(2 * testElection)
	c := l.ask(asked, membership.Change{Kind: membership.Remove, Name: "n3", Since: leader.r.roster.Find("n3").Since})
	for i := 0; leader.r.changes.flight == nil; i++ {
		if i == 100 {
			t.Fatal("the first step is not proposed")
		}
		l.turn(l.nodes[i%3], 0)
	}
	return c
}

// A follower has held a change for long. So its time ends there before it ends at the leader.
func TestChangeThatHasTimedOutAtAFollowerIsNotMade(t *testing.T) {
	l := newHarness(t, 3)
	leader, asked := l.nodes[0], l.nodes[1]
	l.elect(leader)
	l.pass(testElection)
	l.nodes[1].diskHung, l.nodes[2].diskHung = true, true
	l.ask(leader, membership.Change{Kind: membership.Add, Name: "n4", Address: "somewhere"})
	c := l.ask(asked, membership.Change{Kind: membership.Add, Name: "n5", Address: "elsewhere"})
	c.Spent = asked.r.requestTimeout - testTick
	l.pass(testElection)
	if f := c.Reply.Failure; f != failure.TimedOut {
		t.Fatalf("the caller is told: %+v", f)
	}
	l.nodes[1].diskHung, l.nodes[2].diskHung = false, false
	l.pass(testElection)
	if roster := leader.r.roster; roster.Find("n4") == nil || roster.Find("n5") != nil {
		t.Errorf("the members are %+v, want n4 but not n5", roster.Members)
	}
}

// A leader that has just failed to hand over asks nobody. Its refusal must not say that it did.
func TestRefusalAfterAFailedHandOverNamesThatOne(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.nodes[0]
	l.elect(leader)
	leader.r.changes.handedTo, leader.r.changes.handedAt = l.nodes[1].id, leader.r.ticks
	c := l.ask(leader, membership.Change{Kind: membership.Remove, Name: "n1", Since: leader.r.roster.Find("n1").Since})
	l.pass(testElection / 2)
	if f := waitFor(c).Failure; f == nil || !strings.Contains(f.Message, "has just failed") {
		t.Errorf("the caller is told: %+v", f)
	}
}

func TestRefusalOfAFirstMembersNameHasNoEmptyAddress(t *testing.T) {
	p := planner{roster: &membership.Roster{Members: []membership.Member{{Name: "n1"}}}}
	got := p.next(&membership.Request{Change: membership.Change{Kind: membership.Add, Name: "n1", Address: "elsewhere"}})
	if got.action != doRefuse || strings.Contains(got.refusal.Message, `""`) {
		t.Errorf("action %d, refusal %+v", got.action, got.refusal)
	}
}

// A removal outlasts two elections. What members wrote before them says nothing any more.
func TestRemovalTestsTheMembersAgainInANewTerm(t *testing.T) {
	l := newHarness(t, 3)
	leader, other := l.nodes[0], l.nodes[1]
	l.elect(leader)
	c := &Call{Change: &membership.Request{Change: membership.Change{Kind: membership.Remove, Name: "n3"}}}
	for range 2 {
		if !leader.r.untested(c)[other.id] {
			t.Fatalf("in term %d, n2 counts before it has written", leader.r.term)
		}
		l.settle()
		if leader.r.untested(c)[other.id] {
			t.Fatalf("in term %d, n2 has written and does not count", leader.r.term)
		}
		l.elect(other)
		l.elect(leader)
	}
}

// A try is applied right after the removal of its member. The leader is still there, so the
// caller must not read that it was lost.
func TestTryOfARemovedMemberIsToldWhy(t *testing.T) {
	l := newHarness(t, 3)
	leader, gone := l.nodes[0], l.nodes[2]
	l.elect(leader)
	l.pass(testElection)
	gone.refuses = raftpb.MsgApp // it does not hear of its removal
	l.ask(leader, membership.Change{Kind: membership.Remove, Name: "n3", Since: leader.r.roster.Find("n3").Since})
	for i := 0; i < 60 && (leader.r.roster.Voters() == 3 || leader.r.changes.flight == nil); i++ { // until the last step is proposed
		l.turn(l.nodes[i%3], 0)
	}
	c := l.submit(gone, acquireOf("a", "me"))
	l.turn(gone, 0)
	l.turn(leader, 0)
	l.pass(HoldLimit + testElection)
	if got := waitFor(c).Failure; got != failure.AskerRemoved {
		t.Errorf("the caller is told: %+v", got)
	}
}

// Each replacement brings a new node id. So what is kept by id must go with its member.
func TestRemovedMemberLeavesNoEntries(t *testing.T) {
	l := newHarness(t, 3)
	leader, gone := l.nodes[0], l.nodes[2]
	gone.mayEnd = true
	l.elect(leader)
	l.ask(gone, membership.Change{Kind: membership.Remove, Name: "n3", Since: leader.r.roster.Find("n3").Since})
	l.pass(2 * testElection)
	r := leader.r
	if r.roster.Find("n3") != nil {
		t.Fatal("n3 is still a member")
	}
	// It has not heard of its removal yet.
	if err := r.Step(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: &gone.id, To: &leader.id, Term: new(r.term)}); err != nil {
		t.Fatal(err)
	}
	r.OutboundDown(gone.id, Cargo{Raft: true, Calls: true})
	r.InboundDown(gone.id, r.links.calls[gone.id].in)
	r.Tick(0, 0)
	if len(r.links.heard) != 1 {
		t.Errorf("last heard %v; want nothing of n3", r.links.heard)
	}
	if len(r.links.raft) != 1 || len(r.links.calls) != 1 || len(r.waiters.ofMember) != 0 {
		t.Errorf("raft streams %v, call streams %v, calls %v; want only the streams of n2", r.links.raft, r.links.calls, r.waiters.ofMember)
	}
}

// The leader hears only with a member's next write that it has caught up.
func TestRemovalWaitsForAMemberThatIsAboutToCatchUp(t *testing.T) {
	for hangsOn, removed := range map[time.Duration]bool{testElection: true, 3 * testElection: false} {
		l := newHarness(t, 3)
		leader, slow := l.leader(), l.node(2)
		slow.diskHung, l.node(3).mayEnd = true, true
		l.acquire(leader, "a", "me", time.Hour)
		l.pass(5 * testElection)
		c := l.ask(leader, membership.Change{Kind: membership.Remove, Name: "n3", Since: leader.r.roster.Find("n3").Since})
		l.pass(hangsOn)
		slow.diskHung = false
		l.pass(2 * testElection)
		if rep, ok := repliedTo(c); !ok || (rep.Failure == nil) != removed {
			t.Errorf("the disk hangs for another %v: answered %t, %+v", hangsOn, ok, rep.Failure)
		}
	}
}

// A member without a vote may be a newcomer, or on its way out.
func TestRefusedTransferPromisesNoVote(t *testing.T) {
	p := planner{roster: &membership.Roster{Members: []membership.Member{{Name: "n2", Node: 2}}}}
	if got := p.transfer("n2"); got.action != doRefuse || strings.Contains(got.refusal.Message, "yet") {
		t.Errorf("action %d, refusal %+v", got.action, got.refusal)
	}
}

// After a timeout, the caller would know neither the outcome nor what is wrong.
func TestRemovalIsRefusedWithinAShortRequestTimeout(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	l.node(2).diskHung = true
	l.acquire(leader, "a", "me", time.Hour)
	l.pass(5 * testElection)
	leader.r.requestTimeout = 2 * testElection
	c := l.ask(leader, membership.Change{Kind: membership.Remove, Name: "n3", Since: leader.r.roster.Find("n3").Since})
	l.pass(leader.r.requestTimeout - testTick)
	if rep, ok := repliedTo(c); !ok || rep.Failure == nil || !strings.Contains(rep.Failure.Message, "quorum") {
		t.Errorf("answered %t, %+v", ok, rep.Failure)
	}
}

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
	_, found, err := startup.Open(&startup.Config{Name: id.Name, InitialCluster: names, Storage: disk})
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
