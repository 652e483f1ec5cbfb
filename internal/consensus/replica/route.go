package replica

import (
	"strconv"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/membership"
	"github.com/raftlock/raftlock/pb"
)

// The way of a call: submit admits it, route gives it to one of the parts, and
// answer ends it. Parts return the calls that they are done with, for dispatch.

// Submit takes a new call that has arrived.
func (r *Replica) Submit(c *Call) {
	if !r.intake.admit(c, r.cfg.Limits) {
		r.answer(c, Reply{Failure: failure.Overloaded})
		return
	}
	c.stage = stageHeld
	r.route(c)
}

// route gives a call that is not proposed to the part that takes it further.
func (r *Replica) route(c *Call) {
	switch {
	case c.Change != nil && r.outlivedItsLeader(c.Change):
		r.answer(c, Reply{Failure: notNow("the leader has changed")})
	case c.wasToldOrdered(): // its caller must learn that the lock may have looked held
		r.answer(c, Reply{Failure: failure.LeaderLost})
	case r.leads():
		r.enqueue(c)
	case c.from != 0:
		r.answer(c, Reply{Failure: failure.Elsewhere})
	case !r.links.takesCalls(r.lead):
		r.intake.hold(c)
	case c.Read != readNone && r.disk.hangs:
		r.answer(c, Reply{Failure: failure.DiskHangs}) // what it asks about would not be applied here
	case c.Read != readNone:
		r.reads.add(c)
	default:
		r.forwards.add(c)
	}
}

// outlivedItsLeader reports whether this member has decided on a request in a leadership that has
// ended since. Such a request must not go on: the next leader may decide otherwise.
func (r *Replica) outlivedItsLeader(req *membership.Request) bool {
	tiedToTerm := req.Term != 0
	leadsThatTerm := req.Term == r.term && r.leads()
	return tiedToTerm && !leadsThatTerm
}

// enqueue is route on a leader.
func (r *Replica) enqueue(c *Call) {
	switch {
	case c.Refusal != nil:
		r.answer(c, Reply{Failure: c.Refusal})
	case c.Change != nil:
		r.changes.add(c)
	case r.isPaused(c):
		left, _ := r.Pause()
		r.answer(c, Reply{Failure: failure.Paused(left)})
	case r.exceedsMandate(c):
		r.awaitArbiter(c)
	case r.mandate.IsPublic && beginsOnce(&c.Cmd):
		r.answer(c, Reply{Failure: failure.PublicArbiter})
	case r.lacksRoom(&c.Cmd):
		r.answer(c, Reply{Failure: failure.NoRoomForWork(r.work.saved.Limit)})
	case r.waiters.refuses(c, r.cfg.Limits.Pending):
		r.refuseExtra(c)
	case c.Read != readNone || r.asksFirst(c):
		r.reads.add(c)
	default:
		c.claims = r.table.AwaitsClaim(&c.Cmd)
		r.proposals.add(c)
	}
}

// refuseExtra refuses a call whose waiter has too many. It does not say Overloaded: a
// repeated wait would stay in its member's memory, and try again.
func (r *Replica) refuseExtra(c *Call) {
	outcome := failure.OutcomeNotAcquired
	if c.Cmd.Attempt > 1 {
		outcome = failure.OutcomeUnknown // an earlier attempt may still wait, and get the lock
	}
	lock := r.table.Peek(c.Cmd.Lock)
	f := failure.New(pb.ErrorCode_WAIT_QUEUE_FULL, outcome, "too many calls share this waiter")
	f.Details["depth"], f.Details["limit"] = strconv.Itoa(int(lock.Waiters)), strconv.Itoa(freeCalls)
	r.answer(c, Reply{Failure: f})
}

// dispatch ends the calls that a part returns, or routes them again.
func (r *Replica) dispatch(exits []exit) {
	for _, e := range exits {
		if e.failure != nil {
			r.answer(e.call, Reply{Failure: e.failure})
		} else {
			r.route(e.call)
		}
	}
}

// abandon ends calls that were never proposed, and now never will be.
func (r *Replica) abandon(calls ...*Call) {
	why := failure.NotProposed
	if r.lead == 0 {
		why = failure.NoLeader
	}
	r.dispatch(failAll(calls, why))
}

// retryHeld routes the held calls again. It ends the calls that have waited too long
// to be proposed, wherever they wait.
func (r *Replica) retryHeld() {
	for _, c := range r.intake.takeHeld() {
		if r.givenUp(c) {
			r.abandon(c)
		} else {
			r.route(c)
		}
	}
	r.abandon(r.proposals.dropLate(r.moment)...)
	r.abandon(r.reads.dropLate(r.moment)...)
	r.abandon(r.forwards.dropLate(r.moment)...)
}

// Leave takes the news that nobody waits for a call any more.
func (r *Replica) Leave(c *Call, how frame.Departure) {
	switch c.stage {
	case stageAnswered:
		// Also for a call that is withdrawn: its withdrawal may be late, or get lost.
		// The reply of a forwarded call is not kept here: its own member sees to it.
		if c.Reply.Failure == nil {
			r.Unheard(&c.Reply.Result)
		}
	case stageHeld, stageQueued:
		c.state.CompareAndSwap(callWaits, callLeft)
	case stageProposed:
		c.leaving = how
		if c.Change != nil { // it may need a further step, which must not begin
			c.state.Store(callLeft)
		}
	case stageAttached:
		r.unattach(c, how)
	case stageForwarded, stageAway, stageParted:
		to := r.lead
		if c.stage == stageParted {
			to = r.forwards.partedFrom
		}
		r.intake.uncount(c)
		r.forwards.leave(c)
		c.stage = stageNone
		r.tell(to, frame.Forward{Kind: frame.Leave, ID: c.id, How: how})
	}
}

// answerWith answers a call with a result of the table. Only a leader that serves
// can say how long a grant still lasts.
func (r *Replica) answerWith(c *Call, res *command.Result) {
	rep := Reply{Result: *res, At: c.arrived} // a grant may have ended since, but not before
	if res.Code == pb.ErrorCode_LOCK_HELD {
		rep.Usual = r.table.UsualHold(res.Lock.ID)
	}
	// The table tells only the value of a limit, and a quota may have the same.
	if res.Code == pb.ErrorCode_RATE_LIMITED && r.cfg.Limits.isBound(res.Limit) && r.table.QuotaReached(&c.Cmd) != res.Limit {
		rep.Result.Position = command.TableFull
	}
	if r.leader.serving() {
		rep.Timed, rep.At = true, r.now
		rep.Now = r.clock.now()
		rep.Remaining = command.Span(max(0, res.Lock.End-rep.Now))
		if over := rep.Now - res.Lock.End; over > 0 && c.returnsGrant(res.Code) {
			// The grant ended before this answer. Say when, or it would seem to last until now.
			rep.At, rep.Now = rep.At.Add(-time.Duration(over)), res.Lock.End
		}
	}
	r.answer(c, rep)
}

// answer ends a call. It is the only place that does, and it does so once.
func (r *Replica) answer(c *Call, rep Reply) {
	if c.stage == stageAnswered {
		return
	}
	r.intake.uncount(c)
	if c.from == 0 {
		c.finish(&rep)
		return
	}
	r.waiters.forget(c)
	c.stage = stageAnswered
	r.tell(c.from, answerTo(c, &rep))
}

// answerTo is the message that takes a reply to the member that forwarded the call.
func answerTo(c *Call, rep *Reply) frame.Forward {
	m := frame.Forward{ID: c.id}
	switch {
	case rep.Failure != nil:
		m.Kind, m.Failure = frame.Failed, rep.Failure
	case c.Read == ReadIndex:
		m.Kind, m.Index, m.Now = frame.Index, rep.index, rep.Now
	default:
		m.Kind, m.Result, m.Remaining, m.Timed = frame.Result, rep.Result, rep.Remaining, rep.Timed
		m.Yields = !c.goesFirst() && c.Change == nil // thousands can come at once, and renewals must pass them
		if !c.returnsGrant(rep.Result.Code) {
			m.Result.Lock.Metadata = nil // up to 10 kB that nobody reads
		} else if c.waits() {
			m.Waited = command.Span(max(0, rep.At.Sub(c.arrived)))
		}
	}
	return m
}
