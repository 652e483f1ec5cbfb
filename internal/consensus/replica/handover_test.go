package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/pb"
)

// renewalOf takes lock "a" for ttl, and returns a renewal of it.
func renewalOf(l *harness, n *testNode, ttl time.Duration) command.Command {
	grant := l.acquire(n, "a", "me", ttl).Result.Lock
	return command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: grant.Version, TTL: command.Span(time.Hour)}
}

// askForTransfer gives a node a request to hand over to another.
func askForTransfer(l *harness, n *testNode, to string) {
	n.r.Submit(&Call{Change: &membership.Request{Transfer: to}, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now})
	l.settle()
}

// The first successor's disk hangs before it asks for votes. Two election timeouts later it tells
// the leader its term. The leader holds a renewal back then: its second successor is lost.
func TestRule10RenewalSurvivesTheTermOfAnEarlierSuccessor(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.pass(2 * testElection)
	renewal := renewalOf(l, old, testElection+7*testTick)
	old.r.leader.target = 2
	old.r.HandOver()
	for old.r.leader.transferee == 0 {
		for _, n := range l.nodes {
			l.turn(n, 0)
			l.node(2).diskHung = old.r.leader.transferee != 0
		}
	}
	l.pass(testElection + 5*testTick)
	l.node(3).cut = true
	askForTransfer(l, old, "n3")
	requireRenewed(l, old, renewal)
}

// The leader ends while its transfer waits for a lost member.
func TestRule10RenewalSurvivesATransferAtALeaderThatLeaves(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	l.pass(2 * testElection)
	renewal := renewalOf(l, old, testElection)
	l.pass(testElection - 2*testTick)
	l.node(2).cut = true
	askForTransfer(l, old, "n2")
	l.submit(old, renewal)
	l.pass(5 * testTick)
	old.stopped = true
	requireHeldAtNextLeader(l)
}

// The leader's disk hangs. It ends while its offer waits for a lost member, and raft takes no entry.
func TestRule10RenewalSurvivesALeaderThatLeavesDuringItsOffer(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	renewal := renewalOf(l, old, 2*testElection+4*testTick)
	old.diskHung = true
	old.r.HandOver()
	l.pass(2*testElection - 2*testTick)
	l.node(2).cut = true
	l.pass(4 * testTick)
	l.submit(old, renewal)
	l.pass(6 * testTick)
	old.stopped = true
	requireHeldAtNextLeader(l)
}

// The successor reaches only the leader. It deposes that one, and nobody else hears of the
// hand-over. The leader's disk is slow, so the renewal has waited beyond the lock's end.
func TestRule10RenewalSurvivesASuccessorThatReachesOnlyTheLeader(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	renewal := renewalOf(l, old, testElection)
	l.pass(testElection - 4*testTick)
	for _, n := range l.nodes[2:] {
		n.cutFrom = 2
	}
	old.diskHung = true
	old.r.HandOver()
	l.pass(testTick)
	l.submit(old, renewal)
	l.pass(7 * testTick)
	l.flush(old)
	l.settle()
	if old.r.leads() {
		t.Fatal("the successor has not deposed the leader")
	}
	old.stopped = true
	requireHeldAtNextLeader(l)
}

// The leader is deposed in a turn in which a heartbeat is due. That heartbeat still goes out.
func TestRule10RenewalSurvivesTheLastHeartbeatOfADeposedLeader(t *testing.T) {
	for _, ticks := range []time.Duration{6, 7} { // one of two ticks has a heartbeat
		l := newHarness(t, 5)
		old := l.leader()
		renewal := renewalOf(l, old, testElection)
		l.pass(testElection - 4*testTick)
		for _, n := range l.nodes[2:] {
			n.cutFrom = 2
		}
		old.r.HandOver()
		for old.r.leader.transferee == 0 {
			for _, n := range l.nodes {
				l.turn(n, 0)
				l.node(2).stopped = old.r.leader.transferee != 0
			}
		}
		l.pass(2 * testTick)
		l.submit(old, renewal)
		l.pass((ticks - 2) * testTick)
		l.node(2).stopped = false
		for range 2 {
			l.turn(l.node(2), 0)
		}
		l.pass(testTick)
		if old.r.leads() {
			t.Fatal("the successor has not deposed the leader")
		}
		old.stopped = true
		requireHeldAtNextLeader(l)
	}
}

// The leader is late for the turn that takes the renewal. Its successor fails, and it leads again.
func TestRule10RenewalSurvivesALateTurnOfALeaderThatIsElectedAgain(t *testing.T) {
	l := newHarness(t, 3)
	old, successor := l.leader(), l.node(2)
	renewal := &Call{Cmd: renewalOf(l, old, testElection), Done: make(chan struct{}, 1), Patience: HoldLimit}
	l.pass(testElection - 4*testTick)
	successor.refuses = raftpb.MsgVoteResp
	old.r.HandOver()
	for old.r.leader.transferee == 0 {
		for _, n := range l.nodes {
			l.turn(n, 0)
		}
	}
	renewal.Arrive(l.now)
	old.stopped = true
	l.pass(6 * testTick)
	old.stopped, successor.cut = false, true
	old.r.Begin(l.now)
	old.r.Submit(renewal)
	l.settle()
	l.elect(old)
	requireHeldAtNextLeader(l)
}

// The renewal is proposed, but its entry gets lost. Heartbeats arrive until the leader is cut off.
func TestRule10RenewalSurvivesTheLossOfItsEntry(t *testing.T) {
	l := newHarness(t, 3)
	old := l.leader()
	renewal := renewalOf(l, old, testElection)
	l.pass(testElection - 4*testTick)
	old.cut = true
	l.submit(old, renewal)
	l.pass(6 * testTick)
	old.cut, old.deaf = false, true
	l.pass(2 * testTick)
	old.cut = true
	requireHeldAtNextLeader(l)
}

// requireHeldAtNextLeader requires that lock "a" is still held when the next leader serves.
func requireHeldAtNextLeader(l *harness) {
	l.t.Helper()
	if next := l.leader(); next.owner("a") != "me" {
		l.t.Errorf("node %d has expired the lock", next.id)
	}
}

// The successor is paused for a moment. It then reads a heartbeat from before the renewal, when
// the lock's end has passed. The leader's disk is slow, or hangs so that no entry goes first.
func TestRule10RenewalSurvivesAHeartbeatThatIsReadLate(t *testing.T) {
	for _, slow := range []time.Duration{testElection, 2*testElection - 2*testTick} {
		l := newHarness(t, 3)
		old, successor := l.leader(), l.node(2)
		renewal := renewalOf(l, old, slow+7*testTick)
		old.diskHung = true
		l.submit(old, command.Command{Kind: command.Acquire, Lock: "b", Client: "me", Attempt: 1})
		l.pass(slow)
		successor.stopped = true
		l.pass(2 * testTick)
		if slow == testElection {
			old.r.HandOver()
		}
		l.pass(2 * testTick)
		l.submit(old, renewal)
		l.pass(5 * testTick)
		successor.stopped = false
		l.settle()
		l.flush(old)
		l.pass(testTick)
		if !successor.r.leads() {
			t.Fatalf("after %v: the successor does not lead", slow)
		}
		requireHeldAtNextLeader(l)
	}
}

// The successor gets no votes. The member that has read a heartbeat late is elected instead.
func TestRule10RenewalSurvivesAPauseOfTheMemberThatIsElectedInstead(t *testing.T) {
	l := newHarness(t, 3)
	old, paused := l.leader(), l.node(3)
	renewal := renewalOf(l, old, testElection)
	l.pass(testElection - 7*testTick)
	old.diskHung, l.node(2).refuses = true, raftpb.MsgVoteResp
	old.r.HandOver()
	l.pass(2 * testTick)
	paused.stopped = true
	l.pass(2 * testTick)
	l.submit(old, renewal)
	l.pass(5 * testTick)
	paused.stopped, old.diskHung = false, false
	l.pass(testTick)
	if old.r.leads() {
		t.Fatal("the successor has not deposed the leader")
	}
	l.elect(paused)
	requireHeldAtNextLeader(l)
}

// A second entry is proposed during a hand-over, and another member writes it first. If that one
// was asked too, the two would split the votes.
func TestHandOverAsksOneMemberAtATime(t *testing.T) {
	l := newHarness(t, 5)
	old := l.leader()
	turns := func(ids ...uint64) {
		for _, id := range ids {
			l.turn(l.node(id), 0)
		}
	}
	old.r.HandOver()
	turns(old.id, 4, 5)
	old.r.leader.wantStamp() // as after a change of the members
	turns(old.id, 2, 4, old.id)

	var asked []uint64
	for _, n := range l.nodes {
		for _, m := range n.inbox {
			if m.GetType() == raftpb.MsgTimeoutNow {
				asked = append(asked, n.id)
			}
		}
	}
	if len(asked) != 1 {
		t.Errorf("members %v are asked to take over", asked)
	}
}

// The successor's disk answers the leader first. So the request to take over comes before the
// successor has applied a change of the members, and raft ignores it.
func TestTransferRightAfterAChange(t *testing.T) {
	l := newHarness(t, 3)
	old, next := l.nodes[0], l.nodes[1]
	l.elect(old)
	l.pass(2 * testElection)
	next.diskHung = true
	add := &membership.Request{Change: membership.Change{Kind: membership.Add, Name: "n4", Address: "there"}}
	old.r.Submit(&Call{Change: add, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now})
	askForTransfer(l, old, "n2")
	next.diskHung = false
	l.flush(next)
	l.turn(old, 0)
	l.settle()
	if !next.r.leads() {
		t.Error("n2 has not taken over")
	}
}

// A leader ends while a promotion is under way, and chooses the new voter. That one must hear
// that it votes before it is asked to take over.
func TestHandOverToAMemberThatIsJustPromoted(t *testing.T) {
	l := newHarness(t, 3)
	old, next := l.nodes[0], l.nodes[1]
	l.elect(old)
	l.pass(2 * testElection)
	old.r.proposeChange(&membership.Change{Kind: membership.Demote, Name: "n2", Since: snapshot.FirstIndex, Node: next.id}, nil)
	for i := 0; old.r.roster.Voters() == 3 || old.r.changes.flight == nil; i++ { // until it proposes the promotion
		if i == 100 {
			t.Fatalf("the members stay %+v", old.r.roster)
		}
		l.turn(l.nodes[i%3], 0)
	}
	old.r.PrepareToEnd()
	l.turn(old, 0)
	l.pass(2 * testTick)
	if !next.r.leads() {
		t.Errorf("n2 has not taken over; n1 has asked node %d", old.r.leader.transferee)
	}
}

// A member finds out only at a tick that its disk answers again. It keeps a request to take over
// until then, but no longer: the leader gives up, and a late successor would depose it.
func TestTakeOverJustAfterADiskHasRecovered(t *testing.T) {
	for hangsOn, leads := range map[time.Duration]bool{0: true, testTick: false} {
		l := newHarness(t, 3)
		old, next := l.leader(), l.node(2)
		next.diskHung = true
		l.acquire(old, "a", "me", time.Hour)
		l.pass(3 * testElection)
		next.inbox = append(next.inbox, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &old.id, To: &next.id, Term: new(old.r.term)})
		l.settle()
		l.pass(hangsOn)
		next.diskHung = false
		l.flush(next)
		l.settle()
		l.pass(2 * testTick)
		if next.r.leads() != leads {
			t.Errorf("the disk hangs for another %v: n2 leads: %t", hangsOn, next.r.leads())
		}
	}
}

// handOverBehind lets node 3 forward a command that is proposed, or held back, in a hand-over. It
// returns when node 3 has heard of the next term, and the old leader has not.
func handOverBehind(l *harness, cmd command.Command, proposed bool) *Call {
	old, next, from := l.node(1), l.node(2), l.node(3)
	c := l.submit(from, cmd)
	if proposed {
		l.turn(from, 0)
	}
	old.r.leader.target = next.id
	old.r.HandOver()
	for old.r.leader.transferee == 0 {
		l.turn(next, 0)
		l.turn(old, 0)
	}
	answers := from.calls // they come over another stream than raft's messages
	from.calls, old.stopped = nil, true
	l.turn(from, 0)
	l.settle()
	from.calls = answers
	if from.r.lead != next.id {
		l.t.Fatal("node 2 has not taken over")
	}
	return c
}

// The next leader is known already, so a call that is given back must not wait for a tick.
func TestForwardedCallSurvivesAHandOver(t *testing.T) {
	for _, proposed := range []bool{true, false} {
		l := newHarness(t, 3)
		old := l.leader()
		c := handOverBehind(l, acquireOf("a", "me"), proposed)
		old.stopped = false
		l.settle()
		if rep, ok := repliedTo(c); !ok || rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || l.node(3).r.intake.pending() != 0 {
			t.Errorf("proposed %t: answered %t, %+v", proposed, ok, rep.Failure)
		}
	}
}

// The old leader is paused. A renewal does not wait for it at all, because its TTL runs.
func TestForwardedCallWaitsOnlyBrieflyForADeposedLeader(t *testing.T) {
	for kind, wait := range map[command.Kind]time.Duration{command.Renew: 0, command.Release: 2 * testTick} {
		l := newHarness(t, 3)
		cmd := renewalOf(l, l.leader(), time.Hour)
		cmd.Kind = kind
		c := handOverBehind(l, cmd, false)
		if room := l.node(3).r.forwards.sent; room != ([lanes]load{}) {
			t.Errorf("%v takes room at the next leader: %+v", kind, room)
		}
		l.pass(wait)
		if rep, ok := repliedTo(c); !ok || rep.Failure != failure.LeaderLost || l.node(3).r.intake.pending() != 0 {
			t.Errorf("%v: answered %t, %+v", kind, ok, rep.Failure)
		}
	}
}

// The deposed leader has the call, so it must hear that the caller has gone.
func TestDeposedLeaderHearsThatACallerHasLeft(t *testing.T) {
	l := newHarness(t, 3)
	old, from := l.leader(), l.node(3)
	c := handOverBehind(l, acquireOf("a", "me"), false)
	from.r.Leave(c, frame.Cancelled)
	l.turn(from, 0)
	if last := old.calls[len(old.calls)-1].msg; last.Kind != frame.Leave || from.r.Status().AtLeader != 0 {
		t.Errorf("its last message is %+v", last)
	}
}

// A waiter's turn is kept for 2 s, and two ticks may be longer.
func TestClaimDoesNotWaitForADeposedLeader(t *testing.T) {
	l := newHarness(t, 3)
	old, from := l.leader(), l.node(3)
	old.stopped = true
	c := l.submit(from, labWait("a", "me"))
	c.Resumes = true
	l.settle()
	l.elect(l.node(2))
	if rep, ok := repliedTo(c); !ok || rep.Failure != failure.LeaderLost {
		t.Errorf("answered %t, %+v", ok, rep.Failure)
	}
}

// Without the time, the caller must ask the next leader. If it cannot, its grant seems to be over.
func TestGrantOfADeposedLeaderKeepsItsTime(t *testing.T) {
	l := newHarness(t, 3)
	l.leader()
	c := handOverBehind(l, labWait("a", "me"), true)
	l.settle()
	if rep, ok := repliedTo(c); !ok || !rep.Timed || rep.Remaining <= 0 {
		t.Errorf("answered %t, timed %t, with %v left", ok, rep.Timed, rep.Remaining)
	}
}

// The time of a grant after a wait would not count from when the call was sent.
func TestWaitAtADeposedLeaderComesBack(t *testing.T) {
	l := newHarness(t, 3)
	l.acquire(l.leader(), "a", "other", time.Hour)
	c := handOverBehind(l, labWait("a", "me"), true)
	l.settle()
	if rep, ok := repliedTo(c); !ok || rep.Failure != failure.WaitInterrupted || l.node(3).r.Status().AtLeader != 0 {
		t.Errorf("answered %t, %+v", ok, rep.Failure)
	}
}
