package replica

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// submitRead hands a read of one lock to a node, which does not act on it yet.
func submitRead(l *harness, n *testNode) *Call {
	c := &Call{
		Cmd: command.Command{Lock: "a"}, Read: ReadLock, lane: laneNormal,
		arrived: l.now, since: l.now, Patience: HoldLimit, Done: make(chan struct{}, 1),
	}
	n.r.Begin(l.now)
	n.r.Submit(c)
	return c
}

// What was committed when the round began is in the table before it is read.
func TestReadWaitsForWhatWasCommitted(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	l.acquire(n, "a", "me", time.Minute)
	c := submitRead(l, n)
	n.r.startReads()
	round := n.r.reads.rounds[0]
	round.confirmed, round.index = true, n.r.applied+1
	n.r.serveReads()
	if rep, ok := repliedTo(c); ok {
		t.Fatalf("answered before entry %d is applied: %+v", round.index, rep)
	}
	l.acquire(n, "b", "me", time.Minute)
	l.settle()
	if rep, ok := repliedTo(c); !ok || rep.Result.Lock.Owner != "me" || n.r.applied < round.index {
		t.Errorf("%+v, %t, applied %d of %d", rep, ok, n.r.applied, round.index)
	}
}

// Each round has a context of its own, also one that asks again: a late answer to
// an earlier one says nothing about what was committed since.
func TestEachRoundOfReadsHasItsOwnContext(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.cut = true
	seen := map[uint64]bool{}
	note := func() {
		t.Helper()
		n.r.startReads()
		for _, round := range n.r.reads.rounds {
			if seen[round.id] {
				t.Errorf("context %d is used again", round.id)
			}
			seen[round.id] = true
		}
	}
	submitRead(l, n)
	note()
	n.r.dispatch(n.r.reads.takeAll())
	submitRead(l, n)
	note()
	clear(seen)
	submitRead(l, n)
	note()
	if len(seen) != 2 {
		t.Errorf("%d rounds are under way", len(seen))
	}
}

// The way of calls to the leader may take longer than an election time-out, when many are on
// it: raft's messages do not wait there, and the leader leads on. Reads are answered late then.
func TestReadOverASlowWayOfCalls(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	l.acquire(n, "a", "me", time.Minute)
	l.pass(testTick)
	c := submitRead(l, from)
	type late struct {
		calls []testForward
		due   time.Time
	}
	var way []late
	for range 5 * testElectionTicks {
		l.now = l.now.Add(testTick)
		for len(way) > 0 && !way[0].due.After(l.now) {
			n.calls, way = append(n.calls, way[0].calls...), way[1:]
		}
		for _, m := range l.nodes {
			l.turn(m, 1)
		}
		for range 5 {
			if len(n.calls) > 0 {
				way, n.calls = append(way, late{n.calls, l.now.Add(2 * testElection)}), nil
			}
			for _, m := range l.nodes {
				l.turn(m, 0)
			}
		}
	}
	if rep, ok := repliedTo(c); !ok || rep.Failure != nil || rep.Result.Lock.Owner != "me" {
		t.Errorf("after 5 election time-outs, over a way that takes 2: %+v, %t", rep, ok)
	}
}

// A round whose reads have all timed out is not asked about again. It would keep its place
// among the few that may be unconfirmed, and new reads would wait behind it.
func TestRoundEndsWithItsLastRead(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	from.r.requestTimeout = testElection / 2
	for range maxReadRounds {
		submitRead(l, from).Patience = from.r.requestTimeout
		l.turn(from, 0)
	}
	for range 3 * testElectionTicks {
		l.now = l.now.Add(testTick)
		for _, m := range l.nodes {
			n.calls = nil // the leader answers no question, but its heartbeats arrive
			l.turn(m, 1)
		}
	}
	n.calls = nil
	c := submitRead(l, from)
	l.settle()
	if rep, ok := repliedTo(c); !ok || rep.Failure != nil {
		t.Errorf("a new read waits behind %d rounds: %+v", len(from.r.reads.rounds), rep.Failure)
	}
}

// A follower may reach its leader, and not catch up for days, as when it has no room for a
// snapshot. Its rounds are confirmed and never served. They must not pile up.
func TestFollowerThatStaysBehindKeepsNoRoundsWithoutReads(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	behind := l.nodes[n.id%3]
	behind.refuses, behind.r.requestTimeout = raftpb.MsgApp, testElection
	l.acquire(n, "a", "me", time.Hour)
	var last *Call
	for range 10 * testElectionTicks {
		last = submitRead(l, behind)
		l.pass(testTick)
	}
	if got := len(behind.r.reads.rounds); got > testElectionTicks+1 {
		t.Errorf("it keeps %d rounds for %d reads", got, behind.r.intake.pending())
	}
	behind.refuses = 0
	l.pass(2 * testTick)
	if rep, ok := repliedTo(last); !ok || rep.Failure != nil || rep.Result.Lock.Owner != "me" {
		t.Errorf("after catching up: answered: %t, failure: %v", ok, rep.Failure)
	}
}

// raft confirms a read at once if there is one voter. After a crash, that voter may not know
// yet what it had committed. It must not give a learner the older index.
func TestLearnerReadsWhatTheOnlyVoterCommittedBeforeACrash(t *testing.T) {
	l := harnessWithLearner(t, 1)
	voter, learner := l.leader(), l.node(2)
	l.pass(testElection)
	learner.diskHung = true
	l.acquire(voter, "a", "holder", time.Hour)
	voter.stopped = true
	l.loseWrites(voter) // the commit index was not written yet
	voter.stopped, voter.diskHung = false, true
	l.settle()
	for range 2 { // its own pre-vote and vote
		l.flush(voter)
		l.settle()
	}
	if !voter.r.leads() || voter.owner("a") != "" {
		t.Fatal("the voter does not lead yet, or knows the grant")
	}

	c := submitRead(l, learner)
	l.settle()
	voter.diskHung = false
	l.pass(testTick)
	learner.diskHung = false
	l.pass(testTick)
	if rep, ok := repliedTo(c); !ok || rep.Failure != nil || rep.Result.Lock.Owner != "holder" {
		t.Errorf("answered: %t, failure: %v, the lock is held by %q", ok, rep.Failure, rep.Result.Lock.Owner)
	}
}

// Heartbeats may be answered later than an election timeout, as behind large entries on a slow
// link. The leader leads on, and commits. Its reads must be answered, too.
func TestReadWhileHeartbeatsAreAnsweredLate(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	l.acquire(n, "a", "me", time.Minute)
	term := n.r.term
	var way [][]*raftpb.Message // to the leader, by tick
	tick := func(delay int) {
		l.now = l.now.Add(testTick)
		for ; len(way) > delay; way = way[1:] {
			n.inbox = append(n.inbox, way[0]...)
		}
		for _, m := range l.nodes {
			l.turn(m, 1)
		}
		way, n.inbox = append(way, n.inbox), nil
	}
	const slowest = 3 * testElectionTicks / 2
	for i := range 2 * slowest { // slowly, so that the leader always hears a majority
		tick(i / 2)
	}
	reads := []*Call{submitRead(l, n), submitRead(l, l.nodes[n.id%3])}
	for range 5 * testElectionTicks {
		tick(slowest)
	}
	if !n.r.leads() || n.r.term != term {
		t.Fatal("the leader has changed")
	}
	for i, c := range reads {
		if rep, ok := repliedTo(c); !ok || rep.Failure != nil || rep.Result.Lock.Owner != "me" {
			t.Errorf("read %d: answered: %t, failure: %v", i, ok, rep.Failure)
		}
	}
}

// raft keeps every question of a leader that has committed nothing in its term, and asks them
// all at its first commit. They must not pile up while the followers' disks hang.
func TestReadsDoNotPileUpBeforeTheFirstCommit(t *testing.T) {
	l := newHarness(t, 3)
	old, n, down := l.leader(), l.node(2), l.node(3)
	down.cut = true
	old.r.HandOver()
	for i := 0; i < 100 && !n.r.leads(); i++ {
		l.turn(old, 0)
		l.turn(n, 0)
	}
	old.diskHung = true // it has voted, and does not write the no-op
	probe := &Call{Read: ReadProbe, Done: make(chan struct{}, 1)}
	probe.Arrive(l.now)
	n.r.Submit(probe)
	l.pass(100 * testElection)
	if !n.r.leads() || n.r.leader.stage != leaderNone {
		t.Fatal("node 2 does not wait for its first commit")
	}
	old.diskHung = false
	l.flush(old)
	l.turn(n, 0)
	heartbeats := 0
	for _, m := range old.inbox {
		if m.GetType() == raftpb.MsgHeartbeat {
			heartbeats++
		}
	}
	if heartbeats > maxReadRounds {
		t.Errorf("the first commit sets off %d heartbeats", heartbeats)
	}
	l.pass(testElection)
	if rep, ok := repliedTo(probe); !ok || rep.Failure != nil {
		t.Errorf("the read: %+v, %t", rep.Failure, ok)
	}
}

// A follower may take minutes to catch up, and the TTL of a new grant is running. So the read of
// its end is given up early. Other reads wait.
func TestReadOfAnEndDoesNotWaitForACatchUp(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	behind := l.node(leader.id%3 + 1)
	behind.refuses = raftpb.MsgApp
	l.acquire(leader, "a", "me", time.Minute)
	read := func(kind ReadKind) *Call {
		c := &Call{Read: kind, Cmd: command.Command{Lock: "a"}, Patience: HoldLimit, Done: make(chan struct{}, 1)}
		c.Arrive(l.now)
		behind.r.Submit(c)
		return c
	}
	end, other := read(ReadEnd), read(ReadLock)
	l.pass(2 * testElection)
	if rep, ok := repliedTo(end); ok {
		t.Fatalf("a write may take so long: %+v", rep)
	}
	l.pass(testElection)
	if rep, ok := repliedTo(end); !ok || rep.Failure != failure.ReadTimedOut {
		t.Errorf("the read of the end: answered %t, %+v", ok, rep.Failure)
	}
	behind.refuses = 0
	l.pass(testElection)
	if rep, ok := repliedTo(other); !ok || rep.Result.Lock.Owner != "me" {
		t.Errorf("the other read: answered %t, %+v", ok, rep)
	}
}

// walkCounter counts the holders that reads visit. A read visits them while an end is overdue.
type walkCounter struct {
	fsm.Machine
	walked int
}

func (w *walkCounter) overdue() bool {
	end, ok := w.NoEndBefore()
	return ok && end <= w.Now()
}

func (w *walkCounter) count(l command.Lock, known bool) (command.Lock, bool) {
	if w.overdue() && l.Holders > 1 {
		w.walked += int(l.Holders) - 1
	}
	return l, known
}

func (w *walkCounter) Info(id string) (command.Lock, bool) { return w.count(w.Machine.Info(id)) }

func (w *walkCounter) Grant(id string, token int64) (command.Lock, bool) {
	return w.count(w.Machine.Grant(id, token))
}

const manyHolders = 2000

// largeLock gives lock "a" many holders, and lets more other locks run out than one entry
// ends. It hangs the disks, so the rest stays overdue. It returns the leader or a follower.
func largeLock(t *testing.T, leads bool) (*harness, *testNode, *walkCounter) {
	l := newHarness(t, 3)
	n := l.leader()
	for i := range manyHolders {
		l.submit(n, command.Command{
			Kind: command.Acquire, Lock: "a", Client: "reader", Request: fmt.Sprint(i), Attempt: 1,
			TTL: command.Span(time.Hour), Share: command.Share{Weight: 1, Limit: math.MaxInt32},
		})
	}
	for i := range 3500 {
		l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "gone", Attempt: 1, TTL: command.Span(testElection)})
	}
	l.settle()
	l.pass(testElection - testTick)
	l.jump(2 * testTick)
	if !leads {
		n = l.node(n.id%3 + 1)
	}
	table := &walkCounter{Machine: n.r.table}
	n.r.table = table
	for i := 0; i < 100 && !table.overdue(); i++ {
		l.turn(l.nodes[i%3], 0)
	}
	for _, each := range l.nodes {
		each.diskHung = true
	}
	l.settle()
	if !table.overdue() {
		t.Fatal("no end is overdue")
	}
	return l, n, table
}

// However many read a lock with many holders, a turn stays short. Other reads do not wait for them.
func TestReadsOfALargeLockAreSpreadOverTurns(t *testing.T) {
	for name, leads := range map[string]bool{"leader": true, "follower": false} {
		t.Run(name, func(t *testing.T) {
			l, n, table := largeLock(t, leads)
			var reads []*Call
			for range 300 {
				reads = append(reads, submitRead(l, n))
			}
			small, last := submitRead(l, n), reads[len(reads)-1]
			small.Cmd.Lock = "b"
			passed := false
			for i := 0; i < 300 && l.busy(); i++ {
				table.walked = 0
				l.turn(l.nodes[i%3], 0)
				if table.walked > maxVisits {
					t.Fatalf("one turn has visited %d holders", table.walked)
				}
				passed = passed || len(small.Done) > len(last.Done)
			}
			if !passed || l.busy() {
				t.Errorf("the small read has passed the others: %t; still busy: %t", passed, l.busy())
			}
			for i, c := range reads {
				if rep, ok := repliedTo(c); !ok || rep.Result.Lock.Holders != manyHolders {
					t.Fatalf("read %d: %t, %+v", i, ok, rep)
				}
			}
		})
	}
}

// A read that waits for a later turn is not forgotten when the member ends.
func TestPostponedReadsEndWithTheMember(t *testing.T) {
	l, n, _ := largeLock(t, true)
	var reads []*Call
	for range 100 {
		reads = append(reads, submitRead(l, n))
	}
	for i := 0; i < 100 && len(reads[0].Done) == 0; i++ {
		l.turn(l.nodes[i%3], 0)
	}
	n.r.Close()
	if rep, ok := repliedTo(reads[len(reads)-1]); !ok || rep.Failure == nil {
		t.Errorf("%t, %+v", ok, rep)
	}
}

func TestReadsAreServedWhenConfirmedAndApplied(t *testing.T) {
	var rd reads
	rd.add(arrived(0, ""))
	round, _ := rd.start(at(0))
	round.id = 7
	rd.confirm(8, 1, 0)
	if rd.next(100) != nil {
		t.Error("the answer to another round counts")
	}
	rd.confirm(7, 10, 0)
	if rd.next(9) != nil || rd.next(10) != round || rd.next(10) != nil {
		t.Error("the round is not served once, at its index")
	}
}

func TestReadsWithoutAnAnswerAreAskedAgain(t *testing.T) {
	var rd reads
	c, later := arrived(0, ""), at(time.Second)
	rd.add(c)
	round, _ := rd.start(at(0))
	round.id, later.ticks = 7, 11
	repeat, exits := rd.expire(later, 10, true)
	if requireExits(t, exits); !slices.Equal(repeat, []uint64{7}) {
		t.Errorf("a follower repeats %v", repeat)
	}
	later.ticks = 22
	_, exits = rd.expire(later, 10, false)
	requireExits(t, exits, exit{call: c})
}

// Long queues are not listed by the loop, which has to see to renewals.
func TestQueuesAreListedOutsideTheLoop(t *testing.T) {
	l := newHarness(t, 1)
	n := l.leader()
	l.acquire(n, "a", "me", time.Minute)
	for i := range 2000 {
		l.submit(n, command.Command{Kind: command.Enqueue, Lock: "a", Client: fmt.Sprint(i), Timeout: command.Span(time.Minute)})
	}
	l.settle()
	var looks []*Call
	for range 100 {
		look := &Call{Cmd: command.Command{Lock: "a"}, Read: ReadLock, WithWaiters: true, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now}
		look.lane = laneOf(look)
		n.r.Submit(look)
		looks = append(looks, look)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	l.settle()
	runtime.ReadMemStats(&after)
	if grown := after.TotalAlloc - before.TotalAlloc; grown > 8<<20 {
		t.Errorf("the loop has made %d kB for the answers", grown>>10)
	}
	for _, look := range looks {
		if rep, ok := repliedTo(look); !ok || rep.Failure != nil || rep.Result.Lock.Waiters != 2000 || len(rep.Table.Waiters("a")) != 2000 {
			t.Fatalf("the answer is %+v", rep)
		}
	}
}
