package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
)

// A renewal may lie unread at a leader in a long turn. The next leader must not count that time.
func TestPulseIsNoTimeInContact(t *testing.T) {
	l := newHarness(t, 3)
	leader, follower := l.leader(), l.nodes[1]
	l.acquire(leader, "a", "me", time.Minute)
	l.pass(testElection)
	term, contact := follower.r.term, follower.r.clock.contact
	leader.stopped = true
	for range 5 * testElectionTicks {
		for _, m := range leader.r.Pulse() {
			l.send(leader, m)
		}
		l.pass(testTick)
	}
	if follower.r.term != term || follower.r.lead != leader.id || follower.r.clock.contact != contact {
		t.Errorf("term %d became %d, the leader is %d, and %v count as contact", term, follower.r.term, follower.r.lead, follower.r.clock.contact-contact)
	}
}

// Its followers must be free to elect another.
func TestLeaderWhoseDiskHangsHasNoPulse(t *testing.T) {
	leader := newHarness(t, 3).leader()
	leader.r.disk.hangs = true
	leader.r.Begin(leader.r.now)
	if messages := leader.r.Pulse(); len(messages) > 0 {
		t.Errorf("it sends %v", messages)
	}
}

func TestPulseComesBackAfterShortTurns(t *testing.T) {
	l := newHarness(t, 3)
	r := l.leader().r
	for range 2 {
		pulses := 0
		for pulses < 1000 && len(r.Pulse()) > 0 {
			pulses++
		}
		if want := stallTimeouts * testElectionTicks; pulses != want {
			t.Errorf("%d pulses, want %d", pulses, want)
		}
		l.pass(2 * stallTimeouts * testElection)
	}
}

// The turn in which a leader votes for its successor also interrupts all its waits.
func TestLongTurnOfAVoterCostsNoLeader(t *testing.T) {
	l := newHarness(t, 3)
	voter, successor := l.leader(), l.nodes[1]
	l.pass(testElection)
	term := voter.r.term + 1
	l.nodes[2].stopped = true
	voter.r.leader.target = successor.id
	voter.r.HandOver()
	for i := 0; i < 100 && voter.r.term != term; i++ {
		l.turn(successor, 0)
		l.turn(voter, 0)
	}
	voter.stopped = true
	for range 5 * testElectionTicks {
		for _, m := range voter.r.Pulse() {
			l.send(voter, m)
		}
		l.pass(testTick)
	}
	if !successor.r.leads() || successor.r.term != term {
		t.Errorf("the successor is %v in term %d, want the leader in term %d", successor.r.role, successor.r.term, term)
	}
}

// It has voted for itself, and must not act as the leader.
func TestCandidateHasNoPulse(t *testing.T) {
	l := newHarness(t, 3)
	candidate := l.nodes[1]
	timeout := &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: new(l.leader().id), To: &candidate.id, Term: new(candidate.r.term)}
	l.send(l.leader(), timeout)
	l.turn(candidate, 0)
	if messages := candidate.r.Pulse(); candidate.r.role != raft.StateCandidate || len(messages) > 0 {
		t.Errorf("it is %v, and sends %v", candidate.r.role, messages)
	}
}

func TestOnlyAMemberWithNothingToDoIsQuiet(t *testing.T) {
	l, leader, follower := settledCluster(t)
	if !leader.r.IsQuiet() || !follower.r.IsQuiet() {
		t.Error("an idle cluster needs the pulse")
	}
	l.submit(leader, acquireOf("a", "holder"))
	if l.settle(); follower.r.IsQuiet() {
		t.Error("a follower is quiet although a heartbeat will commit an entry")
	}
	wait := acquireOf("a", "waiter")
	wait.Wait, wait.Timeout = true, command.Span(time.Minute)
	l.submit(follower, wait)
	if l.pass(testElection); leader.r.IsQuiet() || follower.r.IsQuiet() {
		t.Error("a member is quiet although it may have to end a wait")
	}
	other := l.nodes[2].r
	if !other.IsQuiet() {
		t.Error("a follower without calls needs the pulse")
	}
	if other.SetDelay(testDelay); other.IsQuiet() {
		t.Error("a busy member is quiet")
	}
}
