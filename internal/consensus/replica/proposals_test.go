package replica

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

var begun = time.Unix(1000, 0)

// at is a moment so long after the calls of these tests have arrived.
func at(d time.Duration) moment { return moment{now: begun.Add(d), requestTimeout: 30 * time.Second} }

func arrived(kind command.Kind, client string) *Call {
	c := &Call{Cmd: command.Command{Kind: kind, Lock: "a", Client: client, Wait: true}, Patience: HoldLimit}
	c.Arrive(begun)
	return c
}

func requireExits(t *testing.T, got []exit, want ...exit) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("the exits are %v, want %v", got, want)
	}
}

// inFlight proposes calls as the entry at index 5 of term 2.
func inFlight(calls ...*Call) *proposals {
	p := &proposals{}
	for _, c := range calls {
		p.add(c)
	}
	b, _ := p.fill(at(0), &clusterClock{last: begun}, &testLimits)
	b.term, b.index = 2, 5
	p.proposed(b)
	return p
}

func TestProposalsSkipCallsThatWereGivenUp(t *testing.T) {
	var p proposals
	left, acquire, release := arrived(command.Acquire, "left"), arrived(command.Acquire, "me"), arrived(command.Release, "you")
	for _, c := range []*Call{left, acquire, release} {
		p.add(c)
	}
	left.Cancel()
	b, late := p.fill(at(0), &clusterClock{last: begun}, &testLimits)
	if !slices.Equal(b.calls, []*Call{release, acquire}) || !slices.Equal(late, []*Call{left}) || p.waiting() != 0 {
		t.Errorf("the batch has %v, late are %v, %d wait", b.calls, late, p.waiting())
	}
}

func TestProposalsThatAreOverwritten(t *testing.T) {
	own, left, forwarded := arrived(command.Acquire, "own"), arrived(command.Acquire, "left"), arrived(command.Acquire, "forwarded")
	forwarded.from = 2
	p := inFlight(own, left, forwarded)
	left.Cancel()
	if b, exits := p.settle(4, 2, begun); b != nil || exits != nil {
		t.Errorf("an earlier entry settles %v, %v", b, exits)
	}
	_, exits := p.settle(5, 3, begun)
	requireExits(t, exits, exit{call: own}, exit{left, failure.NotProposed}, exit{forwarded, failure.Elsewhere})
}

func TestProposalsExpireButStayInFlight(t *testing.T) {
	c := arrived(command.Acquire, "me")
	p := inFlight(c)
	requireExits(t, p.expire(at(30*time.Second)))
	requireExits(t, p.expire(at(31*time.Second)), exit{c, failure.TimedOut})
	if b, _ := p.settle(5, 2, begun); b == nil {
		t.Error("its entry is not recognised any more")
	}
}

func TestRenewalsAreSortedOnceForABatch(t *testing.T) {
	var p proposals
	var calls []*Call
	for i := range 3 {
		c := arrived(command.Renew, "me")
		c.arrived = begun.Add(-time.Duration(i))
		p.add(c)
		calls = append(calls, c)
	}
	if !slices.Equal(p.first, calls) {
		t.Error("a new call has moved the others")
	}
	slices.Reverse(calls)
	if b, _ := p.fill(at(0), &clusterClock{}, &testLimits); !slices.Equal(b.calls, calls) {
		t.Error("the batch is not sorted by arrival")
	}
}

// What was proposed may yet be applied: nobody is told that it was not.
func TestProposedCallThatRunsOutOfTimeIsUnknown(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	for _, other := range l.nodes {
		other.cut = true
	}
	c := l.submit(n, acquireOf("a", "me"))
	l.settle()
	l.pass(31 * time.Second)
	if rep, ok := repliedTo(c); !ok || rep.Failure == nil || rep.Failure.Outcome != failure.OutcomeUnknown {
		t.Errorf("%+v, %t", rep, ok)
	}
}

// A deposed leader may need a snapshot before it sees what became of its entries. That can take
// minutes, and TTLs run at its successor. So its calls end early, to be repeated there.
func TestProposedCallsDoNotWaitForACatchUp(t *testing.T) {
	l := newHarness(t, 3)
	old := l.leader()
	l.pass(2 * testElection)
	old.cut = true
	change := &Call{Change: &membership.Request{Change: membership.Change{Kind: membership.Add, Name: "n4"}}, Patience: HoldLimit, Done: make(chan struct{}, 1)}
	change.Arrive(l.now)
	old.r.Submit(change)
	calls := []*Call{change, l.submit(old, acquireOf("a", "me"))}
	l.settle()
	l.leader()
	l.pass(5 * testElection)

	old.cut, old.refuses = false, raftpb.MsgApp
	l.pass(2 * testElection)
	for _, c := range calls {
		if c.stage != stageProposed {
			t.Fatalf("a write may take so long, and a call ends with %+v", c.Reply.Failure)
		}
	}
	l.pass(testElection)
	for _, c := range calls {
		if rep, ok := repliedTo(c); !ok || rep.Failure != failure.LeaderLost {
			t.Errorf("answered %t, %+v", ok, rep.Failure)
		}
	}

	repeat := acquireOf("a", "me")
	repeat.Attempt++
	if rep := l.do(old, repeat); rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK || !rep.Timed {
		t.Errorf("the repeat: %+v", rep)
	}
}

// Renewals and releases come before the acquires that were there already, and
// have places of their own.
func TestUrgentCallsGoFirst(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	n.limits.Pending = 20
	l.elect(n)
	kept := l.acquire(n, "kept", "me", time.Minute).Result.Lock.Version
	n.diskHung, l.nodes[1].diskHung, l.nodes[2].diskHung = true, true, true
	l.submit(n, command.Command{Kind: command.Acquire, Lock: "first", Client: "me", Attempt: 1}) // an entry in flight: the rest gathers
	l.settle()
	var acquires []*Call
	for i := range 40 {
		acquires = append(acquires, l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 1}))
	}
	renewal := l.submit(n, command.Command{Kind: command.Renew, Lock: "kept", Client: "me", Version: kept, TTL: command.Span(time.Minute)})
	refused := 0
	for _, c := range acquires {
		if rep, ok := repliedTo(c); ok {
			if rep.Failure != failure.Overloaded {
				t.Errorf("an acquire: %+v", rep.Failure)
			}
			refused++
		}
	}
	if refused != 21 {
		t.Errorf("%d acquires are refused, want those beyond 20 with the one in flight", refused)
	}
	b, _ := n.r.proposals.fill(n.r.moment, &n.r.clock, &n.limits)
	if len(b.calls) != 20 || b.calls[0] != renewal {
		t.Error("the renewal does not come first")
	}
	n.r.dispatch(n.r.proposals.putBack(b))
	for _, m := range l.nodes {
		m.diskHung = false
	}
	l.pass(testTick)
	if rep, ok := repliedTo(renewal); !ok || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("the renewal: %+v", rep)
	}
	if left := n.r.intake.load; left != ([lanes]load{}) {
		t.Errorf("the load is %+v when all is done", left)
	}
	l.acquire(n, "after", "me", time.Minute)
}

// Large calls do not wait for the entry in flight when they fill one of their own.
func TestLargeCallsFillABatch(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	for _, m := range l.nodes {
		m.diskHung = true
	}
	large := command.Metadata{{Key: "k", Value: strings.Repeat("v", 8<<10)}}
	for i := range 100 { // some 800 kB
		l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 1, Metadata: large})
	}
	n.r.propose()
	if flight, waiting := len(n.r.proposals.flight), n.r.proposals.waiting(); flight < 3 || waiting == 0 {
		t.Errorf("%d entries are in flight, %d calls wait", flight, waiting)
	}
}

// No entry takes more calls or bytes than others can wait for.
func TestBatchesAreBounded(t *testing.T) {
	l := newHarness(t, 1)
	n := l.leader()
	n.limits.Pending = 10 * maxBatchCommands
	filled := func(waiting int, data command.Metadata) (calls, bytes int) {
		n.r.Begin(l.now)
		for i := range waiting {
			n.r.Submit(&Call{
				Cmd:  command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 1, Metadata: data},
				lane: laneNormal, arrived: l.now, since: l.now, Patience: time.Minute, Done: make(chan struct{}, 1),
			})
		}
		b, _ := n.r.proposals.fill(n.r.moment, &n.r.clock, &n.limits)
		calls, bytes = len(b.calls), len(command.AppendEntry(nil, &b.entry))
		n.r.dispatch(n.r.proposals.putBack(b))
		l.pass(testTick)
		if left := n.r.proposals.waiting(); left != 0 {
			t.Errorf("%d calls wait still", left)
		}
		return calls, bytes
	}
	if calls, _ := filled(maxBatchCommands+1, nil); calls != maxBatchCommands {
		t.Errorf("a batch of %d calls", calls)
	}
	large := command.Metadata{{Key: "k", Value: strings.Repeat("v", 8<<10)}}
	if calls, bytes := filled(64, large); calls == 0 || calls == 64 || bytes > maxBatchBytes {
		t.Errorf("a batch of %d large calls, %d bytes", calls, bytes)
	}
}

// Nobody repeats the request to end a grant whose caller has gone. So it must outlast the
// acquires before it, which may wait for HoldLimit.
func TestUnheardGrantEndsBehindABacklog(t *testing.T) {
	for _, test := range []struct {
		name           string
		atFollower     bool
		requestTimeout time.Duration
	}{
		{"at a follower", true, 30 * time.Second},
		{"at the leader, with a short request timeout", false, time.Second},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := newHarness(t, 3)
			n := l.leader()
			from := n
			if test.atFollower {
				from = l.nodes[n.id%3]
			}
			n.r.requestTimeout = test.requestTimeout
			gone := l.submit(from, command.Command{Kind: command.Acquire, Lock: "a", Client: "gone", Attempt: 1, TTL: command.Span(time.Hour)})
			l.pass(testTick)
			n.diskHung = true
			l.submit(n, command.Command{Kind: command.Acquire, Lock: "b", Client: "busy", Attempt: 1}) // an entry in flight: the rest gathers
			l.settle()
			from.r.Leave(gone, frame.Disconnected)
			l.settle()
			l.jump(HoldLimit + testTick) // as long as a backlog can take
			n.diskHung = false
			l.pass(2*time.Second + testElection)
			if owner := n.owner("a"); owner != "" {
				t.Errorf("%q has kept the lock", owner)
			}
		})
	}
}

// The table keeps the place or the grant of a caller who has gone for only 2 s. A backlog of
// acquires can take longer, so a claim must not wait behind it.
func TestClaimPassesABacklog(t *testing.T) {
	for _, test := range []struct {
		name                string
		granted, atFollower bool
	}{
		{"of a place", false, false},
		{"of a place, at a follower", false, true},
		{"of a grant", true, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := newHarness(t, 3)
			n := l.leader()
			from := n
			if test.atFollower {
				from = l.nodes[n.id%3]
			}
			token := l.acquire(n, "a", "holder", time.Hour).Result.Lock.Version
			release := command.Command{Kind: command.Release, Lock: "a", Client: "holder", Version: token}
			wait := command.Command{Kind: command.Acquire, Lock: "a", Client: "first", Request: "r", Attempt: 1, Wait: true}
			gone := l.submit(n, wait)
			l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "second", Attempt: 1, Wait: true})
			l.settle()
			n.r.Leave(gone, frame.Disconnected)
			l.settle()
			if test.granted {
				l.do(n, release)
			}
			wait.Attempt = 2
			l.behindBacklog(n, func() { l.submit(from, wait) })
			l.do(n, release)
			if owner := n.owner("a"); owner != "first" {
				t.Errorf("%q has the lock", owner)
			}
		})
	}
}

// After a leader change, claims arrive before the first entry has detached their waiters.
func TestClaimAtANewLeaderPassesABacklog(t *testing.T) {
	l := newHarness(t, 3)
	old := l.leader()
	next := l.nodes[old.id%3]
	token := l.acquire(old, "a", "holder", time.Hour).Result.Lock.Version
	wait := command.Command{Kind: command.Acquire, Lock: "a", Client: "first", Request: "r", Attempt: 1, Wait: true}
	l.submit(old, wait)
	l.submit(old, command.Command{Kind: command.Enqueue, Lock: "a", Client: "second"})
	l.settle()
	old.r.HandOver()
	for range 20 {
		for _, n := range l.nodes {
			if !next.r.leads() {
				l.turn(n, 0)
			}
		}
	}
	if !next.r.leads() || next.r.leader.serving() {
		t.Fatal("the successor is not about to serve")
	}
	wait.Attempt = 2
	l.behindBacklog(next, func() {
		l.submit(next, wait)
		l.submit(next, command.Command{Kind: command.Release, Lock: "a", Client: "holder", Version: token})
	})
	if owner := next.owner("a"); owner != "first" {
		t.Errorf("%q has the lock", owner)
	}
}

// A claim can also arrive while the entry that tells of its caller's loss is on its way.
func TestClaimThatComesBeforeTheDetachPassesABacklog(t *testing.T) {
	for name, granted := range map[string]bool{"of a place": false, "of a grant": true} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 3)
			n := l.leader()
			token := l.acquire(n, "a", "holder", time.Hour).Result.Lock.Version
			release := command.Command{Kind: command.Release, Lock: "a", Client: "holder", Version: token}
			wait := command.Command{Kind: command.Acquire, Lock: "a", Client: "first", Request: "r", Attempt: 1, Wait: true}
			gone := l.submit(n, wait)
			l.do(n, command.Command{Kind: command.Enqueue, Lock: "a", Client: "second"})
			if granted {
				l.do(n, release)
			}
			n.r.Leave(gone, frame.Disconnected)
			wait.Attempt = 2
			l.behindBacklog(n, func() { l.submit(n, wait) })
			l.do(n, release)
			if owner := n.owner("a"); owner != "first" {
				t.Errorf("%q has the lock", owner)
			}
		})
	}
}

// Repeats of one wait all count as claims. They must not keep every other acquire from the log.
func TestFloodOfClaimsLeavesRoomForOthers(t *testing.T) {
	for name, size := range map[string]int{"by number": 0, "by bytes": 10 << 10} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 1)
			n := l.leader()
			l.acquire(n, "a", "holder", time.Hour)
			wait := command.Command{Kind: command.Acquire, Lock: "a", Client: "busy", Request: "r", Attempt: 1, Wait: true}
			l.submit(n, wait)
			l.settle()
			wait.Attempt, wait.Metadata = 2, command.Metadata{{Key: "k", Value: strings.Repeat("v", size)}}
			other := l.submit(n, command.Command{Kind: command.Acquire, Lock: "b", Client: "other", Attempt: 1})
			for range 2 * maxBatchCommands {
				l.submit(n, wait)
			}
			b, _ := n.r.proposals.fill(n.r.moment, &n.r.clock, &n.limits)
			if !slices.Contains(b.calls, other) {
				t.Error("the batch has only claims")
			}
			if last := b.calls[len(b.calls)-1]; !b.calls[0].claims || !last.claims {
				t.Error("the claims do not come first, or do not get the room that is left")
			}
			n.r.dispatch(n.r.proposals.putBack(b))
		})
	}
}

// A flood of releases leaves room for calls that are older than the releases left behind.
// A newer call must wait: the entry's stamp is before its arrival, so its grant would end early.
func TestFloodOfReleasesLeavesRoomForOlderCalls(t *testing.T) {
	for name, size := range map[string]int{"by number": 1, "by bytes": 256} {
		t.Run(name, func(t *testing.T) {
			l := newHarness(t, 1)
			n := l.leader()
			id := strings.Repeat("x", size)
			flood := func(batches int) {
				for range batches * maxBatchCommands {
					l.submit(n, command.Command{Kind: command.Release, Lock: id, Client: id, Version: 1})
				}
				l.pass(time.Millisecond)
			}
			n.diskHung = true
			flood(maxInflight)
			older := l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "other", Attempt: 1})
			flood(2)
			newer := l.submit(n, command.Command{Kind: command.Acquire, Lock: "b", Client: "other", Attempt: 1})
			p := &n.r.proposals
			for len(p.first) > 0 {
				b, _ := p.fill(n.r.moment, &n.r.clock, &n.limits)
				if len(p.first) > 0 && slices.Contains(b.calls, newer) {
					t.Fatal("an entry has an acquire that arrived after its stamp")
				}
				if len(p.first) == 0 && slices.Contains(b.calls, older) {
					t.Error("the acquire has waited for all later releases")
				}
			}
			if older.stage != stageProposed {
				t.Error("the batches have only releases")
			}
		})
	}
}

// A wait that returns to its queue is charged for the time behind a flood. The entry's stamp
// is from before that time, and must not charge it again.
func TestResumedWaitInAFloodOfReleasesEndsOnTime(t *testing.T) {
	const timeout, kept = 3 * time.Second, time.Second
	l := newHarness(t, 1)
	n := l.leader()
	l.acquire(n, "a", "holder", time.Hour)
	flood := func(batches int) {
		for range batches * maxBatchCommands {
			l.submit(n, command.Command{Kind: command.Release, Lock: "x", Client: "x", Version: 1})
		}
	}
	n.diskHung = true
	flood(maxInflight)
	l.settle()
	c := l.submit(n, command.Command{Kind: command.Acquire, Lock: "a", Client: "other", Request: "r", Attempt: 2, Wait: true, Timeout: command.Span(timeout)})
	c.Resumes = true
	flood(2)
	l.pass(kept)
	n.diskHung = false
	l.pass(timeout - kept - testTick)
	if rep, ok := repliedTo(c); ok {
		t.Fatalf("before its time: %v, %+v", rep.Result.Code, rep.Failure)
	}
	l.pass(testElection)
	if rep, ok := repliedTo(c); !ok || rep.Result.Code != pb.ErrorCode_TIMEOUT {
		t.Errorf("after its time: answered %t, %v", ok, rep.Result.Code)
	}
}

// A claim whose caller leaves needs a command that detaches its waiter. Such commands have no
// limit and no timeout, and get less of a batch than the claims that cause them.
func TestClaimsThatLeaveBuildNoBacklog(t *testing.T) {
	const write, writes = 100 * time.Millisecond, 3
	l := newHarness(t, 1)
	n := l.leader()
	l.acquire(n, "a", "holder", time.Hour)
	wait := command.Command{Kind: command.Acquire, Lock: "a", Client: "busy", Request: "r", Attempt: 2, Wait: true}
	claims := []*Call{l.submit(n, wait)}
	l.settle()
	leave := func() {
		for _, c := range claims {
			if c.Cancel() {
				n.r.Leave(c, frame.Disconnected)
			}
		}
		claims = nil
	}
	n.diskHung = true
	for range writes {
		leave()
		for range maxInflight * maxBatchCommands * 3 / 4 {
			claims = append(claims, l.submit(n, wait))
		}
		l.flush(n)
		l.pass(write)
	}
	l.pass(testTick)
	if got := len(n.r.proposals.queue); got > 1 {
		t.Errorf("%d commands wait to detach one waiter", got)
	}
	leave()
	n.diskHung = false
	l.pass(write)
	if !n.isDetached(&wait) {
		t.Error("the last caller has left, and the waiter is not detached")
	}
	if got := len(n.r.proposals.departures); got != 0 {
		t.Errorf("%d departures are kept", got)
	}
}
