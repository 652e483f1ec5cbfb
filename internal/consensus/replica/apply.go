package replica

import (
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/observe"
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// The way of commands into the log, and from the log to the table and the callers.

// propose puts batches into the log, as far as mayPropose allows.
func (r *Replica) propose() {
	for r.mayPropose() {
		r.proposeBatch()
	}
}

// mayPropose has the rules of group commit. A batch goes out when nothing is in flight,
// so a lone caller waits for nobody. While something is in flight, calls gather, and
// only a full batch goes out, unless the members are distant: see nextPartialBatch.
// An ordered release waits a moment for company: see releaseDelay.
func (r *Replica) mayPropose() bool {
	p, l := &r.proposals, &r.leader
	switch {
	case p.refused:
		return false
	case l.mustPropose():
		return true
	case !l.serving() || l.handingOver && !l.stampWanted:
		return false
	case len(p.flight) == 0:
		callsWait := p.waiting() > 0 && r.releaseDelay() == 0
		return callsWait || l.stampWanted || r.endIsDue() || r.regularStamp() <= r.clock.now() || r.nextForgetting() <= r.clock.now()
	case len(p.flight) >= maxInflight:
		return false
	}
	if left, ok := r.nextPartialBatch(); ok && left == 0 {
		return true
	}
	return p.fillsBatch() || l.stampWanted || r.endIsDue()
}

// endIsDue reports whether a grant or wait has run out that no entry in flight ends.
func (r *Replica) endIsDue() bool {
	now := r.clock.now()
	if bound, ok := r.table.NoEndBefore(); !ok || bound > now {
		return false
	}
	end, ok := r.table.NextEnd(now)
	return ok && end > r.proposals.last
}

// nextForgetting is when the table needs an entry to forget what a burst has left, or command.Never.
// Otherwise the first entry after a quiet time forgets it all, and that can cost the leader.
// A nearly full table needs one, too: an entry drops freed locks only after it has refused its calls.
func (r *Replica) nextForgetting() command.Time {
	const every = command.Span(100 * time.Millisecond)
	room := r.table.NextRoom(int64(r.cfg.Limits.Locks)-maxBatchCommands, r.cfg.Limits.Bytes-maxBatchGrowth)
	return max(min(r.table.NextForgetting(), room), r.proposals.last.Plus(every))
}

// tidyEnds lets the table move or drop the outdated deadlines whose time has come. A leader does
// that in endIsDue. A follower would do it only in the next entry, for all of a quiet time at once.
// That can take seconds. The estimate is good enough: no result depends on when this is done.
func (r *Replica) tidyEnds() { r.table.Tidy(r.clock.estimate()) }

// regularStamp is when a quiet leader proposes an entry only for its stamp (rule 11).
func (r *Replica) regularStamp() command.Time {
	if !r.hasEnds() || len(r.proposals.flight) > 0 {
		return command.Never
	}
	end, _ := r.table.NoEndBefore() // it may be too early, which only costs entries
	last := r.proposals.last
	return last.Plus(max(command.Span(leastQuiet), command.Span(end-last)/quietShare))
}

// proposeBatch makes one entry of the calls that wait. If raft refuses it, they wait on.
func (r *Replica) proposeBatch() {
	b, late := r.proposals.fill(r.moment, &r.clock, r.cfg.Limits)
	r.abandon(late...)
	r.leader.label(b)
	b.term, b.entry.Format, b.entry.Wall = r.term, command.NewestFormat, r.now.UnixMicro()
	if b.entry.First {
		b.entry.Floor = r.tokenFloor(floorByClock(b.entry.Wall, r.lastWall, r.table.LastToken()))
	}
	if err := r.raw.Propose(r.proposals.encode(b)); err != nil {
		if !errors.Is(err, raft.ErrProposalDropped) {
			r.cfg.Logger.Warn("raft rejected a proposal", "error", err)
		}
		r.proposals.refused = true
		r.dispatch(r.proposals.putBack(b))
		return
	}
	b.proposed = r.now
	r.proposals.proposed(b)
	r.leader.proposed()
}

// apply applies the committed entries of one of raft's messages.
func (r *Replica) apply(m *raftpb.Message) error {
	for _, e := range m.GetEntries() {
		if err := r.applyEntry(e); err != nil {
			return fmt.Errorf("apply entry %d: %w", e.GetIndex(), err)
		}
	}
	for _, resp := range m.GetResponses() {
		if err := r.Step(resp); err != nil {
			return err
		}
	}
	return nil
}

func (r *Replica) applyEntry(e *raftpb.Entry) error {
	b, lost := r.proposals.settle(e.GetIndex(), e.GetTerm(), r.now)
	r.dispatch(lost)
	asker, mine, lost := r.changes.settle(e.GetIndex(), e.GetTerm())
	r.dispatch(lost)
	r.applied = e.GetIndex()
	r.snapshots.policy.note(e.GetIndex(), len(e.GetData()))
	switch {
	case e.GetType() == raftpb.EntryConfChangeV2:
		return r.applyChange(e, asker)
	case e.GetType() != raftpb.EntryNormal:
		return fmt.Errorf("%w: entry of type %v", codec.ErrUnknownFormat, e.GetType())
	case len(e.GetData()) == 0 && mine: // raft has emptied a change that came too early
		r.dispatch(retryChange(asker))
		return nil
	case len(e.GetData()) == 0: // raft's no-op
		r.becomeLeader(e.GetTerm())
		return nil
	}
	r.stampTerm = e.GetTerm()
	r.newestApplied = max(r.newestApplied, command.Format(e.GetData()[0]))
	if b != nil {
		r.applyBatch(b)
		return nil
	}
	if err := command.DecodeEntryInto(e.GetData(), &r.decoded); err != nil {
		return err
	}
	out := r.table.ApplyEach(&r.decoded, nil)
	clear(r.decoded.Commands) // it must not keep what the table lets go of
	r.clock.applied(r.table.Now())
	r.count(&r.decoded, &out)
	return nil
}

// applyBatch applies an entry that this member has proposed, and answers its calls.
func (r *Replica) applyBatch(b *batch) {
	if b.term == r.term && r.leads() {
		r.leader.applied(b, r.ticks)
		r.proposals.commitTime = r.now.Sub(b.proposed)
		if b.starts != 0 {
			r.changes.dirty = true // it may be paused again before the next tick
		}
		if b.handsOver && r.leader.mayAskSuccessor() {
			r.transfer()
		}
	}
	r.noteRemovals(&b.entry)
	// Callers are answered one by one, and come back while the rest is applied.
	out := r.table.ApplyEach(&b.entry, func(i int, res *command.Result) { r.resolve(b.calls[i], res, b.term) })
	r.clock.applied(r.table.Now())
	r.endWaits(out.Events)
	r.noteWork(out.Changed...)
	r.count(&b.entry, &out)
	r.cfg.Recorder.Committed(r.now.Sub(b.proposed), &b.entry, &out)
	r.proposals.recycle(b)
}

// count counts what an entry did. If it left expired locks behind, another must follow.
func (r *Replica) count(e *command.Entry, out *fsm.Outcome) {
	r.lastWall = max(r.lastWall, e.Wall)
	r.stats.note(time.UnixMicro(e.Wall), r.now, Tally{
		Granted: out.Granted, Ended: out.Ended, Expired: observe.Expired(out),
		Held: float64(out.HeldFor),
	})
	r.cfg.Recorder.Applied(e, out)
	if w := r.cfg.Watchers; w != nil {
		w.Record(r.table.Revision(), out.Changed)
		w.Ring(out.Wanted)
	}
	if out.More {
		r.leader.wantStamp()
	}
}

// resolve takes the result of a command that was proposed in term. It answers the call,
// or attaches it to its waiter. A wait from an earlier term must be claimed again, even
// if this member leads again: the first entry of the new term detaches it.
func (r *Replica) resolve(c *Call, res *command.Result, term uint64) {
	mine, queued := r.leads() && term == r.term, res.Queued && c.waits()
	switch {
	case c.stage != stageProposed: // it was answered meanwhile: its time was up
		if queued && mine && !r.waiters.claim(res) {
			r.departed(c.Cmd.Lock, c.Cmd.Caller(), res.Claim, frame.Disconnected)
		}
		r.Unheard(res)
	case queued && mine && r.waiters.isFull(c, res.Waiter, r.cfg.Limits.Pending): // it filled after the call was proposed
		r.waiters.claim(res)
		r.refuseExtra(c)
	case queued && mine:
		r.attach(c, res)
	case queued:
		r.answer(c, Reply{Failure: failure.WaitInterrupted})
	case r.isAcquireOfRemoved(&c.Cmd, c.from):
		// The answer may still get through in this turn. So it must not show a grant that is cut short.
		r.answer(c, Reply{Failure: failure.AskerRemoved})
		r.Unheard(res)
	case mine && r.needsSave(c, res):
		r.awaitSave(c, res)
	case !mine && r.showsWork(c, res):
		r.answer(c, Reply{Failure: failure.LeaderLost})
	default:
		leaving, forwarded := c.leaving, c.from != 0 // the caller may reuse the call as soon as it has the answer
		r.answerWith(c, res)
		if leaving != 0 {
			r.Leave(c, leaving)
		} else if forwarded {
			r.recycleForwarded(c)
		}
	}
}

// attach lets a call wait whose command has joined a lock's queue.
func (r *Replica) attach(c *Call, res *command.Result) {
	r.intake.uncount(c)
	r.waiters.attach(c, res)
	c.tellQueued()
	if c.from != 0 {
		r.tell(c.from, frame.Forward{Kind: frame.Queued, ID: c.id})
		if c.session != r.links.calls[c.from].in {
			c.leaving = frame.Disconnected
		}
	}
	if c.leaving != 0 {
		r.unattach(c, c.leaving)
	}
}

// unattach takes a call from its waiter, because the caller has left.
func (r *Replica) unattach(c *Call, how frame.Departure) {
	orphan := r.waiters.unattach(c)
	if c.from != 0 && how == frame.Disconnected {
		r.answer(c, Reply{Failure: failure.WaitInterrupted}) // if its member is there after all, the call comes back
	}
	if orphan == nil {
		return
	}
	if orphan.id.Request != "" {
		how = frame.Disconnected // its withdrawal may find no room, or be lost with its member
	}
	r.departed(orphan.lock, orphan.id, orphan.claim, how)
}

// departed tells the table that no call waits for a waiter any more.
func (r *Replica) departed(lock string, id command.Caller, claim uint64, how frame.Departure) {
	cmd := command.Command{Kind: command.Detach, Lock: lock, Client: id.Client, Request: id.Request, Claim: claim}
	if how == frame.Cancelled {
		cmd.Kind = command.Abandon
	}
	r.enqueue(&Call{Cmd: cmd, lane: laneNone, arrived: r.now, since: r.now})
}

// endWaits answers the calls whose waits an entry has ended.
func (r *Replica) endWaits(events []fsm.Event) {
	for i := range events {
		res := resultOf(&events[i])
		calls := r.waiters.end(res.Waiter)
		if len(calls) == 0 {
			r.Unheard(&res) // its calls have left, and the table did not know yet
		}
		for _, c := range calls {
			r.answerWith(c, &res)
		}
	}
}

// Unheard takes a result that reached no caller. If it is a grant, the table is asked to
// end it soon. The table does so unless another call knows of the grant. This member
// need not lead: the request goes the way of any call.
//
// A request whose outcome is unknown is not repeated. If the first was applied, a new call may
// have claimed the grant since. A second would then shorten a grant that its holder relies on.
func (r *Replica) Unheard(res *command.Result) {
	isGrant := res.Code == pb.ErrorCode_OK && !res.Queued
	toldOnlyThisCall := res.Claim != 0
	if !isGrant || !toldOnlyThisCall {
		return
	}
	l := &res.Lock
	c := &Call{
		Cmd:      command.Command{Kind: command.Detach, Lock: l.ID, Client: l.Owner, Request: l.Request, Version: l.Version},
		Patience: r.unheardPatience(),
	}
	if CheckInput(&c.Cmd) != nil {
		return // a peer has sent the result, and no grant has such names
	}
	c.Arrive(r.now)
	r.Submit(c)
}

// HasUnheard reports whether a caller has left, and the table may not know it yet.
func (r *Replica) HasUnheard() bool {
	return r.intake.load[laneUnheard].calls > 0 || len(r.forwards.left) > 0 || r.proposals.hasLeft()
}

// unheardPatience is how long a request of Unheard may wait to be proposed. Nobody repeats it,
// so it must outlast the calls before it.
func (r *Replica) unheardPatience() time.Duration { return HoldLimit + r.requestTimeout }
