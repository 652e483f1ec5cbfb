package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/membership"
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
