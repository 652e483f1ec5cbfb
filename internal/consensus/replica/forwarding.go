package replica

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/pb"
)

// The way of calls between members: a follower sends them, and the leader answers.

// recycleForwarded takes a forwarded call that has got its result. One that has failed may
// still be in a list.
func (r *Replica) recycleForwarded(c *Call) {
	*c = Call{}
	r.spareCalls.Put(c)
}

// forwardCalls sends the calls that wait to the leader, or routes them again if
// there is no way to it any more.
func (r *Replica) forwardCalls() {
	if r.leads() || !r.links.takesCalls(r.lead) {
		r.dispatch(r.forwards.takeQueued())
		return
	}
	r.dispatch(r.forwards.send(r.lead, r.term, r.now, &r.out))
}

// Receive takes a message about a call. It came from a member, over the stream session, and
// has waited for this turn since arrived.
func (r *Replica) Receive(arrived time.Time, from, session uint64, m frame.Forward) {
	if r.isAcquireOfRemoved(&m.Cmd, from) {
		return
	}
	if undoesIfLate(&m) && r.isLate(&m, from, session) {
		r.tell(from, frame.Forward{Kind: frame.Failed, ID: m.ID, Failure: failure.Elsewhere})
		return
	}
	switch m.Kind {
	case frame.Call:
		c, ok := r.spareCalls.Get().(*Call)
		if !ok {
			c = new(Call)
		}
		c.Cmd, c.from, c.session, c.id, c.Patience = m.Cmd, from, session, m.ID, HoldLimit+r.Allowance()
		c.Early = m.Early && m.Cmd.Kind == command.Release && !isForced(&m)
		if c.Cmd.Kind == command.Detach {
			c.Patience = r.unheardPatience()
		}
		c.Refusal = cmp.Or(CheckInput(&c.Cmd), r.cfg.Limits.Check(&c.Cmd)) // a peer is not trusted to have checked
		if r.admitForwarded(c, arrived) && mustEndWithCaller(c, &m) {
			r.waiters.remember(c)
			r.hearFrom(from) // or dropSilent would send it back at every tick
		}
	case frame.Read:
		r.hurryNotices() // its member must apply all that is committed
		r.admitForwarded(&Call{Read: ReadIndex, from: from, session: session, id: m.ID, Patience: HoldLimit + r.Allowance()}, arrived)
	case frame.Change:
		c := &Call{Change: m.Change, from: from, session: session, id: m.ID, Patience: r.requestTimeout}
		if r.admitForwarded(c, arrived) {
			r.waiters.remember(c) // it may wait long for its turn, and must not outlive its caller
			r.hearFrom(from)
		}
	case frame.Leave:
		if c := r.waiters.forwarded[forwardedID{from, m.ID}]; c != nil {
			r.Leave(c, m.How)
		}
	case frame.Index:
		if from == r.lead {
			r.reads.confirm(m.ID, m.Index, m.Now)
		}
	default:
		r.receiveAnswer(from, &m)
	}
}

// isAcquireOfRemoved reports whether a command is an Acquire that a removed member has
// forwarded. That member would not hear of a grant.
func (r *Replica) isAcquireOfRemoved(cmd *command.Command, from uint64) bool {
	return from != 0 && cmd.Kind == command.Acquire && r.KnownMembers().ByNode(from) == nil
}

// isLate reports whether a call comes from an old stream or an old term. Its sender has given up
// on this attempt then, and repeats the call.
func (r *Replica) isLate(m *frame.Forward, from, session uint64) bool {
	fromOldStream := session != r.links.calls[from].in
	fromOldTerm := m.Term != 0 && m.Term < r.term
	return fromOldStream || fromOldTerm
}

// undoesIfLate reports whether a call may undo what its caller has done after its repeat.
// An Acquire with a request cannot: the table remembers how its repeat has ended.
func undoesIfLate(m *frame.Forward) bool {
	if m.Kind != frame.Call {
		return m.Kind == frame.Change
	}
	kind := m.Cmd.Kind
	beginsOrEndsWait := kind == command.Enqueue || kind == command.Cancel
	acquiresWithoutRequest := kind == command.Acquire && m.Cmd.Request == ""
	return beginsOrEndsWait || acquiresWithoutRequest || isForced(m)
}

// mustEndWithCaller reports whether the leader must be able to find a forwarded call, to end it
// when its caller leaves. m is the message that has brought it.
func mustEndWithCaller(c *Call, m *frame.Forward) bool {
	return c.waits() || isRepeatedAcquire(&c.Cmd) || isForced(m)
}

// isRepeatedAcquire reports whether a command is a later attempt of an Acquire. It must not be
// proposed after its caller has left: the table keeps a grant for its TTL once two attempts have got it.
func isRepeatedAcquire(cmd *command.Command) bool {
	return cmd.Kind == command.Acquire && cmd.Attempt > 1
}

// isForced reports whether a call is a forced release. No other release is sent with its term.
func isForced(m *frame.Forward) bool { return m.Cmd.Kind == command.Release && m.Term != 0 }

// admitForwarded submits a call of another member, and reports whether it is still open.
// A call is never forwarded twice: its own member knows the leader better, or soon will.
func (r *Replica) admitForwarded(c *Call, arrived time.Time) bool {
	c.Arrive(r.now)
	if c.goesFirst() {
		c.arrived = arrived // a late turn must not expire its lock
	}
	if r.leads() {
		r.Submit(c)
	} else {
		r.answer(c, Reply{Failure: failure.Elsewhere})
	}
	return c.stage != stageAnswered
}

// receiveAnswer takes the leader's answer to a call of this member.
func (r *Replica) receiveAnswer(from uint64, m *frame.Forward) {
	c := r.forwards.find(m.ID)
	if c == nil {
		r.receiveStray(from, m)
		return
	}
	switch m.Kind {
	case frame.Queued:
		if c.Early { // it stays under way, and is repeated like any release if this leader is lost
			c.tellQueued()
			return
		}
		if c.stage == stageForwarded {
			r.intake.uncount(c)
			r.forwards.queued(c)
			c.tellQueued()
		}
		if c.stage == stageParted { // it must claim its place at the next leader
			r.forwards.remove(c)
			r.endForwards(from, []exit{{c, failure.WaitInterrupted}})
		}
	case frame.Result:
		rep := Reply{Result: m.Result, Remaining: m.Remaining, At: c.arrived, Timed: m.Timed}
		if c.stage == stageAway {
			rep.addWait(time.Duration(m.Waited), r.now)
		}
		if m.Result.Code == pb.ErrorCode_LOCK_HELD {
			rep.Usual = r.table.UsualHold(m.Result.Lock.ID)
		}
		r.forwards.remove(c)
		r.answer(c, rep)
	case frame.Failed:
		r.forwardRefused(c, m.Failure)
	}
}

// waitDriftShare is the part of a wait that does not count, because the leader's clock may run fast.
// That is four times the drift that the guarantees assume.
const waitDriftShare = 500

// addWait moves a forwarded grant, which counts from when its call was sent, by the time that the leader has
// seen it wait. If too much of the call's time is still unexplained, the leader must be asked again.
func (rep *Reply) addWait(waited time.Duration, now time.Time) {
	at := rep.At.Add(waited - waited/waitDriftShare)
	if clockStoodStill := at.After(now); clockStoodStill {
		rep.Timed = false
		return
	}
	rep.At, rep.Timed = at, rep.Timed && now.Sub(at) <= negligibleLoss(rep.Remaining)
}

// negligibleLoss is how much of a grant its holder may give up, because that is cheaper than asking again.
func negligibleLoss(grant command.Span) time.Duration {
	return min(time.Duration(grant)/100, time.Second/2)
}

// receiveStray takes an answer that belongs to no open call.
func (r *Replica) receiveStray(from uint64, m *frame.Forward) {
	r.forwards.forget(m.ID)
	switch m.Kind {
	case frame.Queued: // the call has ended here meanwhile
		r.tell(from, frame.Forward{Kind: frame.Leave, ID: m.ID, How: frame.Disconnected})
	case frame.Result:
		r.Unheard(&m.Result)
	case frame.Failed: // it may be about a round of reads
		if from == r.lead {
			r.reads.refuse(m.ID, r.moment, r.cfg.ElectionTicks)
		}
	}
}

// forwardRefused ends a forwarded call. If another leader may take it, it is kept for that one.
func (r *Replica) forwardRefused(c *Call, f *failure.Failure) {
	r.forwards.remove(c)
	switch {
	case !f.Again || !c.untake():
		r.answer(c, Reply{Failure: f})
	case c.stage == stageParted && !r.givenUp(c):
		r.route(c) // the next leader may be known already
	default:
		r.intake.hold(c)
	}
}

// Unsent takes back calls, by their numbers, that never left this member.
func (r *Replica) Unsent(ids ...uint64) {
	for _, id := range ids {
		r.forwards.forget(id)
		if c := r.forwards.find(id); c != nil {
			r.forwardRefused(c, failure.Elsewhere)
		}
	}
}

// expireForwards ends the calls whose answers are overdue. A change or a forced release may
// still wait at the leader, where its time began later.
func (r *Replica) expireForwards() {
	exits := r.forwards.expire(r.moment)
	for _, e := range exits {
		if e.call.Change != nil || e.call.Forced {
			r.tell(r.lead, frame.Forward{Kind: frame.Leave, ID: e.call.id, How: frame.Cancelled})
		}
	}
	r.dispatch(exits)
	if len(r.forwards.parted) > 0 && r.ticks-r.forwards.partedAt >= partingTicks {
		r.endForwards(r.forwards.partedFrom, r.forwards.loseParted())
	}
}

// partingTicks is how long calls wait for a deposed leader. That is at least one whole tick,
// which is longer than a round trip.
const partingTicks = 2

// partFrom is failForwards for a leader that was deposed. If it is still there, as in a
// hand-over, it is about to answer its calls or to give them back.
func (r *Replica) partFrom(leader uint64) {
	r.endForwards(r.forwards.partedFrom, r.forwards.loseParted())
	if r.links.reaches(leader, r.ticks) {
		r.forwards.part(leader, r.ticks)
	}
	r.failForwards(leader)
}

// failForwards ends the calls that were sent to a leader whose answers may be lost.
// Those that were not sent are routed again.
func (r *Replica) failForwards(leader uint64) {
	r.endForwards(leader, r.forwards.lose())
	r.dispatch(r.forwards.takeQueued())
	r.dispatch(r.reads.takeAll())
}

// endForwards ends calls without their answers, and tells the leader that had them.
func (r *Replica) endForwards(leader uint64, exits []exit) {
	for _, e := range exits {
		r.tell(leader, frame.Forward{Kind: frame.Leave, ID: e.call.id, How: frame.Disconnected})
	}
	r.dispatch(exits)
}

// dropStream lets go of the waiting calls that came over a stream that is lost.
func (r *Replica) dropStream(member, session uint64) {
	for _, c := range r.waiters.ofStream(member, session) {
		r.Leave(c, frame.Disconnected)
	}
}

// dropSilent does the same for members that were silent for two election timeouts,
// although their streams seem to be up. A member that was only paused is told later.
func (r *Replica) dropSilent() {
	if !r.leads() || len(r.waiters.forwarded) == 0 {
		return
	}
	for _, member := range slices.Sorted(maps.Keys(r.links.calls)) { // sorted: a simulation must repeat
		if r.links.silence(member, r.ticks) >= 2*r.cfg.ElectionTicks {
			r.dropStream(member, r.links.calls[member].in)
		}
	}
}
