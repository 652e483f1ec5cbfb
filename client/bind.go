package client

import (
	"container/list"
	"context"
	"errors"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/call/callctx"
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
	outer := outerWork(ctx)
	piece := &workContext{Context: work, cancel: end, outer: outer, set: h.set, token: h.Token(), whole: &h.ctx, runs: h.runsInside(outer)}
	hooks := make([]*list.Element, len(h.set))
	piece.hook(hooks)
	return piece, func(cause error) { piece.endPiece(cause, hooks) }
}

// endPiece cancels work under Bind. The cause may say that its turn under the lock is over, although the hold goes on.
// Any other is a planned end, so the runs inside it must still hear of the lease.
func (c *workContext) endPiece(cause error, hooks []*list.Element) {
	c.cancel(cause)
	switch {
	case errors.Is(cause, ErrLockLost), errors.Is(cause, ErrNotLockOwner):
		c.state.Unlock(cause)
	case c.state.HasInner():
		go func() {
			callctx.AwaitRuns(c)
			c.unhook(hooks)
		}()
		return
	}
	c.unhook(hooks)
}

func (c *workContext) unhook(hooks []*list.Element) {
	for i, l := range c.set {
		l.removeHook(hooks[i])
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
