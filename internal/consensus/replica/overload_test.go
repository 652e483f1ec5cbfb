package replica

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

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

// Callers that try again and again, as after a change of the leader, leave renewals
// and releases their places. So do callers that only look.
func TestRepeatsLeaveRenewalsTheirPlaces(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 20
	kept := l.acquire(n, "kept", "me", time.Minute).Result.Lock.Version
	for _, m := range l.nodes {
		m.diskHung = true
	}
	for i := range 40 {
		l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 2})
		l.submit(n, command.Command{Kind: command.Withdraw, Lock: fmt.Sprint(i), Client: "me", Request: "r"})
		look := &Call{Cmd: command.Command{Lock: "kept"}, Read: ReadLock, Done: make(chan struct{}, 1), Patience: HoldLimit, arrived: l.now, since: l.now}
		look.lane = laneOf(look)
		n.r.Submit(look)
	}
	renewal := l.submit(n, command.Command{Kind: command.Renew, Lock: "kept", Client: "me", Version: kept, TTL: command.Span(time.Minute)})
	for _, m := range l.nodes {
		m.diskHung = false
	}
	l.pass(testTick)
	if rep, ok := repliedTo(renewal); !ok || rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("the renewal: %+v", rep.Failure)
	}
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
		calls, bytes = len(b.calls), len(n.r.formats.writes.AppendEntry(nil, &b.entry))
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

// Commands that are under way are bounded in bytes, too.
func TestPendingBytes(t *testing.T) {
	l := newHarness(t, 1)
	n := l.leader()
	n.diskHung = true
	var heavy command.Metadata
	for i := range input.MaxEntries {
		heavy = append(heavy, command.Pair{Key: fmt.Sprintf("%064d", i), Value: strings.Repeat("v", input.MaxValue)})
	}
	var calls []*Call
	for i := range maxPendingBytes/10_000 + 2_000 {
		calls = append(calls, l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 1, Metadata: heavy}))
	}
	refused := 0
	for _, c := range calls {
		if rep, ok := repliedTo(c); ok && rep.Failure == failure.Overloaded {
			refused++
		}
	}
	if under := len(calls) - refused; refused == 0 || under*10_000 > maxPendingBytes*11/10 || under*11_000 < maxPendingBytes {
		t.Errorf("%d of %d are refused", refused, len(calls))
	}
}

// A renewal leaves its lock's old deadline in the table. To move those of a million locks in
// one turn would take seconds, so the leader moves each when its time has come.
func TestLeaderMovesOnlyDeadlinesThatAreDue(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.node(1)
	l.elect(leader)
	for i, lock := range []string{"a", "b"} {
		token := l.acquire(leader, lock, "holder", time.Duration(1+4*i)*time.Second).Result.Lock.Version
		l.do(leader, command.Command{Kind: command.Renew, Lock: lock, Client: "holder", Version: token, TTL: command.Span(time.Minute)})
	}
	l.pass(1100 * time.Millisecond)
	if left, ok := leader.r.nextEnd(); !ok || left <= 0 || left > 4*time.Second {
		t.Errorf("the next deadline is in %v (%v), want the first one of b", left, ok)
	}
}

// A follower needs a round of reads to tell when a grant ends. Repeats that fill the
// leader must not hold that up.
func TestRepeatsAtTheLeaderLeaveAFollowerItsReads(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.nodes[0]
	l.elect(leader)
	leader.limits.Pending = 2
	l.acquire(leader, "kept", "me", time.Minute)
	l.pass(testTick)
	for _, m := range l.nodes {
		m.diskHung = true
	}
	for i := range leader.limits.Pending {
		l.submit(leader, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 2})
	}
	look := &Call{Cmd: command.Command{Lock: "kept"}, Read: ReadLock, Done: make(chan struct{}, 1), Patience: HoldLimit}
	look.Arrive(l.now)
	l.nodes[1].r.Submit(look)
	l.settle()
	if rep, ok := repliedTo(look); !ok || rep.Failure != nil || !rep.Found {
		t.Errorf("the read is answered: %v, with the failure %+v", ok, rep.Failure)
	}
}

// Cancels wait behind acquires at the leader. Meanwhile they must not keep the room of
// renewals, neither at the leader nor at a follower.
func TestCancelsLeaveRenewalsTheirRoom(t *testing.T) {
	id := strings.Repeat("i", 256)
	cancel := command.Command{Kind: command.Cancel, Lock: id, Client: id}
	crowd := maxSentBytes/cancel.Size() + 1
	l := newHarness(t, 3)
	n := l.leader()
	from := l.nodes[n.id%3]
	n.limits.Pending, from.limits.Pending = crowd, crowd+1
	kept := l.acquire(from, "kept", "me", time.Minute).Result.Lock.Version
	l.pass(testTick) // the follower applies it all
	n.stopped = true
	for range crowd {
		l.submit(from, cancel)
	}
	renewal := l.submit(from, command.Command{Kind: command.Renew, Lock: "kept", Client: "me", Version: kept, TTL: command.Span(time.Minute)})
	l.turn(from, 0)
	if renewal.stage != stageForwarded {
		t.Errorf("the renewal waits at the follower, behind %d calls", len(n.calls))
	}
	n.stopped = false
	l.settle()
	if rep, ok := repliedTo(renewal); !ok || rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("the renewal: %+v, %t", rep.Failure, ok)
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

// Changes of the members are made one at a time, and can wait for long. Meanwhile they must
// not keep the room of renewals.
func TestChangesLeaveRenewalsTheirRoom(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 2
	kept := l.acquire(n, "kept", "me", time.Minute).Result.Lock.Version
	for i := range n.limits.Pending {
		add := membership.Change{Kind: membership.Add, Name: fmt.Sprint("new", i), Address: "new:1"}
		c := &Call{Change: &membership.Request{Change: add}, Done: make(chan struct{}, 1), Patience: time.Minute}
		c.Arrive(l.now)
		n.r.Submit(c)
	}
	rep := l.do(n, command.Command{Kind: command.Renew, Lock: "kept", Client: "me", Version: kept, TTL: command.Span(time.Minute)})
	if rep.Failure != nil || rep.Result.Code != pb.ErrorCode_OK {
		t.Errorf("the renewal: %+v, %v", rep.Failure, rep.Result.Code)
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

// behindBacklog calls submit when the leader has acquires for more than 2 s, and works them off.
func (l *harness) behindBacklog(leader *testNode, submit func()) {
	const write, writes = 150 * time.Millisecond, 16
	for _, n := range l.nodes {
		n.diskHung = true
	}
	heavy := command.Metadata{{Key: "k", Value: strings.Repeat("v", maxBatchBytes-maxCommandBytes)}} // a batch of its own
	for range writes * maxInflight {
		l.submit(leader, command.Command{Kind: command.Acquire, Lock: "b", Client: "busy", Attempt: 1, Metadata: heavy})
	}
	l.settle()
	submit()
	for range writes + 1 {
		l.pass(write)
		for _, n := range l.nodes {
			l.flush(n)
		}
	}
	for _, n := range l.nodes {
		n.diskHung = false
	}
	l.pass(testTick)
}

// Each change of the members begins with a read of the index, and so does the admission of a
// new member. Repeated acquires must not keep the room of that read.
func TestRepeatsLeaveChangesTheirRead(t *testing.T) {
	l := newHarness(t, 3)
	leader := l.leader()
	for _, n := range l.nodes {
		n.limits.Pending, n.diskHung = 4, true
	}
	l.pass(testTick)
	for _, n := range []*testNode{l.nodes[leader.id%3], leader} {
		for i := range n.limits.Pending {
			l.submit(n, command.Command{Kind: command.Acquire, Lock: fmt.Sprint(i), Client: "me", Attempt: 2})
		}
		read := &Call{Read: ReadIndex, Done: make(chan struct{}, 1), Patience: HoldLimit}
		read.Arrive(l.now)
		n.r.Submit(read)
		l.settle()
		if rep, ok := repliedTo(read); !ok || rep.Failure != nil {
			t.Errorf("the read at member %d is answered: %v, with the failure %+v", n.id, ok, rep.Failure)
		}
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

// Many callers give up in an overload. A refused withdrawal could leave a grant behind.
func TestWithdrawalsHaveRoomUnderASmallLimit(t *testing.T) {
	l := newHarness(t, 3)
	n := l.nodes[0]
	n.limits.Pending = 4
	l.elect(n)
	for _, m := range l.nodes {
		m.diskHung = true
	}
	for i := range minWithdrawals + 1 {
		call := l.submit(n, command.Command{Kind: command.Withdraw, Lock: "a", Client: "me", Request: fmt.Sprint(i)})
		if _, refused := repliedTo(call); refused != (i == minWithdrawals) {
			t.Fatalf("withdrawal %d is refused: %v", i+1, refused)
		}
	}
}

// A waiter whose claims are refused loses its place. A refused withdrawal can leave a grant behind.
func TestWithdrawalsAndRepeatsLeaveEachOtherTheirPlaces(t *testing.T) {
	withdrawal := command.Command{Kind: command.Withdraw, Lock: "a", Client: "me", Request: "r"}
	repeat := command.Command{Kind: command.Acquire, Lock: "b", Client: "me", Attempt: 2}
	for name, c := range map[string]struct {
		pending     int
		crowd, last command.Command
	}{
		"a repeat after withdrawals": {4, withdrawal, repeat},
		"a withdrawal after repeats": {minWithdrawals, repeat, withdrawal},
	} {
		l := newHarness(t, 3)
		n := l.nodes[0]
		n.limits.Pending = c.pending
		l.elect(n)
		for _, m := range l.nodes {
			m.diskHung = true
		}
		for range c.pending {
			l.submit(n, c.crowd)
		}
		if _, refused := repliedTo(l.submit(n, c.last)); refused {
			t.Errorf("%s is refused", name)
		}
	}
}

// A program that polls the members must not keep a new one from its place.
func TestChangesHaveRoomUnderASmallLimit(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 1
	poll := &Call{Read: ReadIndex, Done: make(chan struct{}, 1), Patience: HoldLimit}
	poll.Arrive(l.now)
	n.r.Submit(poll)
	l.change(n, membership.Change{Kind: membership.Add, Name: "n4", Address: "somewhere"})
}

// A waiter whose claims are refused loses its place. Callers that only look must not cause that.
func TestLooksLeaveRepeatsAndCancelsTheirPlaces(t *testing.T) {
	l := newHarness(t, 3)
	n := l.leader()
	n.limits.Pending = 2
	for i := range n.limits.Pending + 1 {
		look := &Call{Cmd: command.Command{Lock: "a"}, Read: ReadLock, Done: make(chan struct{}, 1), Patience: HoldLimit}
		look.Arrive(l.now)
		n.r.Submit(look)
		if _, refused := repliedTo(look); refused != (i == n.limits.Pending) {
			t.Fatalf("look %d is refused: %t", i+1, refused)
		}
	}
	for _, kind := range []command.Kind{command.Acquire, command.Cancel} {
		if _, refused := repliedTo(l.submit(n, command.Command{Kind: kind, Lock: "a", Client: "me", Attempt: 2})); refused {
			t.Errorf("the command of kind %d is refused", kind)
		}
	}
}

// One broken stream can end a million waits. The room for those answers must not stay.
func TestOutputKeepsNoRoomOfABurst(t *testing.T) {
	for answers, kept := range map[int]bool{maxBatchCommands: true, 10 * maxBatchCommands: false} {
		out := Output{Forwards: make([]Outgoing, answers)}
		if out.reset(); (cap(out.Forwards) > 0) != kept {
			t.Errorf("after %d answers, there is room for %d", answers, cap(out.Forwards))
		}
	}
}
