package client

import (
	"container/list"
	"context"
	"sync/atomic"
)

// Bind returns a context for one piece of work under the hold, such as a request. The context has
// the values and the deadline of ctx. It is cancelled when ctx ends, when the hold ends, or when
// cancel is called. ctx may itself come from Bind, on this hold or another.
//
// For fence.DB.Once, each piece of work is a run of its own, so a repeated request is skipped. A piece
// inside another piece of the same hold belongs to that one's run.
//
// Call cancel when the work is done. It takes the cause, which may be nil, and does not release the
// lock.
func (h *Held) Bind(ctx context.Context) (_ context.Context, cancel context.CancelCauseFunc) {
	work, end := context.WithCancelCause(ctx)
	hooks := make([]*list.Element, len(h.set))
	for i, l := range h.set {
		hooks[i] = l.onEnd(end)
	}
	outer := outerWork(ctx)
	return &workContext{Context: work, outer: outer, set: h.set, token: h.Token(), whole: &h.ctx, runs: h.runsInside(outer)}, func(cause error) {
		end(cause)
		for i, l := range h.set {
			l.removeHook(hooks[i])
		}
	}
}

// runsInside returns the count of runs for a new piece of work inside outer, which may be nil.
func (h *Held) runsInside(outer *workContext) *atomic.Value {
	for ; outer != nil; outer = outer.outer {
		if outer.whole == &h.ctx && outer.Context.Err() == nil {
			return outer.runs
		}
	}
	return new(atomic.Value)
}
