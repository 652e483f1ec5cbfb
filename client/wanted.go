package client

import (
	"context"
	"sync"

	"github.com/raftlock/raftlock/internal/call/callctx"
)

// Wanted returns a channel that is closed as soon as the lock has a waiter. With [And], a waiter
// for any of the locks counts. If the hold ends first, the channel is never closed.
//
//	select {
//	case <-held.Wanted(): // finish up, and release
//	case <-held.Done():
//	}
//
// The signal is only a hint. It never ends the hold, and the waiter may have left again. Callers
// with [NoWait] do not count. Under a policy, it requires the "look" permission.
//
// The signal usually arrives within milliseconds, and survives leader changes and outages. The
// first call of Wanted starts a long-running GetLocks call, which all holds of the client share,
// and which uses the context values of one of them. With more than 4 000 listening holds, the
// client polls once a second instead.
func (h *Held) Wanted() <-chan struct{} { return h.ctx.listen() }

// Wanted is like [Held.Wanted] for a function that runs under [Do], [Lead] or a similar call. ctx
// must be that function's context, or derived from it. With nested locks, it applies to the
// innermost one. If ctx belongs to no lock, Wanted returns nil.
func Wanted(ctx context.Context) <-chan struct{} {
	if work, ok := ctx.Value(callctx.WorkKey{}).(*workContext); ok {
		return work.listen()
	}
	return nil
}

// wish is the news that somebody waits for a lock of one hold.
type wish struct {
	asked, told sync.Once
	heard       chan struct{}
}

func (w *wish) tell() { w.told.Do(func() { close(w.heard) }) }

func (c *workContext) listen() <-chan struct{} {
	if c.whole != nil {
		return c.whole.listen()
	}
	w := &c.wanted
	w.asked.Do(func() {
		w.heard = make(chan struct{})
		for _, l := range c.set {
			listenFor(l, w)
		}
	})
	return w.heard
}
