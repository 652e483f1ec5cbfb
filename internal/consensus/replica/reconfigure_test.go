package replica

import (
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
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
	if rep := waitFor(c); rep.Failure == nil || rep.Failure.Outcome() != failure.OutcomeUnknown {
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

// One member of four is down, and its build knows no Demote. The leader proposes to remove
// another one, which then wins an election and commits its own removal. The two that stay
// must hear of that, or they wait for its vote for ever.
func TestLeaderThatCommitsItsOwnRemovalTellsTheOthers(t *testing.T) {
	l := newHarness(t, 4)
	first, gone, down := l.nodes[0], l.nodes[1], l.nodes[3]
	down.build = membership.DemoteFormat - 1
	l.boot(down)
	down.stopped, down.cut = true, true
	l.elect(first)
	l.pass(2 * testElection)
	l.ask(first, membership.Change{Kind: membership.Remove, Name: "n2", Since: first.r.roster.Find("n2").Since})
	for i := 0; i < 100 && first.r.changes.flight == nil; i++ { // until the removal is proposed
		l.turn(l.nodes[i%3], 0)
	}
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
	r.peerReads(gone.id, r.formats.own) // its answer to a hello comes late, too
	r.Tick(0, 0)
	if _, kept := r.formats.announced[gone.id]; kept || len(r.links.heard) != 1 {
		t.Errorf("formats %v, last heard %v; want nothing of n3", r.formats.announced, r.links.heard)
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
	if rep, ok := repliedTo(c); !ok || rep.Failure == nil || !strings.Contains(rep.Failure.Message, "majority") {
		t.Errorf("answered %t, %+v", ok, rep.Failure)
	}
}
