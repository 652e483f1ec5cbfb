package replica

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

// HoldLimit is how long a call may wait to be proposed, at each member that it reaches.
// A renewal waits longer at the leader, and so does the request to end an unheard grant.
const HoldLimit = 5 * time.Second

// MinWait is the shortest timeout of a wait that returns to its queue. 0 would mean the default.
const MinWait = command.Span(time.Millisecond)

// Call is one request on its way through a member. It comes from a caller in this
// process, from a member that forwards it, or from the replica itself.
//
// The caller fills in the exported fields up to Resumes. From submit on, the replica
// owns the call: the caller may only wait for done, or cancel.
type Call struct {
	Cmd         command.Command     // as the caller made it; kind 0 if the call is no command
	Read        ReadKind            // 0 if the call is no read
	WithWaiters bool                // ReadLock: the reply lists the queue
	Change      *membership.Request // nil if the call does not change the members
	// Forced marks a forced release. It must not outlive its caller, who may have lost the permission.
	Forced bool
	// Early marks a release that counts as queued once the leader has ordered it; see orderReleases.
	Early bool
	// Refusal is what this member's limits say against cmd. It counts only if this
	// member leads.
	Refusal *failure.Failure
	// Patience is how long the call may wait to be proposed.
	Patience time.Duration
	// Spent is what was used of the request timeout before the call arrived.
	Spent time.Duration
	// Resumes marks a wait that returns to its queue. The time until it is proposed or
	// sent counts against its wait, not against the request timeout.
	Resumes bool

	// OnQueued, unless it is nil, is for a caller that wants to hear when its command waits in a
	// lock's queue. The replica never calls it: see TakeQueued.
	OnQueued func()

	// Done needs room for one token, and for two with OnQueued. It gets the last token when reply
	// is set and the replica is through with the call. It is nil if nobody waits.
	Done  chan struct{}
	Reply Reply

	queued     atomic.Bool // a token in Done says that the command waits in a lock's queue
	toldQueued bool

	state   atomic.Int32 // callWaits, callTaken, callLeft: shared with the caller
	awaited atomic.Bool  // the call has arrived, and somebody waits for done

	since   time.Time // when the call first reached this member; only chargeHold changes it
	arrived time.Time // the same, but renewed when the call comes back from a lost term

	from    uint64 // the member that forwards it; 0 for this one
	session uint64 // the stream that it came over
	id      uint64 // its number at the member that forwards it

	lane    lane
	stage   stage
	ordered bool            // a release whose caller has gone on: it is proposed even if that leaves
	asked   bool            // an Acquire that a round of reads did not refuse
	claims  bool            // an Acquire that the table awaits: it passes the other acquires
	probe   uint64          // a removal: the entry that the members who stay must have written
	probed  uint64          // the term of that entry
	waiter  uint64          // at stageAttached: the waiter's number
	slot    int             // at stageAttached: its index among the calls of that waiter
	leaving frame.Departure // how its caller left while it was proposed; 0 if it has not
}

// The states of a call. A caller that gives up learns by a swap whether its
// call may have been proposed.
const (
	callWaits int32 = iota // not proposed, not sent
	callTaken              // proposed or sent: the cluster decides
	callLeft               // nobody waits for it any more
)

// stage is where a call is in the replica.
type stage uint8

const (
	stageNone      stage = iota // not submitted, or dropped because its caller left
	stageHeld                   // waits for a leader
	stageQueued                 // waits for its batch, its round of reads, or room at the leader
	stageProposed               // in a batch or a round
	stageAttached               // its command waits in a lock's queue
	stageForwarded              // sent to the leader
	stageAway                   // sent to the leader, and waits in a lock's queue there
	stageParted                 // sent to a leader that was just deposed, and may still answer
	stageAnswered
)

// Arrive notes that the call reaches this member now. It comes before submit.
func (c *Call) Arrive(now time.Time) {
	c.since, c.arrived, c.lane = now, now, laneOf(c)
	c.awaited.Store(c.Done != nil)
}

// FirstArrival is when the call reached this member; zero if it never did.
// Do not ask a call that Resumes before it is answered: the loop may still change that time.
func (c *Call) FirstArrival() time.Time { return c.since }

// Cancel is for a caller that gives up; any goroutine may call it. It reports whether
// the call may have been proposed. Then the replica must be told, by leave.
// A second Cancel changes nothing. It reports true, because it cannot know.
func (c *Call) Cancel() (proposed bool) { return c.state.Swap(callLeft) != callWaits }

// IsCancelled reports whether Cancel was called; any goroutine may ask.
func (c *Call) IsCancelled() bool { return c.state.Load() == callLeft }

// Abort fails a call for which somebody still waits. The replica must have ended.
func (c *Call) Abort(f *failure.Failure) {
	if c.awaited.Load() && c.stage != stageAnswered {
		c.finish(&Reply{Failure: f})
	}
}

// finish gives the call its reply. Whoever waits for it may reuse it at once.
func (c *Call) finish(rep *Reply) {
	c.stage = stageAnswered
	c.Reply = *rep
	if c.Done != nil {
		c.Done <- struct{}{}
	}
}

// tellQueued wakes a caller with OnQueued, once.
func (c *Call) tellQueued() {
	if c.OnQueued != nil && !c.toldQueued {
		c.toldQueued = true
		c.queued.Store(true)
		c.Done <- struct{}{}
	}
}

// TakeQueued is for a caller that has got a token from Done. If that says only that the command waits in a
// lock's queue, it calls OnQueued and returns true.
func (c *Call) TakeQueued() bool {
	if !c.queued.Swap(false) {
		return false
	}
	c.OnQueued()
	return true
}

// chargeHold is for a call that is proposed or sent now. It takes the time that a resumed wait
// was kept off its timeout. If its place is gone, it must not join the queue for that time again.
func (c *Call) chargeHold(now time.Time) {
	if !c.Resumes {
		return
	}
	held := now.Sub(c.since)
	c.since, c.Patience = now, c.Patience-held
	c.Cmd.Timeout = max(c.Cmd.Timeout-command.Span(held), MinWait)
}

// take marks the call as proposed or sent. False means that its caller has left.
func (c *Call) take() bool { return c.state.CompareAndSwap(callWaits, callTaken) || c.ordered }

// untake undoes take for a call that certainly had no effect. False means that its
// caller has left.
func (c *Call) untake() bool { return c.state.CompareAndSwap(callTaken, callWaits) || c.ordered }

// wasToldOrdered reports whether the caller of a release has heard from a leader that it may go on.
func (c *Call) wasToldOrdered() bool { return c.ordered || c.Early && c.toldQueued }

// isUnwanted reports whether the call need not be proposed, because its caller has left.
func (c *Call) isUnwanted() bool { return c.IsCancelled() && !c.ordered }

// goesFirst reports whether a call comes first in its entry. Such a call also bounds
// the stamps of entries that leave it behind: they must not expire a lock whose
// renewal or release reached the leader in time.
func (c *Call) goesFirst() bool {
	return c.Cmd.Kind == command.Renew || c.Cmd.Kind == command.Release
}

// waits reports whether the call waits in a lock's queue if the lock is held.
func (c *Call) waits() bool { return c.Cmd.Kind == command.Acquire && c.Cmd.Wait }

// returnsGrant reports whether the caller is shown the grant in a result of that code.
func (c *Call) returnsGrant(code pb.ErrorCode) bool {
	return code == pb.ErrorCode_OK && (c.Cmd.Kind == command.Acquire || c.Cmd.Kind == command.Renew)
}

// Reply is the answer to a call: a failure, or what its kind asks for.
type Reply struct {
	Failure *failure.Failure
	Result  command.Result // of a command

	// Remaining is what a grant in result still had at the instant at, by the
	// leader's clock. timed is false if no leader could say so. Then the caller
	// asks once more before it relies on the grant.
	Remaining command.Span
	At        time.Time
	Timed     bool
	Usual     command.Span // LOCK_HELD: how long that lock is usually held; 0 if not known

	Found bool         // ReadLock, ReadEnd: the table knows the lock; it is in result
	Table fsm.View     // ReadTable, and ReadLock with waiters
	Now   command.Time // reads: the leader's cluster time
	index uint64       // ReadIndex: what must be applied before the read may be served
}

// exit is a call that a part of the replica is done with. It ends with the failure.
// Without a failure it is routed again.
type exit struct {
	call    *Call
	failure *failure.Failure
}

// retry is the exit of a call that was taken and certainly had no effect.
func retry(c *Call) exit {
	if c.untake() {
		return exit{call: c}
	}
	return exit{c, failure.NotProposed}
}

// failAll ends all calls with f. If f is nil, they are routed again.
func failAll(calls []*Call, f *failure.Failure) (exits []exit) {
	for _, c := range calls {
		exits = append(exits, exit{c, f})
	}
	return exits
}

// failProposed adds those calls to exits that still wait for their batch or round.
func failProposed(exits []exit, calls []*Call, f *failure.Failure) []exit {
	for _, c := range calls {
		if c.stage == stageProposed {
			exits = append(exits, exit{c, f})
		}
	}
	return exits
}

// moment is what the parts know about time.
type moment struct {
	now            time.Time // the local instant of this turn
	ticks          int       // since the start; it wraps on a 32-bit machine
	requestTimeout time.Duration
}

// tooLate reports whether a call has waited too long to be proposed.
func (m moment) tooLate(c *Call) bool { return c.lane != laneNone && m.now.Sub(c.since) > c.Patience }

// tooLateAtLeader is tooLate for a call that waits for its batch. A renewal is kept until it is
// overdue: it may have arrived before its lock's end, and a retry could arrive after it.
func (m moment) tooLateAtLeader(c *Call) bool {
	return m.tooLate(c) && !c.ordered && (c.Cmd.Kind != command.Renew || m.overdue(c))
}

// givenUp reports whether a call that waits to be proposed never will be.
func (m moment) givenUp(c *Call) bool { return m.tooLate(c) || c.isUnwanted() }

// overdue reports whether a call has waited too long for its answer.
func (m moment) overdue(c *Call) bool {
	return c.lane != laneNone && m.now.Sub(c.since) > m.requestTimeout-c.Spent
}

// failOverdue adds those calls to exits that have waited too long for their batch or round.
func (m moment) failOverdue(exits []exit, calls []*Call, f *failure.Failure) []exit {
	for _, c := range calls {
		if c.stage == stageProposed && m.overdue(c) {
			exits = append(exits, exit{c, f})
		}
	}
	return exits
}

// dropIf takes the calls that are given up out of a queue, and adds them to late.
func dropIf(queue *[]*Call, late []*Call, givenUp func(*Call) bool) []*Call {
	*queue = slices.DeleteFunc(*queue, func(c *Call) bool {
		drop := givenUp(c)
		if drop {
			late = append(late, c)
		}
		return drop
	})
	return late
}

// shift drops the first n of a queue and keeps its array. So a queue that is
// drained and filled all the time does not allocate.
func shift[T any](queue []T, n int) []T {
	rest := copy(queue, queue[n:])
	clear(queue[rest:])
	return queue[:rest]
}
