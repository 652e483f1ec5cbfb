package client

import (
	"container/list"
	"context"
)

// Bind returns a context for one piece of work under the hold, such as a request. The context has
// the values and the deadline of ctx. It is cancelled when ctx ends, when the hold ends, or when
// cancel is called. ctx may itself come from Bind, on this hold or another.
//
// Call cancel when the work is done. It takes the cause, which may be nil, and does not release the
// lock.
func (h *Held) Bind(ctx context.Context) (_ context.Context, cancel context.CancelCauseFunc) {
	work, end := context.WithCancelCause(ctx)
	hooks := make([]*list.Element, len(h.set))
	for i, l := range h.set {
		hooks[i] = l.onEnd(end)
	}
	return &workContext{Context: work, outer: outerWork(ctx), set: h.set, whole: &h.ctx}, func(cause error) {
		end(cause)
		for i, l := range h.set {
			l.removeHook(hooks[i])
		}
	}
}
