package replica

import (
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// A follower's calls and its rounds of reads never share a number, so the answer to
// a round makes the leader forget no waiting call.
func TestReadsDoNotMakeTheLeaderForgetWaits(t *testing.T) {
	l := newHarness(t, 3)
	leader, follower := l.nodes[0], l.nodes[1]
	l.elect(leader)
	l.acquire(leader, "a", "holder", time.Minute)
	var waits []*Call
	for _, name := range []string{"w1", "w2", "w3"} {
		waits = append(waits, l.submit(follower, command.Command{Kind: command.Acquire, Lock: "a", Client: name, Attempt: 1, Wait: true}))
	}
	l.settle()
	for range 5 {
		read := &Call{Read: ReadLock, Cmd: command.Command{Lock: "a"}, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now}
		follower.r.Submit(read)
		l.settle()
		<-read.Done
	}
	for _, c := range waits {
		follower.r.Leave(c, frame.Cancelled)
	}
	l.settle()
	l.pass(testTick)
	if got := leader.r.table.WaiterCount(); got != 0 {
		t.Errorf("%d waits are left of callers that have gone", got)
	}
}

// A leader that dies before its first entry is applied has not led: the span up
// to it is not charged to holders.
func TestSignOfALeaderCountsFromItsFirstEntryOn(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "a", "me", time.Minute)
	l.pass(time.Second)
	n := l.nodes[1]
	n.cut = true
	before := n.r.clock.contact
	l.now = l.now.Add(testTick)
	n.r.Begin(l.now)
	beat := &raftpb.Message{
		Type: raftpb.MsgHeartbeat.Enum(), From: new(uint64(3)), To: new(n.id),
		Term: new(n.r.term + 1), Commit: new(uint64(snapshot.FirstIndex)),
	}
	if err := n.r.Step(beat); err != nil {
		t.Fatal(err)
	}
	if n.r.lead != 3 {
		t.Fatal("the new leader is not followed")
	}
	if n.r.clock.contact != before {
		t.Error("a leader without an entry was counted")
	}
}

// No alarm is due while nothing can be proposed, or the loop would spin.
func TestAlarmIsSilentWhileNothingCanBeProposed(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", 200*time.Millisecond)
	n.r.leader.handingOver = true
	l.now = l.now.Add(time.Second / 4)
	n.r.Begin(l.now)
	if wait, ok := n.r.nextEnd(); ok {
		t.Errorf("the alarm is due in %v, and nothing may be proposed", wait)
	}
}

// A leader does not propose another member's call again when its entry is overwritten,
// even if it leads again by then. That member decides whether to repeat the call.
func TestOverwrittenCallGoesBackToItsMember(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	c := &Call{Cmd: command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1}, from: 2, session: 1, id: 77, lane: laneNormal, stage: stageProposed}
	c.state.Store(callTaken)
	n.r.intake.load[laneNormal].add(c, 1)
	n.r.out.Forwards = nil
	n.r.dispatch((&batch{calls: []*Call{c}}).overwritten(nil, l.now))
	out := n.r.out.Forwards
	if len(out) != 1 || out[0].To != 2 || out[0].Msg.Kind != frame.Failed || !out[0].Msg.Failure.Again {
		t.Errorf("sent %+v", out)
	}
	if n.r.proposals.waiting() != 0 || n.r.intake.load[laneNormal] != (load{}) {
		t.Error("it waits to be proposed again")
	}
}
