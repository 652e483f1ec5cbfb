package callctx

import (
	"context"
	"sync"
)

type closeNotice struct {
	closed context.Context
	tell   context.CancelFunc

	mu      sync.Mutex
	watches []func() bool // each ends a watch of the last call's client
}

// CloseNotices is for a loop that pauses after each call. The zero value is ready.
type CloseNotices struct {
	told bool // in the last round
}

// Next begins a round. closed ends with ctx, and when the client that has got the last call is
// closed. The caller must call stop after its pause.
//
// No two rounds in a row get a notice. A wrapper may close a client after each call, and the loop would spin.
func (c *CloseNotices) Next(ctx context.Context) (call, closed context.Context, stop context.CancelFunc) {
	if c.told {
		c.told = false
		return ctx, ctx, func() {}
	}
	n := new(closeNotice)
	n.closed, n.tell = context.WithCancel(ctx)
	opts := OptionsOf(ctx)
	opts.notice = n
	return opts.In(ctx), n.closed, func() {
		c.told = n.closed.Err() != nil
		n.tell()
		n.watch(nil)
	}
}

// NotifyOfClose tells the caller of a call when one of open ends, if it has asked for that. A client
// that is closed already tells nothing: behind a wrapper that hides its error, the caller would spin.
func NotifyOfClose(call context.Context, open ...context.Context) {
	if n := OptionsOf(call).notice; n != nil {
		n.watch(open)
	}
}

// watch replaces the earlier watches: a long wait can have any number of calls.
func (n *closeNotice) watch(open []context.Context) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, stop := range n.watches {
		stop()
	}
	n.watches = nil
	for _, ctx := range open {
		if ctx.Err() == nil && n.closed.Err() == nil {
			n.watches = append(n.watches, context.AfterFunc(ctx, n.tell))
		}
	}
}
