package replica

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/pb"
)

// withoutQuorum is a harness whose leader gets nothing committed and stays that serves:
// one member is stopped, the other one hears it, and its disk hangs.
func withoutQuorum(t *testing.T) (l *harness, leader, follower *testNode) {
	l = newHarness(t, 3)
	leader = l.leader()
	follower = l.nodes[leader.id%3]
	l.acquire(leader, "a", "holder", time.Minute)
	l.pass(2 * testTick)
	l.nodes[follower.id%3].stopped = true
	follower.diskHung = true
	return l, leader, follower
}

// reborn starts a member again. Its disk has lost nothing that it acknowledged.
func (l *harness) reborn(n, leader *testNode) {
	l.t.Helper()
	n.life++
	l.boot(n)
	for range testElectionTicks {
		if n.r.lead == leader.id {
			return
		}
		l.pass(testTick)
	}
	l.t.Fatal("the member that was born again hears no leader")
}

// The answer to a call of an earlier life is not taken for that to a call of ours.
func TestAnswerToAnEarlierLifeIsNotTaken(t *testing.T) {
	l, leader, follower := withoutQuorum(t)
	old := l.submit(follower, acquireOf("old", "old"))
	l.settle()
	l.reborn(follower, leader)
	again := l.submit(follower, acquireOf("new", "new"))
	l.settle()
	for _, c := range []*Call{old, again} {
		if rep, ok := repliedTo(c); ok {
			t.Fatalf("answered without a majority: %+v", rep)
		}
	}
	follower.diskHung = false
	l.flush(follower)
	l.pass(2 * testElection)
	rep, ok := repliedTo(again)
	if !ok || rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || rep.Result.Lock.ID != "new" {
		t.Errorf("%+v, %t", rep, ok)
	}
	if leader.r.leader.stage != leaderServing || leader.owner("old") != "old" {
		t.Errorf("the call of the earlier life did not come through: stage %d, owner %q", leader.r.leader.stage, leader.owner("old"))
	}
}

// A member that is told that a call of an earlier life waits says that nobody waits
// for it: or its lock would be granted to nobody, for its whole TTL.
func TestWaitOfAnEarlierLifeIsLeft(t *testing.T) {
	l, leader, follower := withoutQuorum(t)
	wait := acquireOf("a", "gone")
	wait.Wait, wait.Timeout, wait.Request = true, command.Span(time.Minute), "r"
	l.submit(follower, wait)
	l.settle()
	l.reborn(follower, leader)
	follower.diskHung = false
	l.flush(follower)
	l.pass(testElection)
	if !leader.isDetached(&wait) || len(leader.r.waiters.attached) != 0 || len(leader.r.waiters.forwarded) != 0 {
		t.Errorf("it is detached: %t; %d calls wait, %d of others", leader.isDetached(&wait), len(leader.r.waiters.attached), len(leader.r.waiters.forwarded))
	}
}

// A grant's metadata is up to ten thousand bytes: it goes to another member only for
// callers who are shown it, and not with each of thousands of refusals.
func TestRefusalsTravelWithoutMetadata(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	take := acquireOf("a", "me")
	take.Metadata = command.Metadata{{Key: "k", Value: "v"}}
	grant := l.do(from, take).Result
	renew := command.Command{Kind: command.Renew, Lock: "a", Client: "me", Version: grant.Lock.Version, TTL: command.Span(time.Minute)}
	for what, got := range map[string]command.Result{"grant": grant, "renewal": l.do(from, renew).Result} {
		if got.Code != pb.ErrorCode_OK || len(got.Lock.Metadata) != 1 {
			t.Errorf("the %s: %+v", what, got)
		}
	}
	renew.Client = "you"
	for _, cmd := range []command.Command{acquireOf("a", "you"), renew} {
		got := l.do(from, cmd).Result
		if got.Code == pb.ErrorCode_OK || got.Lock.Owner != "me" || got.Lock.Version != grant.Lock.Version {
			t.Errorf("the refusal: %+v", got)
		}
		if got.Lock.Metadata != nil {
			t.Errorf("%v comes with %d entries of metadata", got.Code, len(got.Lock.Metadata))
		}
	}
}

// The answers to renewals and releases may overtake those to calls that come in crowds.
func TestAnswersToCrowdsYield(t *testing.T) {
	for kind, want := range map[command.Kind]bool{
		command.Acquire: true, command.Enqueue: true, command.Withdraw: true, command.Detach: true,
		command.Renew: false, command.Release: false,
	} {
		if got := answerTo(&Call{Cmd: command.Command{Kind: kind}}, &Reply{}).Yields; got != want {
			t.Errorf("the answer to a command of kind %d yields: %t", kind, got)
		}
	}
}

// After an election a member may have thousands of calls for the new leader. It sends
// what that can propose soon, and the rest as answers come; renewals do not wait behind
// acquires.
func TestLeaderIsSentWhatItHasRoomFor(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	kept := l.acquire(from, "kept", "me", time.Minute).Result.Lock.Version
	full := fullMetadata()
	var calls []*Call
	for i := range 2 * maxSentBytes / 10_000 {
		take := acquireOf(fmt.Sprint(i), "me")
		take.Metadata = full
		calls = append(calls, l.submit(from, take))
	}
	calls = append(calls, l.submit(from, command.Command{Kind: command.Renew, Lock: "kept", Client: "me", Version: kept, TTL: command.Span(time.Minute)}))
	n.stopped = true
	l.turn(from, 0)
	size, renewals := 0, 0
	for _, c := range n.calls {
		size += c.msg.Size()
		if c.msg.Cmd.Kind == command.Renew {
			renewals++
		}
	}
	if size < maxSentBytes || size > maxSentBytes+maxSentBytes/10 || renewals != 1 {
		t.Errorf("the leader is sent %d bytes at once, want about %d; %d renewals", size, maxSentBytes, renewals)
	}
	n.stopped = false
	l.settle()
	for i, c := range calls {
		if rep, ok := repliedTo(c); !ok || rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
			t.Fatalf("call %d of %d: %+v, %t", i, len(calls), rep.Failure, ok)
		}
	}
	if left := from.r.forwards.sent; left != ([lanes]load{}) {
		t.Errorf("when all is answered, %+v counts as sent", left)
	}
}

// A call that was sent stays on its way when its caller leaves. If that made room, callers
// with short deadlines would fill a slow link, and renewals would wait behind their calls.
func TestCallsThatWereGivenUpKeepTheirRoom(t *testing.T) {
	for name, end := range map[string]func(l *harness, n, from *testNode){
		"answered": func(l *harness, n, _ *testNode) {
			n.stopped = false
			l.settle()
		},
		"not sent": func(_ *harness, n, from *testNode) {
			for _, c := range n.calls {
				from.r.Unsent(c.msg.ID)
			}
		},
		"stream lost": func(_ *harness, n, from *testNode) { from.r.OutboundDown(n.id, Cargo{Calls: true}) },
		"overdue": func(l *harness, _, from *testNode) {
			l.jump(2 * from.r.requestTimeout)
			l.turn(from, 1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			n := l.leader()
			from := l.nodes[n.id%3]
			n.stopped = true
			full := fullMetadata()
			for i := range 2 * maxSentBytes / 10_000 {
				take := acquireOf(fmt.Sprint(i%10), fmt.Sprint(i))
				take.Wait, take.Metadata = i%3 > 0, full
				c := l.submit(from, take)
				l.turn(from, 0)
				if c.Cancel() {
					from.r.Leave(c, frame.Cancelled)
				}
			}
			l.turn(from, 0)
			size := 0
			for _, c := range n.calls {
				size += c.msg.Size()
			}
			if size > maxSentBytes+maxSentBytes/10 {
				t.Errorf("the leader is sent %d bytes before it answers, want about %d", size, maxSentBytes)
			}
			end(l, n, from)
			if left := from.r.forwards.sent; left != ([lanes]load{}) {
				t.Errorf("in the end, %+v counts as sent", left)
			}
		})
	}
}

// fullMetadata is the most that a call may carry: about 10 kB.
func fullMetadata() (full command.Metadata) {
	for i := range input.MaxEntries {
		full = append(full, command.Pair{Key: fmt.Sprintf("%064d", i), Value: strings.Repeat("v", input.MaxValue)})
	}
	return full
}

// A plain Acquire is held up until its leader leads again. Its repeat is refused meanwhile. The
// table does not remember a plain call, so the leader must not propose it.
func TestRefusedPlainAcquireIsNotGrantedLater(t *testing.T) {
	l := newHarness(t, 3)
	first, follower := l.leader(), l.node(2)
	grant := l.acquire(first, "a", "me", time.Hour).Result.Lock
	try := acquireOf("a", "you")
	c := l.submit(follower, try)
	l.turn(follower, 0)
	late := first.calls
	first.calls = nil
	l.elect(l.node(3))
	l.pass(partingTicks * testTick)
	if rep, _ := repliedTo(c); len(late) != 1 || rep.Failure != failure.LeaderLost {
		t.Fatalf("%d calls are held up, and the answer is %+v", len(late), rep.Failure)
	}
	try.Attempt++
	if code := l.do(follower, try).Result.Code; code != pb.ErrorCode_LOCK_HELD {
		t.Fatalf("the repeat gets %v", code)
	}
	l.do(follower, command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: grant.Version})
	l.elect(first)
	first.calls = late
	l.settle()
	if owner := first.owner("a"); owner != "" {
		t.Errorf("%s holds the lock, although the call was refused", owner)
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

// A second question to the leader would double the time of each hand-over of a hot lock.
func TestGrantAtAFollowerIsTimedAfterAWait(t *testing.T) {
	const ms = time.Millisecond
	for _, want := range []struct {
		ttl, wait time.Duration
		timed     bool
	}{{30 * time.Second, 200 * ms, true}, {30 * time.Second, 2 * time.Second, true}, {time.Hour, 600 * ms, true}, {200 * ms, 2 * time.Second, false}} {
		l := newHarness(t, 3)
		leader := l.leader()
		held := l.acquire(leader, "a", "other", time.Hour).Result.Lock
		sent, wait := l.now, labWait("a", "me")
		wait.TTL = command.Span(want.ttl)
		c := l.submit(l.node(3), wait)
		l.settle()
		l.pass(want.wait)
		l.do(leader, command.Command{Kind: command.Release, Lock: "a", Client: "other", Version: held.Version})
		rep, ok := repliedTo(c)
		if end := rep.At.Add(time.Duration(rep.Remaining)); !ok || rep.Timed != want.timed || !end.Before(sent.Add(want.wait+want.ttl)) {
			t.Errorf("%+v: answered %t, timed %t, and ends %v after it was sent", want, ok, rep.Timed, end.Sub(sent))
		}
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

// An entry that is too large for a frame reaches no follower, and nothing behind it is committed.
// So a peer must not choose how large a command is.
func TestPeerGetsNoLargeCommandIntoTheLog(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	pairs := slices.Repeat(command.Metadata{{Key: "k", Value: large[:256]}}, 4096)
	for name, m := range map[string]frame.Forward{
		"a release with metadata":  {Kind: frame.Call, Cmd: command.Command{Kind: command.Release, Lock: "a", Client: "me", Version: 1, Metadata: pairs}},
		"a grant that nobody took": {Kind: frame.Result, Result: command.Result{Code: pb.ErrorCode_OK, Claim: 1, Lock: command.Lock{ID: large, Owner: "me", Version: 1}}},
	} {
		l := newHarness(t, 3)
		leader := l.leader()
		before := leader.r.snapshots.policy.total
		leader.calls = append(leader.calls, testForward{leader.id%3 + 1, m})
		l.settle()
		if grown := leader.r.snapshots.policy.total - before; grown > maxBatchBytes {
			t.Errorf("%s: the log has grown by %d bytes", name, grown)
		}
	}
}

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

// A call at a leader that cannot be asked any more has an unknown outcome.
func TestCallAtALostLeaderIsUnknown(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	n.stopped = true
	c := l.submit(from, acquireOf("a", "me"))
	l.turn(from, 0)
	from.r.Begin(l.now)
	from.r.OutboundDown(n.id, Cargo{Calls: true})
	if rep, ok := repliedTo(c); !ok || rep.Failure == nil || rep.Failure.Outcome != failure.OutcomeUnknown {
		t.Errorf("%+v, %t", rep, ok)
	}
}

func TestGrantCountsFromTheEndOfItsWaitAtTheLeader(t *testing.T) {
	const ttl, ms = 30 * time.Second, time.Millisecond
	for name, c := range map[string]struct {
		waited, took, wantAt time.Duration
		wantTimed            bool
	}{
		"a long wait":                  {50 * time.Second, 50*time.Second + 2*ms, 49900 * ms, true},
		"a late answer":                {time.Second, 2 * time.Second, 998 * ms, false},
		"too much drift":               {500 * time.Second, 500 * time.Second, 499 * time.Second, false},
		"this clock has stood still":   {time.Minute, time.Second, 0, false},
		"a short wait that is untold":  {0, 200 * ms, 0, true},
		"a longer wait that is untold": {0, 400 * ms, 0, false},
	} {
		sent := time.Unix(1000, 0)
		rep := Reply{At: sent, Remaining: command.Span(ttl), Timed: true}
		if rep.addWait(c.waited, sent.Add(c.took)); rep.At.Sub(sent) != c.wantAt || rep.Timed != c.wantTimed {
			t.Errorf("%s: it counts from %v, and Timed is %v", name, rep.At.Sub(sent), rep.Timed)
		}
	}
}
