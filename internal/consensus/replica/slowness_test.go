package replica

import (
	"encoding/hex"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/base/runqueue"
)

const testDelay = 600 * time.Millisecond

func setDelay(delay time.Duration, nodes ...*testNode) {
	for _, n := range nodes {
		n.r.SetDelay(delay)
	}
}

// until returns how long it takes until done, but at most a minute.
func (l *harness) until(done func() bool) (took time.Duration) {
	for ; !done() && took < time.Minute; took += testTick {
		l.pass(testTick)
	}
	return took
}

func TestFollowerWaitsLongerByItsOwnAllowance(t *testing.T) {
	for _, delay := range []time.Duration{0, 40 * time.Millisecond, testDelay, time.Hour} {
		l := newHarness(t, 3)
		setDelay(time.Hour, l.nodes...) // an earlier spike leaves nothing behind
		l.pass(3 * time.Second)
		setDelay(delay, l.nodes[1:]...)
		l.leader().stopped = true
		timeout := testElection + runqueue.Allowance(delay)
		requireBetween(t, "the wait for the leader", l.until(func() bool { return l.nodes[1].r.lead != 1 }), timeout*7/10, 2*timeout)
	}
}

func TestLeaderAllowsOnlyForTheQuorumThatItNeeds(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	for _, step := range []struct{ second, third, want time.Duration }{{testDelay, 0, 0}, {testDelay, time.Hour, testDelay}, {0, 0, 0}} {
		setDelay(step.second, l.nodes[1])
		setDelay(step.third, l.nodes[2])
		if l.pass(3 * time.Second); leader.r.Allowance() != runqueue.Allowance(step.want) {
			t.Errorf("%+v: the allowance is %v", step, leader.r.Allowance())
		}
		if leader.deaf = step.want > 0; leader.deaf {
			l.pass(3 * testDelay)
		}
		if leader.deaf = false; !leader.r.leads() {
			t.Fatalf("%+v: it has stepped down", step)
		}
	}
}

func TestLeaderThatSteppedDownAtTheStartOfASpikeIsSoonElectedAgain(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	leader.deaf = true
	setDelay(testDelay, l.nodes[1:]...)
	l.until(func() bool { return !leader.r.leads() })
	leader.deaf = false
	requireBetween(t, "the election", l.until(leader.r.leads), 0, 3*testElection)
}

func TestOnlyALeaderThatStaysBusyAloneHandsOver(t *testing.T) {
	for name, c := range map[string]struct {
		busy          int
		delay, length time.Duration
		elections     uint64
	}{
		"alone":           {1, testDelay, 2 * handOverAfter, 1},
		"a short burst":   {1, testDelay, handOverAfter - time.Second, 0},
		"a little":        {1, runqueue.Busy / 2, 2 * handOverAfter, 0},
		"with a follower": {2, testDelay, 2 * handOverAfter, 0},
		"with all":        {3, testDelay, 2 * handOverAfter, 0},
	} {
		l := newHarness(t, 3)
		old := l.leader()
		term := old.r.term
		for range 2 {
			setDelay(c.delay, l.nodes[:c.busy]...)
			l.pass(c.length)
			setDelay(0, l.nodes...)
			l.pass(time.Second)
		}
		if old.r.term-term != c.elections || old.r.leads() != (c.elections == 0) {
			t.Errorf("%s: %d elections, and member %d leads", name, old.r.term-term, old.r.lead)
		}
	}
}

func TestBusyLeaderHandsOverOnlyToMuchFasterFollowers(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		leader, followers time.Duration
		handsOver         bool
	}{{300 * ms, 60 * ms, true}, {300 * ms, 160 * ms, false}, {900 * ms, 160 * ms, true}, {900 * ms, runqueue.Busy, false}} {
		l := newHarness(t, 3)
		old := l.leader()
		setDelay(c.followers, l.nodes...)
		setDelay(c.leader, old)
		if l.pass(2 * handOverAfter); old.r.leads() == c.handsOver {
			t.Errorf("%+v: member %d leads", c, old.r.lead)
		}
	}
}

// It may have inherited a job from a leader that was restarted.
func TestSuccessorThatGetsBusyAtOnceHandsOver(t *testing.T) {
	l := newHarness(t, 3)
	first := l.leader()
	first.r.HandOver()
	l.until(func() bool { return !first.r.leads() })
	successor := l.leader()
	setDelay(testDelay, successor)
	requireBetween(t, "its term", l.until(func() bool { return !successor.r.leads() }), handOverAfter, handOverAfter+time.Second)
}

func TestLoadThatFollowsTheLeadershipCostsEachMemberOneHandOverAMinute(t *testing.T) {
	l := newHarness(t, 3)
	term := l.leader().r.term
	for minute := range uint64(2) {
		for range handOverPause / testElection {
			setDelay(0, l.nodes...)
			setDelay(testDelay, l.leader())
			l.pass(testElection)
		}
		if elections := l.leader().r.term - term; elections != 3*(minute+1) {
			t.Errorf("%d elections in %d minutes", elections, minute+1)
		}
	}
}

func TestOneBusyFollowerDoesNotHoldUpAFailover(t *testing.T) {
	l := newHarness(t, 3)
	old, busy, idle := l.leader(), l.nodes[1], l.nodes[2]
	setDelay(testDelay, busy)
	busy.lag = 5 * testDelay / 2 // a vote also waits for the goroutine that writes it
	l.pass(5 * time.Second)
	old.stopped = true
	took := l.until(func() bool { return idle.r.role == raft.StateCandidate })
	l.late = slices.DeleteFunc(l.late, func(m lateMessage) bool { return m.GetType() != raftpb.MsgVote }) // all pre-votes came in one clump

	const roundTrips = 2 // for the pre-vote and the vote
	requireBetween(t, "the election", took+l.until(idle.r.leads), 0, 2*testDelay+roundTrips*2*busy.lag+5*testElection)
}

// The other follower is cut off from the leader, and asks for votes all the time.
func TestBusyFollowerStaysWithALeaderThatItHearsInClumps(t *testing.T) {
	l := newHarness(t, 3)
	leader, busy := l.leader(), l.nodes[1]
	setDelay(testDelay, busy)
	l.pass(time.Second)
	l.nodes[2].cutFrom = leader.id
	term := leader.r.term
	for range 20 {
		busy.cutFrom = leader.id
		l.pass(2 * testDelay)
		busy.cutFrom = 0
		l.pass(testElection)
	}
	if !leader.r.leads() || leader.r.term != term {
		t.Errorf("member %d leads term %d", leader.r.lead, leader.r.term)
	}
}

func TestDelayOfVersion1(t *testing.T) {
	for kind, fixture := range map[raftpb.MessageType]string{
		raftpb.MsgHeartbeatResp: "08091802280158d804", raftpb.MsgVoteResp: "08061802280158d804", raftpb.MsgPreVoteResp: "08121802280158d804",
	} {
		l := newHarness(t, 3)
		setDelay(testDelay, l.nodes[1])
		m := &raftpb.Message{Type: kind.Enum(), From: new(uint64(2))}
		l.nodes[1].r.tellDelay(m)
		if sent, err := proto.Marshal(m); err != nil || hex.EncodeToString(sent) != fixture {
			t.Errorf("%v: it sends %x (%v)", kind, sent, err)
		}
		r := l.leader().r
		r.noteDelay(m)
		m.Reject, m.RejectHint = new(true), new(uint64(7)) // in a refusal, LogTerm is a term
		r.noteDelay(m)
		m.Reject, m.LogTerm = nil, new(uint64(2)) // a later version is ignored
		if r.noteDelay(m); r.slowness.peers[2].delay != testDelay {
			t.Errorf("%v: it reads %+v", kind, r.slowness.peers)
		}
	}
}
