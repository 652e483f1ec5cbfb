package client

import (
	"container/list"
	"context"
)

// Bind is Context for one piece of work, such as a request. The result has the values and the
// deadline of ctx. It ends with ctx, with the hold, and by cancel, which does not end the hold.
// Call cancel when the work is over. ctx may itself be bound, to this hold or to another.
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
