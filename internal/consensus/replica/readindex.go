package replica

import (
	"encoding/binary"
	"slices"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/frame"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// The way of reads: from a round to raft or the leader, and from the table to the callers.

// mayStartReads reports whether a round may begin. A leader waits for its no-op. Until that is
// committed, raft keeps every question, also those that are given up. And it would answer a single
// voter at once, although a crash may have lowered its commit index.
// A leader also waits until each ordered release has its entry, because readIndex must know that.
func (r *Replica) mayStartReads() bool {
	leaderMayAsk := r.leader.stage != leaderNone && !r.proposals.hasOrdered
	return r.reads.mayStart() && (!r.leads() || leaderMayAsk)
}

// startReads begins a round for the reads that wait.
func (r *Replica) startReads() {
	if !r.mayStartReads() {
		return
	}
	round, late := r.reads.start(r.moment)
	r.abandon(late...)
	if round == nil {
		return
	}
	round.id = r.forwards.nextNumber()
	r.askIndex(round.id)
}

// askIndex asks raft or the leader to confirm a round.
func (r *Replica) askIndex(id uint64) {
	if r.leads() {
		r.raw.ReadIndex(binary.BigEndian.AppendUint64(nil, id))
	} else {
		r.tell(r.lead, frame.Forward{Kind: frame.Read, ID: id})
	}
}

func (r *Replica) expireReads() {
	repeat, exits := r.reads.expire(r.moment, r.cfg.ElectionTicks, r.leads() || r.links.takesCalls(r.lead))
	for _, id := range repeat {
		r.askIndex(id)
	}
	r.dispatch(exits)
	if !r.leads() { // it may need a snapshot; a write takes at most two election timeouts
		r.dispatch(r.reads.expireEnds(r.moment, r.applied, 2*r.cfg.ElectionTicks))
	}
}

// serveReads answers the rounds whose index is applied.
func (r *Replica) serveReads() {
	if r.leads() && !r.leader.servesReads() {
		return
	}
	var unfinished []*readRound
	for round := r.reads.next(r.applied); round != nil; round = r.reads.next(r.applied) {
		if r.leads() {
			round.now = r.clock.now()
		}
		r.serveRound(round)
		if len(round.calls) > 0 {
			unfinished = append(unfinished, round)
		}
	}
	r.reads.putBack(unfinished)
}

// serveRound answers the reads that this turn can afford. The others stay in the round.
// They remain linearizable: a later turn reads a table that is at least as new.
func (r *Replica) serveRound(round *readRound) {
	var view fsm.View // one for all listings of the round
	round.calls = slices.DeleteFunc(round.calls, func(c *Call) bool {
		if (c.Read == ReadLock || c.Read == ReadEnd) && !r.reads.afford(r.table.InfoCost(c.Cmd.Lock)) {
			return false
		}
		if (c.Read == ReadTable || c.WithWaiters) && view == nil {
			view = r.table.View()
		}
		r.serve(c, round, view)
		return true
	})
}

// serve answers one read from the table. Lists are made by the caller, from the view.
func (r *Replica) serve(c *Call, round *readRound, view fsm.View) {
	rep := Reply{Now: round.now, index: round.index}
	switch c.Read {
	case readNone:
		r.serveAcquire(c)
		return
	case ReadLock, ReadEnd:
		rep.Result.Lock, rep.Found = r.table.Grant(c.Cmd.Lock, c.Cmd.Version)
		if c.WithWaiters {
			rep.Table = view
		}
	case ReadTable:
		rep.Table = view
	}
	r.answer(c, rep)
}

// asksFirst reports whether an Acquire that does not wait is likely to be refused. Then
// it joins a round of reads, which costs no write.
//
// The table does not remember a plain call. So its repeat must not overtake an earlier attempt,
// which may be in a round or in a batch. The repeat goes through both.
func (r *Replica) asksFirst(c *Call) bool {
	switch {
	case c.asked || c.Cmd.Kind != command.Acquire || c.Cmd.Wait:
		return false
	case c.Cmd.Attempt > 1:
		return c.Cmd.Request == ""
	case !r.leader.serving(), r.proposals.holdsOrdered(c.Cmd.Lock):
		return false
	}
	_, refused := r.table.Refuses(&c.Cmd, r.clock.now())
	return refused
}

// serveAcquire refuses such an Acquire if the lock is still held, and it is no repeat.
// Otherwise it is proposed after all.
func (r *Replica) serveAcquire(c *Call) {
	if held, refused := r.table.Refuses(&c.Cmd, r.clock.now()); refused && c.Cmd.Attempt <= 1 {
		r.answerWith(c, &command.Result{Code: pb.ErrorCode_LOCK_HELD, Lock: held})
		return
	}
	c.asked = true
	r.dispatch([]exit{retry(c)})
}
