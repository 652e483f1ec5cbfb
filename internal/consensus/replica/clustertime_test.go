package replica

import (
	"fmt"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/pb"
)

// The rules of cluster time, each by name. slack says how exact the harness
// is: one tick for the alarm, one for the commit.
const slack = 2 * testTick

func requireBetween(t *testing.T, what string, got, low, high time.Duration) {
	t.Helper()
	if got < low || got > high {
		t.Errorf("%s: %v, want %v to %v", what, got, low, high)
	}
}

// failover cuts the leader off and returns the next one and the span without a
// leader: from the last message that the successor got until its first entry.
func (l *harness) failover(old *testNode) (*testNode, time.Duration) {
	l.t.Helper()
	begun := l.now
	old.cut = true
	next := l.leader()
	return next, l.now.Sub(begun)
}

func TestRule1QuietClusterLosesNoTimeAtFailover(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "a", "me", 30*time.Second)
	l.pass(20 * time.Second) // not one entry
	_, gap := l.failover(l.nodes[0])
	left := l.freedAfter("a", time.Minute)
	requireBetween(t, "lived", 20*time.Second+gap+left, 30*time.Second+gap-testTick, 30*time.Second+gap+slack)
}

func TestRule1TwoQuietFailovers(t *testing.T) {
	l := newHarness(t, 5)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "a", "me", 30*time.Second)
	l.pass(8 * time.Second)
	second, gap1 := l.failover(l.nodes[0])
	l.pass(8 * time.Second)
	_, gap2 := l.failover(second)
	left := l.freedAfter("a", time.Minute)
	gaps := gap1 + gap2
	untilApplied := time.Duration(heartbeatTicks(testElectionTicks)) * testTick // followers hear of the last commit with a heartbeat
	requireBetween(t, "lived", 16*time.Second+gaps+left, 30*time.Second+gaps-slack, 30*time.Second+gaps+slack+untilApplied)
}

func TestRule2LeaderlessGapIsNotCharged(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "a", "me", 5*time.Second)
	l.pass(time.Second) // all have applied it: one that applies it later counts from then on anyway
	// Nobody leads for a minute: no two members reach each other.
	l.nodes[0].cut, l.nodes[1].cut, l.nodes[2].cut = true, true, true
	l.pass(time.Minute)
	l.nodes[1].cut, l.nodes[2].cut = false, false
	begun := l.now
	l.leader()
	left := l.now.Sub(begun) + l.freedAfter("a", time.Minute)
	requireBetween(t, "lived after the gap", left, 4*time.Second-slack, 4*time.Second+5*testElection)
}

func TestRule2JumpIsClamped(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", 10*time.Second)
	before := n.r.clock.now()
	l.jump(time.Hour) // all machines were suspended
	l.settle()
	if n.r.leader.stage != leaderStarting && n.r.leader.stage != leaderServing {
		t.Fatal("the leader has left office")
	}
	counted := time.Duration(n.r.clock.now() - before)
	requireBetween(t, "counted", counted, 0, 2*testElection)
	left := l.freedAfter("a", time.Minute)
	requireBetween(t, "left", left, 10*time.Second-2*testElection-slack, 10*time.Second+slack)
}

func TestRule3NothingIsAnsweredAfterAJumpBeforeAnEntry(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", 10*time.Second)
	l.jump(time.Hour)
	n.diskHung, l.nodes[1].diskHung, l.nodes[2].diskHung = true, true, true
	read := &Call{Read: ReadLock, Cmd: command.Command{Lock: "a"}, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now}
	n.r.Begin(l.now)
	n.r.Submit(read)
	l.settle()
	select {
	case <-read.Done:
		t.Fatal("a read was answered before the entry was applied")
	default:
	}
	for _, m := range l.nodes {
		m.diskHung = false
		l.flush(m)
	}
	l.settle()
	l.pass(testTick)
	if rep := waitFor(read); rep.Failure != nil || rep.Result.Lock.Owner != "me" {
		t.Errorf("read: %+v", rep)
	}
}

func TestRule3NothingIsAnsweredBeforeTheFirstEntry(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "a", "me", time.Minute)
	l.nodes[0].cut = true
	// The next leader's no-op commits, its first entry does not.
	var next *testNode
	for range 20 * testElectionTicks {
		l.pass(testTick)
		for _, n := range l.nodes[1:] {
			if n.r.leads() {
				next = n
			}
		}
		if next != nil {
			break
		}
	}
	if next == nil || next.r.leader.stage != leaderServing {
		t.Fatal("no next leader")
	}
	first, found := next.firstOfTerm()
	if !found || !first.First || first.Floor == 0 {
		t.Errorf("the term's first entry is %+v", first)
	}
}

// firstOfTerm decodes the first entry with data of the leader's term.
func (n *testNode) firstOfTerm() (command.Entry, bool) {
	last, _ := n.log.LastIndex()
	entries, _ := n.log.Entries(snapshot.FirstIndex+1, last+1, 1<<30)
	for _, e := range entries {
		if e.GetTerm() == n.r.term && len(e.GetData()) > 0 {
			ent, err := command.DecodeEntry(e.GetData())
			return ent, err == nil
		}
	}
	return command.Entry{}, false
}

func TestRule4OwnEntriesDoNotMoveTheBase(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	base := n.r.clock.base
	begun, stamp := l.now, n.r.clock.now()
	for i := range 100 {
		l.acquire(n, fmt.Sprint("lock", i), "me", time.Minute)
		l.pass(10 * testTick)
	}
	if n.r.clock.base != base {
		t.Error("the base has moved")
	}
	if got, want := time.Duration(n.r.clock.now()-stamp), l.now.Sub(begun); got != want {
		t.Errorf("counted %v of %v", got, want)
	}
}

func TestRule4BaseDiesWithTheTerm(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "a", "me", 30*time.Second)
	l.pass(time.Second)
	second, gap1 := l.failover(l.nodes[0]) // L1 → L2
	l.nodes[0].cut = false
	l.pass(3 * time.Second)
	if l.nodes[0].r.clock.leads {
		t.Fatal("the deposed leader still has a base")
	}
	second.cut = true // L2 → L1
	l.pass(3 * testTick)
	l.elect(l.nodes[0])
	const gap2 = 3 * testTick
	left := l.freedAfter("a", time.Minute)
	gaps := gap1 + gap2
	lived := 4*time.Second + gaps + left
	requireBetween(t, "lived", lived, 30*time.Second+gaps-testElection, 30*time.Second+gaps+testElection)
}

// Who leads twice on end, and nobody in between, goes on from its own last entry:
// not from the one that it anchored on before, which may lie behind a gap.
func TestRule4LeaderElectedAgainGoesOnFromItsOwnEntries(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "b", "me", time.Hour)
	l.pass(time.Second)
	cut := func(all bool) {
		for _, n := range l.nodes {
			n.cut = all
		}
	}
	cut(true)
	l.pass(time.Minute)
	cut(false)
	n := l.leader()
	l.acquire(n, "a", "me", 5*time.Second)
	if anchor, last := n.r.clock.anchor.stamp, n.r.table.Now(); anchor != last {
		t.Errorf("the anchor is %v, the leader's own last entry has %v", anchor, last)
	}
	l.pass(time.Second)
	for cut(true); n.r.leads(); {
		l.pass(testTick)
	}
	cut(false)
	begun := l.now
	l.elect(n)
	left := l.now.Sub(begun) + l.freedAfter("a", time.Minute)
	requireBetween(t, "lived after the second election", left, 4*time.Second-2*testElection-slack, 4*time.Second+testElection)
}

// A renewal that is left behind holds the stamp back, but not below one that was
// given.
func TestRule5StampIsNotBelowTheLast(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 2 * maxBatchCommands
	l.acquire(n, "a", "me", time.Minute)
	l.pass(time.Second)
	l.acquire(n, "b", "me", time.Minute)
	last := n.r.proposals.last
	l.pass(testTick)
	for range maxBatchCommands + 1 {
		late := l.submit(n, command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: 1, TTL: command.Span(time.Minute)})
		late.arrived = l.now.Add(-time.Second)
	}
	b, _ := n.r.proposals.fill(n.r.moment, &n.r.clock, &n.limits)
	if len(n.r.proposals.first) != 1 || b.entry.Stamp != last {
		t.Errorf("stamped %d behind %d, %d renewals are left behind", b.entry.Stamp, last, len(n.r.proposals.first))
	}
	n.r.dispatch(n.r.proposals.putBack(b))
	l.settle()
}

func TestRule5StampsNeverFallWithinTheLog(t *testing.T) {
	l := newHarness(t, 3)
	for round := range 6 {
		n := l.leader()
		for i := range 5 {
			l.acquire(n, fmt.Sprint(round, i), "me", time.Second)
			l.pass(7 * testTick)
		}
		l.failover(n)
		n.cut = false
		l.pass(2 * testTick) // it hears of its successor
	}
	n := l.leader()
	last, _ := n.log.LastIndex()
	entries, err := n.log.Entries(snapshot.FirstIndex+1, last+1, 1<<30)
	if err != nil {
		t.Fatal(err)
	}
	var stamp command.Time
	for _, e := range entries {
		if len(e.GetData()) == 0 {
			continue
		}
		ent, err := command.DecodeEntry(e.GetData())
		if err != nil {
			t.Fatal(err)
		}
		if ent.Stamp < stamp {
			t.Errorf("entry %d of term %d: stamp %d after %d", e.GetIndex(), e.GetTerm(), ent.Stamp, stamp)
		}
		stamp = ent.Stamp
	}
}

// A leader that is cut off with an entry that only one follower has: the
// follower becomes leader and commits it much later. The grant in it counts from
// when it could first be answered, never from the old stamp in real time.
func TestRule6DeposedLeadersLateEntryLivesLonger(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.pass(time.Second)
	old, heir, other := l.nodes[0], l.nodes[1], l.nodes[2]
	other.cut = true
	// The heir has the entry on disk, but its answer never arrives.
	c := l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: command.Span(5 * time.Second)})
	l.turn(old, 0)
	old.deaf = true
	l.turn(heir, 0)
	l.turn(heir, 0)
	old.cut = true
	l.pass(4 * time.Second) // nobody leads
	other.cut = false
	begun := l.now
	next := l.leader()
	if next != heir {
		t.Fatal("the one without the entry leads")
	}
	if heir.owner("a") != "me" {
		t.Fatal("the late entry is not committed")
	}
	left := l.now.Sub(begun) + l.freedAfter("a", time.Minute)
	requireBetween(t, "lived after it was committed", left, 5*time.Second-testElection, 5*time.Second+10*testElection)
	select {
	case <-c.Done:
		t.Errorf("the deposed leader answered: %+v", c.Reply)
	default:
	}
	old.cut, old.deaf = false, false
	l.pass(time.Second)
	if rep := waitFor(c); rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || rep.Timed {
		t.Errorf("when it sees its entry applied: %+v", rep)
	}
}

func TestOverwrittenCallIsMadeAgain(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	old := l.nodes[0]
	old.cut = true
	c := l.submit(old, command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1})
	l.turn(old, 0) // in its log and nowhere else
	l.turn(old, 0)
	l.leader()
	old.cut = false
	l.pass(time.Second)
	if rep := waitFor(c); rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("answer: %+v", rep)
	}
}

func TestRule7StampWhenAPeerComesUpAndBeforeAHandOver(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", 30*time.Second)
	l.pass(20 * time.Second)
	applied := n.r.applied
	n.r.OutboundUp(2, Cargo{Raft: true})
	l.settle()
	if n.r.applied != applied+1 {
		t.Errorf("a peer's stream came up: %d entries, want one", n.r.applied-applied)
	}
	l.pass(5 * time.Second)
	n.r.HandOver()
	l.settle()
	next := l.leader()
	if next == n {
		t.Fatal("the leadership was not handed over")
	}
	left := l.freedAfter("a", time.Minute)
	requireBetween(t, "lived", 25*time.Second+left, 30*time.Second-slack, 30*time.Second+slack+testElection)
}

// A member does not count the time for which it did not hear its leader, whatever became of
// their streams. It is told the time when it is heard again.
func TestRule7MemberThatWasCutOffCatchesUpWithTime(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "a", "me", 30*time.Second)
	l.nodes[1].cut = true
	l.pass(20 * time.Second)
	l.nodes[1].cut = false
	l.pass(time.Second)
	l.nodes[0].cut = true
	begun := l.now
	l.elect(l.nodes[1])
	left := l.now.Sub(begun) + l.freedAfter("a", time.Minute)
	requireBetween(t, "lived", 21*time.Second+left, 30*time.Second-slack, 30*time.Second+slack+testElection)
}

// Each direction has its own connection. The member's may break in a cut that the leader's survives.
func TestRule7MemberThatReturnsWithANewStreamCatchesUpWithTime(t *testing.T) {
	for _, carries := range []Cargo{{Raft: true}, {Calls: true}} {
		l := newHarness(t, 3)
		old, back := l.nodes[0], l.nodes[1]
		l.elect(old)
		l.acquire(old, "a", "me", 10*time.Second)
		back.cut = true
		l.pass(5 * time.Second)
		back.cut = false
		old.r.InboundUp(back.id, 2, carries)
		l.pass(time.Second)
		old.cut = true
		l.elect(back)
		left := l.freedAfter("a", time.Minute)
		requireBetween(t, fmt.Sprintf("lived with %+v", carries), 6*time.Second+left, 10*time.Second-slack, 10*time.Second+slack+testElection)
	}
}

func TestRule7HandOverToAMemberJustStarted(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", 30*time.Second)
	l.pass(20 * time.Second)
	l.boot(l.nodes[1])
	l.boot(l.nodes[2])
	n.r.HandOver()
	l.settle()
	next := l.leader()
	if next == n {
		t.Fatal("the leadership was not handed over")
	}
	left := l.freedAfter("a", time.Minute)
	requireBetween(t, "lived", 20*time.Second+left, 30*time.Second-slack, 30*time.Second+slack+testElection)
}

func TestRule7MemberJustStartedCatchesUpWithTime(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", 30*time.Second)
	l.pass(20 * time.Second)
	l.boot(l.nodes[1])                   // its anchor is as old as the last entry, its count began now
	n.r.OutboundUp(2, Cargo{Raft: true}) // the leader's stream to it comes up again
	l.settle()
	l.pass(2 * time.Second)
	l.nodes[2].cut = true // only the restarted one can follow
	n.cut = true
	l.nodes[2].cut = false
	begun := l.now
	l.leader()
	left := l.now.Sub(begun) + l.freedAfter("a", time.Minute)
	requireBetween(t, "lived", 22*time.Second+left, 30*time.Second-slack, 30*time.Second+5*testElection)
}

// A read tells an end by the leader's clock, and commits no entry. A holder's margin is a part
// of what is left, so it does not cover what a faster clock has gained since the last entry.
func TestRule8FasterSuccessorKeepsAnEndThatWasRead(t *testing.T) {
	const quiet = 100 * time.Second
	l := newHarness(t, 3)
	old := l.nodes[0]
	l.elect(old)
	l.acquire(old, "a", "me", quiet+time.Second)
	for range quiet / time.Second {
		for _, n := range l.nodes[1:] {
			n.r.clock.counted += time.Millisecond // 500 ppm fast, and the leader 500 ppm slow
		}
		l.pass(time.Second)
	}
	lock, _ := old.r.table.Info("a")
	told := old.r.clock.until(lock.End)
	l.failover(old)
	requireBetween(t, "left after the election", l.freedAfter("a", time.Minute), told-slack, told+slack+testElection)
}

func TestWholeClusterDowntimeIsNotCharged(t *testing.T) {
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	l.acquire(l.nodes[0], "a", "me", 10*time.Second)
	l.pass(4 * time.Second)
	for _, n := range l.nodes {
		n.r = nil
	}
	l.jump(time.Hour)
	for _, n := range l.nodes {
		n.stopped = true
	}
	for _, n := range l.nodes {
		l.boot(n)
	}
	for _, n := range l.nodes {
		n.stopped = false
	}
	begun := l.now
	l.leader()
	left := l.now.Sub(begun) + l.freedAfter("a", time.Minute)
	// The four quiet seconds before the end were in nobody's log.
	requireBetween(t, "lived after the restart", left, 10*time.Second-slack, 10*time.Second+10*testElection)
}

// The leader's disk hangs while a holder renews in time: the renewal's arrival
// decides, not the stamp under which it is at last proposed.
func TestRule10RenewalThatCameInTimeSurvivesASlowDisk(t *testing.T) {
	for _, renews := range []bool{true, false} {
		l := newHarness(t, 3)
		n := l.nodes[0]
		l.elect(n)
		got := l.acquire(n, "a", "me", time.Second)
		l.pass(900 * time.Millisecond)
		for _, m := range l.nodes {
			m.diskHung = true
		}
		l.submit(n, command.Command{Kind: command.Acquire, Lock: "b", Client: "other", Attempt: 1}) // in flight when the renewal comes
		l.settle()
		var renewal *Call
		if renews {
			renewal = l.submit(n, command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: got.Result.Lock.Version, TTL: command.Span(time.Second)})
		}
		l.pass(150 * time.Millisecond) // past the end
		for _, m := range l.nodes {
			m.diskHung = false
			l.flush(m)
		}
		l.settle()
		l.pass(2 * testTick)
		if held := n.owner("a") == "me"; held != renews {
			t.Errorf("renews=%v: held=%v", renews, held)
		}
		if renews {
			if rep := waitFor(renewal); rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
				t.Errorf("renewal: %+v", rep)
			}
		}
	}
}

// More renewals than an entry holds, with the pipeline full: the stamp of an
// entry must not be later than the arrival of the oldest renewal left behind.
func TestRule10RenewalsLeftBehindAreNotExpired(t *testing.T) {
	const locks = 3 * maxBatchCommands
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	tokens := make([]int64, locks)
	calls := make([]*Call, locks)
	for i := range calls {
		calls[i] = l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 1, TTL: command.Span(time.Second)})
	}
	l.settle()
	for i, c := range calls {
		tokens[i] = waitFor(c).Result.Lock.Version
	}
	l.pass(980 * time.Millisecond)
	for _, m := range l.nodes {
		m.diskHung = true
	}
	for i := range (maxInflight + 1) * maxBatchCommands {
		l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint("other", i), Client: "other", Attempt: 1})
	}
	l.settle()
	if got := len(n.r.proposals.flight); got != maxInflight {
		t.Fatalf("%d entries are in flight", got)
	}
	for i := range calls {
		calls[i] = l.submit(n, command.Command{Kind: command.Renew, Lock: fmt.Sprint(i), Client: "me", Version: tokens[i], TTL: command.Span(time.Second)})
	}
	l.pass(100 * time.Millisecond)
	for _, m := range l.nodes {
		m.diskHung = false
		l.flush(m)
	}
	l.settle()
	for i, c := range calls {
		if rep := waitFor(c); rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
			t.Fatalf("renewal %d: %+v", i, rep)
		}
	}
}

// The disk stalls for longer than other calls wait to be proposed. A repeat of the renewal
// could come after the end, so the leader keeps it.
func TestRule10RenewalOutwaitsTheHoldLimit(t *testing.T) {
	l := newHarness(t, 1)
	n := l.leader()
	token := l.acquire(n, "a", "me", time.Second).Result.Lock.Version
	n.diskHung = true
	for i := range maxInflight * maxBatchCommands {
		l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "other", Attempt: 1})
	}
	l.settle()
	renewal := l.submit(n, command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: token, TTL: command.Span(time.Second)})
	l.pass(HoldLimit + time.Second)
	n.diskHung = false
	l.flush(n)
	l.settle()
	if rep := waitFor(renewal); rep.Failure != nil || n.owner("a") != "me" {
		t.Errorf("renewal: %v; the lock is held by %q", rep.Failure, n.owner("a"))
	}
}

// The loop is late for its turn. It takes a forwarded call for the same lock first, and then
// a local renewal that has lain in the inbox since before the end.
func TestRule10RenewalIsNotOvertakenByALaterCall(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	token := l.acquire(n, "a", "me", time.Second).Result.Lock.Version
	l.pass(940 * time.Millisecond)
	renewal := &Call{
		Cmd:  command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: token, TTL: command.Span(time.Second)},
		Done: make(chan struct{}, 1), Patience: HoldLimit,
	}
	renewal.Arrive(l.now)
	l.jump(80 * time.Millisecond)
	n.r.Begin(l.now)
	n.r.Receive(n.r.now, 2, 1, frame.Forward{Kind: frame.Call, ID: 1, Cmd: command.Command{Kind: command.Release, Lock: "a", Client: "former", Version: 1}})
	n.r.Submit(renewal)
	l.settle()
	if rep := waitFor(renewal); rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("renewal: %v, %v", rep.Failure, rep.Result.Code)
	}
}

// A stalled leader: what was promoted after the stall has its whole TTL from then.
func TestPromotionAfterAStallCountsFromItsOwnStamp(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	l.acquire(n, "a", "me", time.Second)
	waiting := l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "you", Attempt: 1, Wait: true, TTL: command.Span(3 * time.Second)})
	l.settle()
	l.pass(900 * time.Millisecond)
	for _, m := range l.nodes {
		m.diskHung = true
	}
	l.pass(150 * time.Millisecond)
	for _, m := range l.nodes {
		m.diskHung = false
		l.flush(m)
	}
	l.settle()
	l.pass(testTick)
	rep := waitFor(waiting)
	if rep.Failure != nil || !rep.Timed {
		t.Fatalf("promotion: %+v", rep)
	}
	begun := l.now
	told := rep.At.Add(time.Duration(rep.Remaining)).Sub(begun)
	// The stamp is of when the end came, in the middle of the stall.
	requireBetween(t, "told", told, 3*time.Second-60*time.Millisecond-slack, 3*time.Second)
	requireBetween(t, "lived", l.freedAfter("a", time.Minute), told, told+slack)
}

func TestSweepOfTenThousandEnds(t *testing.T) {
	const locks = 10_000
	l := newHarness(t, 3)
	n := l.nodes[0]
	l.elect(n)
	for i := range locks {
		l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 1, TTL: command.Span(time.Second)})
	}
	l.settle()
	if got := n.r.table.HeldCount(); got != locks {
		t.Fatalf("%d locks are held", got)
	}
	before := n.r.applied
	l.pass(time.Second + testTick)
	if got := n.r.table.HeldCount(); got != 0 {
		t.Errorf("%d of %d ends are late", got, locks)
	}
	if entries := n.r.applied - before; entries > locks/1000+2 {
		t.Errorf("%d entries for the sweep", entries)
	}
	before = n.r.applied
	l.pass(time.Minute)
	if n.r.applied != before {
		t.Errorf("an idle log has grown by %d entries", n.r.applied-before)
	}
}

func TestClusterClockUnit(t *testing.T) {
	c := clusterClock{maxJump: time.Second}
	begun := time.Unix(500, 0)
	c.turn(begun)
	if c.turn(begun.Add(-time.Minute)) || c.counted != 0 {
		t.Error("a clock that goes back must count nothing")
	}
	c.turn(begun)
	if !c.turn(begun.Add(5*time.Second)) || c.counted != time.Second {
		t.Errorf("a jump counts %v", c.counted)
	}
	c.applied(100)
	c.heard()
	if stamp := c.rebase(); stamp != 100 {
		t.Errorf("rebase at the anchor: %d", stamp)
	}
	c.turn(begun.Add(5*time.Second + 2*time.Millisecond))
	if got := c.now(); got != 100+command.Time(2*time.Millisecond) {
		t.Errorf("now is %d", got)
	}
	if got := c.at(begun); got != 100 {
		t.Errorf("an instant before the base is %d", got)
	}
	if got := c.at(begun.Add(5*time.Second + time.Millisecond)); got != 100+command.Time(time.Millisecond) {
		t.Errorf("an instant of a moment ago is %d", got)
	}
	if got := c.until(c.now().Plus(7)); got != 7 {
		t.Errorf("until is %v", got)
	}
	if got := c.until(0); got != 0 {
		t.Errorf("until what has passed is %v", got)
	}
}

// What callers are told about the end of a grant. Whoever has a lock works until then, so
// the cluster must not give it to another before.

// onItsWay takes a lock at a leader, and stops when the others have the entry and the leader
// has not heard so. With first, the call has waited for the leader, and is in its first entry.
func (l *harness) onItsWay(first bool, ttl time.Duration) (leader *testNode, c *Call) {
	l.t.Helper()
	leader = l.nodes[0]
	acquire := command.Command{Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: command.Span(ttl)}
	if !first {
		l.elect(leader)
		c = l.submit(leader, acquire)
		l.turn(leader, 0)
	} else {
		l.elect(l.nodes[1])
		l.partition(true)
		l.pass(5 * testElection)
		c = l.submit(leader, acquire)
		l.partition(false)
		if err := leader.r.raw.Campaign(); err != nil {
			l.t.Fatal(err)
		}
		for i := 0; i < 100 && len(leader.r.proposals.flight) == 0; i++ {
			l.turn(l.nodes[1], 0)
			l.turn(l.nodes[2], 0)
			l.turn(leader, 0)
		}
	}
	if flight := leader.r.proposals.flight; len(flight) != 1 || len(flight[0].calls) != 1 || flight[0].entry.First != first {
		l.t.Fatalf("in flight: %+v", flight)
	}
	l.turn(l.nodes[1], 0)
	l.turn(l.nodes[2], 0)
	return leader, c
}

// partition cuts every member off from every other, or ends that.
func (l *harness) partition(cut bool) {
	for _, n := range l.nodes {
		n.cut = cut
	}
}

// end is the end of the grant in an answer, as localClient tells it.
func (rep *Reply) end() time.Time { return rep.At.Add(time.Duration(rep.Remaining)) }

// The next leader counts from when it has the entry, which may be long before the commit is
// known to the one who stamped it.
func TestEndCountsFromTheStampWhenAcknowledgementsAreLate(t *testing.T) {
	const late = 15 * testTick // too short to be a jump, long enough for an election
	for _, test := range []struct {
		first bool
		ttl   time.Duration
	}{{false, time.Second}, {true, time.Second}, {false, late - 2*testTick}} { // the last is over when it is answered
		first, ttl := test.first, test.ttl
		l := newHarness(t, 3)
		leader, c := l.onItsWay(first, ttl)
		stamped, acks := l.now, leader.inbox
		leader.inbox, leader.cut = nil, true
		l.pass(late)
		leader.inbox = acks
		l.turn(leader, 0)
		rep := waitFor(c)
		if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || !rep.Timed {
			t.Fatalf("first entry %v: %+v", first, rep)
		}
		if over := rep.end().Sub(stamped) - ttl; over != 0 {
			t.Errorf("first entry %v: the end is %v after the TTL since the stamp", first, over)
		}
	}
}

// Another leader may have given the lock away while this one was stopped.
func TestStoppedLeaderDoesNotSayWhatIsLeft(t *testing.T) {
	for _, first := range []bool{false, true} {
		l := newHarness(t, 3)
		leader, c := l.onItsWay(first, time.Minute)
		l.jump(time.Hour)
		l.turn(leader, 0)
		rep := waitFor(c)
		if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
			t.Fatalf("first entry %v: %+v", first, rep)
		}
		if rep.Timed || rep.Remaining > 0 {
			t.Errorf("first entry %v: an hour later a grant of a minute has %v", first, time.Duration(rep.Remaining))
		}
	}
}

// A leader's machine is suspended, and its clock with it, while no other can be elected. It
// goes on where it was, and says what is left by that clock. Whoever leads next must not
// have counted the silence.
func TestSilenceOfASuspendedLeaderIsNotCharged(t *testing.T) {
	l := newHarness(t, 3)
	leader, follower, third := l.nodes[0], l.nodes[1], l.nodes[2]
	l.elect(leader)
	l.acquire(leader, "a", "me", 10*time.Second)
	l.pass(time.Second)
	third.cut, leader.stopped = true, true
	l.pass(time.Minute)
	leader.stopped, leader.slept = false, time.Minute
	l.pass(time.Second)
	now := l.clockOf(leader)
	read := &Call{Read: ReadLock, Cmd: command.Command{Lock: "a"}, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: now, since: now}
	leader.r.Submit(read)
	l.settle()
	rep := waitFor(read)
	left := time.Duration(rep.Result.Lock.End - rep.Now)
	requireBetween(t, "told", left, 8*time.Second-slack, 8*time.Second+slack)
	leader.cut, third.cut = true, false
	l.elect(follower)
	if lived := l.freedAfter("a", time.Minute); lived < left {
		t.Errorf("told that %v are left, and the lock was free after %v", left, lived)
	}
}

// The leader says what is left when it answers. The member that had asked it hears that later.
func TestEndOfAForwardedCallCountsFromWhenItWasSent(t *testing.T) {
	const ttl, late = time.Second, 15 * testTick
	l := newHarness(t, 3)
	l.elect(l.nodes[0])
	token := l.acquire(l.nodes[0], "b", "me", ttl).Result.Lock.Version
	for name, cmd := range map[string]command.Command{
		"acquire": {Kind: command.Acquire, Lock: "a", Client: "me", Attempt: 1, TTL: command.Span(ttl)},
		"renew":   {Kind: command.Renew, Lock: "b", Client: "me", Version: token, TTL: command.Span(ttl)},
	} {
		asked := l.nodes[1]
		sent, c := l.now, l.submit(asked, cmd)
		for range 2 {
			l.turn(asked, 0)
			l.turn(l.nodes[2], 0)
			l.turn(l.nodes[0], 0)
		}
		answer := asked.calls
		if asked.calls = nil; len(answer) != 1 || answer[0].msg.Kind != frame.Result {
			t.Fatalf("%s: the leader has answered %+v", name, answer)
		}
		l.pass(late)
		asked.calls = answer
		l.turn(asked, 0)
		rep := waitFor(c)
		if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || !rep.Timed {
			t.Fatalf("%s: %+v", name, rep)
		}
		if got := rep.end().Sub(sent); got != ttl {
			t.Errorf("%s: the end is %v after the call was sent, want %v", name, got, ttl)
		}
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
