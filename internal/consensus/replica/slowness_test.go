package replica

import (
	"encoding/hex"
	"testing"
	"time"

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

func TestLoadThatFollowsTheLeadershipCostsOneHandOver(t *testing.T) {
	l := newHarness(t, 3)
	term := l.leader().r.term
	for range 200 {
		setDelay(0, l.nodes...)
		setDelay(testDelay, l.leader())
		l.pass(testElection)
	}
	if elections := l.leader().r.term - term; elections != 1 {
		t.Errorf("%d elections", elections)
	}
}

func TestDelayOfVersion1(t *testing.T) {
	const fixture = "08091802280158d804"
	l := newHarness(t, 3)
	setDelay(testDelay, l.nodes[1])
	m := &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: new(uint64(2))}
	l.nodes[1].r.tellDelay(m)
	if sent, err := proto.Marshal(m); err != nil || hex.EncodeToString(sent) != fixture {
		t.Errorf("it sends %x (%v)", sent, err)
	}
	r := l.leader().r
	r.noteDelay(m)
	m.LogTerm, m.RejectHint = new(uint64(2)), new(uint64(7)) // a later version is ignored
	if r.noteDelay(m); r.slowness.peers[2].delay != testDelay {
		t.Errorf("it reads %+v", r.slowness.peers)
	}
}
