package replica

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// The parts that hold calls, each without a replica.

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

// A second Cancel must not say that a proposed call had no effect.
func TestCallMayBeCancelledTwice(t *testing.T) {
	c := arrived(command.Acquire, "me")
	c.take()
	for try := range 2 {
		if !c.Cancel() || !c.IsCancelled() || c.untake() {
			t.Errorf("after Cancel %d, the call is not both proposed and cancelled", try+1)
		}
	}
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

func TestWaiterIsOrphanedByItsLastCall(t *testing.T) {
	w := newWaiters()
	one, other := arrived(command.Acquire, "me"), arrived(command.Acquire, "me")
	w.attach(one, &command.Result{Waiter: 1, Claim: 4})
	w.attach(other, &command.Result{Waiter: 1, Claim: 3})
	if w.unattach(one) != nil {
		t.Error("a waiter with a call is an orphan")
	}
	if orphan := w.unattach(other); orphan == nil || orphan.claim != 4 || len(w.attached) != 0 {
		t.Errorf("the orphan is %+v; %d are attached", orphan, len(w.attached))
	}
}

func TestForwardsThatAreLost(t *testing.T) {
	f := newForwards(0)
	sent, queued := arrived(command.Acquire, "sent"), arrived(command.Acquire, "queued")
	f.add(sent)
	f.add(queued)
	var out Output
	if requireExits(t, f.send(2, 1, begun, &out)); len(out.Forwards) != 2 {
		t.Fatalf("%d calls are sent", len(out.Forwards))
	}
	f.queued(queued)
	requireExits(t, f.lose(), exit{sent, failure.LeaderLost}, exit{queued, failure.WaitInterrupted})
	if len(f.calls) != 0 || f.sent != ([lanes]load{}) {
		t.Errorf("%d calls are left, %v counts as sent", len(f.calls), f.sent)
	}
}

func TestChangeThatIsOverwrittenIsRoutedAgain(t *testing.T) {
	c := arrived(0, "")
	c.take()
	c.stage = stageProposed
	ch := changes{flight: &proposedChange{term: 2, index: 5, call: c}}
	if _, mine, exits := ch.settle(4, 2); mine || exits != nil {
		t.Error("an earlier entry settles the change")
	}
	_, mine, exits := ch.settle(5, 3)
	if requireExits(t, exits, exit{call: c}); mine || !ch.idle() {
		t.Errorf("another leader's entry is this change: %t", mine)
	}
}

func TestPlanOfARemoval(t *testing.T) {
	members := &membership.Roster{}
	for node := uint64(1); node <= 3; node++ {
		members.Members = append(members.Members, membership.Member{Name: fmt.Sprint("n", node), Since: 1, Node: node, Voter: true})
	}
	onlyN2 := newLinks(10)
	onlyN2.raft[2], onlyN2.heard[2] = link{out: true, in: 1}, 0
	for what, c := range map[string]struct {
		name  string
		isNew bool
		want  action
	}{
		"a member that is down":          {"n3", false, doPropose},
		"one that the majority needs":    {"n2", false, doRefuse},
		"the same, at a new leader":      {"n2", true, doWait},
		"the leader, without a majority": {"n1", false, doRefuse},
		"one that is gone":               {"n4", false, doNothing},
	} {
		p := planner{roster: members, self: 1, links: &onlyN2, isNew: c.isNew, demotes: true}
		got := p.next(&membership.Request{Change: membership.Change{Kind: membership.Remove, Name: c.name, Since: 1}})
		if got.action != c.want || got.action == doPropose && got.change.Kind != membership.Demote {
			t.Errorf("%s: %+v, want action %d", what, got, c.want)
		}
	}
}

// Any number of calls may share a waiter, and they may all leave in one turn. If each moved
// all the others, that turn would take longer than an election timeout.
func TestCallLeavesItsWaiterWithoutMovingTheOthers(t *testing.T) {
	w, res := newWaiters(), &command.Result{Waiter: 1}
	calls := make([]*Call, 10)
	for i := range calls {
		calls[i] = &Call{}
		w.attach(calls[i], res)
	}
	a := w.attached[res.Waiter]
	for _, c := range calls {
		before := slices.Clone(a.calls)
		w.unattach(c)
		moved := 0
		for i, other := range a.calls {
			if other != before[i] {
				moved++
			}
		}
		if moved > 1 || len(a.calls) != len(before)-1 || slices.Contains(a.calls, c) {
			t.Fatalf("of %d calls, %d are left, and %d have moved", len(before), len(a.calls), moved)
		}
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
