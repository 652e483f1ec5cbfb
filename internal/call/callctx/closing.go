package callctx

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
)

// CloseNotice ends the pause of a loop when the client that has got its last call is closed. The
// zero value is ready.
type CloseNotice struct {
	open atomic.Pointer[[2]<-chan struct{}]
	told bool // in the last pause
}

// NotifyOfClose is for a client that is closed when one of up to two contexts ends. One that is
// closed already tells nothing: behind a wrapper that hides its error, the caller would spin.
func NotifyOfClose(call context.Context, open ...context.Context) {
	if n := OptionsOf(call).Notice; n != nil {
		var done [2]<-chan struct{}
		for i, ctx := range open {
			if ctx.Err() == nil {
				done[i] = ctx.Done()
			}
		}
		n.open.Store(&done)
	}
}

// Sleep waits for d, or until ctx ends or the client is closed. No two pauses in a row end by a
// Close: a wrapper may close a client after each call, and the loop would spin.
func (n *CloseNotice) Sleep(ctx context.Context, clk clock.Clock, d time.Duration) {
	open := n.open.Swap(nil)
	if open == nil || n.told {
		open, n.told = new([2]<-chan struct{}), false
	}
	timer := clk.NewTimer(d)
	defer timer.Stop()
	select {
	case <-open[0]:
		n.told = true
	case <-open[1]:
		n.told = true
	case <-timer.C:
	case <-ctx.Done():
	}
}
