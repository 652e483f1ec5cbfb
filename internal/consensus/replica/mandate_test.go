package replica

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
)

const testTokens = 1 << 40

// mandated gives all nodes an arbiter, and a mandate of that length for TTLs up to a minute. It counts their requests.
func mandated(t *testing.T, size int, left time.Duration) (l *harness, asked *int) {
	l, asked = newHarness(t, size), new(int)
	l.leader()
	for _, n := range l.nodes {
		n.r.cfg.AskArbiter = func() { *asked++ }
		l.renew(n, Mandate{Left: left, TTL: fsm.Leases{Others: time.Minute}, Tokens: testTokens})
	}
	return l, asked
}

func (l *harness) renew(n *testNode, m Mandate) {
	n.r.Begin(l.clockOf(n))
	n.r.SetMandate(m)
}

func TestNobodyLeadsWithoutAMandate(t *testing.T) {
	for _, size := range []int{1, 3} {
		l, _ := mandated(t, size, time.Second)
		leader := l.leader()
		l.acquire(leader, "a", "holder", time.Minute)
		wait := l.submit(leader, command.Command{Kind: command.Acquire, Lock: "a", Client: "waiter", Attempt: 1, Wait: true})
		l.pass(time.Second + testTick)
		if len(wait.Done) == 0 || wait.Reply.Failure != failure.WaitInterrupted {
			t.Errorf("the waiter has %+v", wait.Reply.Failure)
		}
		term := leader.r.term
		l.pass(10 * testElection)
		for _, n := range l.nodes {
			if n.r.lead != 0 || n.r.term > term {
				t.Errorf("node %d of %d follows %d in term %d", n.id, size, n.r.lead, n.r.term)
			}
		}
		last := l.nodes[size-1]
		if l.renew(last, Mandate{Left: time.Minute, TTL: fsm.Leases{Others: time.Minute}}); l.leader() != last {
			t.Error("a node without a mandate leads")
		}
	}
}

func TestSuspendCountsAgainstTheMandate(t *testing.T) {
	l, _ := mandated(t, 1, time.Minute)
	only := l.leader()
	only.r.Slept(time.Minute)
	if l.pass(testTick); only.r.leads() {
		t.Error("it still leads")
	}
}

func TestWallClockLiftsTokensOnlyAsFarAsRecorded(t *testing.T) {
	l, _ := mandated(t, 3, time.Hour)
	recorded := l.now.Add(time.Second).UnixMicro()
	l.pass(2 * time.Second)
	l.renew(l.nodes[1], Mandate{Left: time.Minute, TTL: fsm.Leases{Others: time.Minute}, Tokens: recorded})
	l.elect(l.nodes[1])
	if token := l.acquire(l.nodes[1], "a", "holder", time.Second).Result.Lock.Version; token != recorded+1 {
		t.Errorf("token %d, want %d", token, recorded+1)
	}
}

func TestLeaderLiftsItsTokensToTheRecordedFloor(t *testing.T) {
	l, _ := mandated(t, 1, time.Hour)
	floor := l.acquire(l.leader(), "a", "holder", time.Second).Result.Lock.Version + 1<<30
	l.renew(l.leader(), Mandate{Left: time.Hour, TTL: fsm.Leases{Others: time.Minute}, Tokens: floor, Floor: floor})
	l.pass(3 * testElection)
	if token := l.acquire(l.leader(), "b", "holder", time.Second).Result.Lock.Version; token != floor+1 {
		t.Errorf("token %d, want %d", token, floor+1)
	}
}

func TestLongerTTLWaitsForItsRecord(t *testing.T) {
	l, asked := mandated(t, 1, time.Hour)
	only, hour := l.leader(), command.Span(time.Hour)
	token := l.acquire(only, "held", "c", time.Minute).Result.Lock.Version
	plain := l.acquire(only, "plain:done", "c", time.Minute).Result.Lock.Version
	calls := []*Call{
		l.submit(only, command.Command{Kind: command.Acquire, Lock: "a", Client: "c", TTL: hour}),
		l.submit(only, command.Command{Kind: command.Acquire, Lock: "b:done", Client: "c", TTL: hour}),
		l.submit(only, command.Command{Kind: command.Enqueue, Lock: "c", Client: "c", TTL: hour}),
		l.submit(only, command.Command{Kind: command.Renew, Lock: "held", Client: "c", Version: token, TTL: hour}),
		l.submit(only, command.Command{Kind: command.Renew, Lock: "plain:done", Client: "c", Version: plain, TTL: hour}),
	}
	l.pass(time.Second)
	for _, c := range calls {
		if len(c.Done) > 0 {
			t.Errorf("%+v was answered", c.Cmd)
		}
	}
	if got := only.r.Review().Asked; got.Of("a") != time.Hour || got.Of("other") != 0 || *asked == 0 {
		t.Fatalf("it has asked %d times, for %v", *asked, got)
	}
	l.renew(only, Mandate{Left: time.Hour, TTL: fsm.Leases{Others: time.Hour}})
	l.settle()
	for _, c := range calls {
		if rep := waitFor(c); rep.Failure != nil {
			t.Errorf("%+v: %v", c.Cmd, rep.Failure)
		}
	}
}

func TestRecordsOfFinishedWorkNeedNoRecordedTTL(t *testing.T) {
	l, asked := mandated(t, 1, time.Hour)
	only, day := l.leader(), command.Span(24*time.Hour)
	for _, cmd := range []command.Command{
		{Kind: command.Renew, Lock: "once:done", Client: "c", Version: 1, TTL: day},
		{Kind: command.Acquire, Lock: "once:done", Client: "c", TTL: day, Metadata: command.Metadata{{Key: input.UntilKey, Value: "later"}}},
		{Kind: command.Renew, Lock: "once:done", Client: "c", Version: 1, TTL: day},
		{Kind: command.Acquire, Lock: "job:job:RANDOM:done", Client: input.JobOwner, TTL: day},
	} {
		l.do(only, cmd)
	}
	v := only.r.Review()
	if s := v.Table.Survey(v.Now, IsRecord, new(fsm.HeldLocks)); *asked != 0 || v.Asked.Longest() != 0 || s.Held.Longest() != 0 || len(v.Table.Records(v.Now, IsRecord)) != 2 {
		t.Errorf("asked %d times, for %v: %+v", *asked, v.Asked, s)
	}
}

func TestPairChangesOnlyAfterItsLeaderHasWritten(t *testing.T) {
	l, asked := mandated(t, 2, time.Hour)
	leader := l.leader()
	r, removal := leader.r, &membership.Change{Kind: membership.Demote, Name: "n2"}
	permit := Mandate{Left: time.Hour, Term: r.term, Roster: r.roster.Index}
	if r.mayChangeVoters(removal) || *asked == 0 || r.Review().Pair != [2]uint64{} {
		t.Fatal("the change did not wait, or the review still names a pair")
	}
	if l.renew(leader, permit); !r.mayChangeVoters(removal) {
		t.Fatal("the change waits after the write")
	}
	if r.Review().Pair != [2]uint64{1, 2} || r.mayChangeVoters(removal) {
		t.Fatal("a review that names the pair has not taken the permission back")
	}
}

// Its second voter has just been demoted, and had entries that the remaining follower lacks.
func TestVotersAreNoPairWhileOneLacksCommittedEntries(t *testing.T) {
	l, _ := mandated(t, 3, time.Hour)
	leader := l.leader()
	l.nodes[1].cut = true
	l.acquire(leader, "a", "holder", time.Second)
	demotion := &membership.Change{Kind: membership.Demote, Name: "n3", Since: leader.r.roster.Find("n3").Since, Node: 3}
	leader.r.proposeChange(demotion, nil)
	review := func() Review {
		leader.r.Review() // it takes the wish to promote the learner again, which also prevents a pair
		return leader.r.Review()
	}
	l.settle()
	if v := review(); !v.Leads || v.Roster.Voters() != 2 || v.Pair != [2]uint64{leader.id} {
		t.Fatalf("%+v", v)
	}
	l.nodes[1].cut = false
	if l.pass(testElection / 2); review().Pair != [2]uint64{1, 2} {
		t.Error("they are no pair after the follower has caught up")
	}
}
