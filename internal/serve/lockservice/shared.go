package lockservice

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/base/inflight"
)

// Shared is what the services of one member have in common: counters, memory limits and draining.
// The client port, the tunnel and HTTP each have a Service, with its own gate and backend.
type Shared struct {
	memory   int64
	rpcs     []*rpcCounter
	unread   *unread                               // on a server of the host's own, a listing counts only while its call runs
	listings inflight.Keyed[string, *atomic.Int64] // see beginListing
	outer    *drain                                // of all services but the tunnel's
}

// NewShared takes embed.Config.Memory, which may be 0.
func NewShared(memory int64) *Shared {
	return &Shared{memory: memory, rpcs: newRPCCounters(), unread: newUnread(memory), outer: newDrain()}
}

// drain has the open calls of services that stop together.
type drain struct {
	calls *inflight.Counter
	// leaving ends when the member is about to close: the waits of callers go elsewhere.
	leaving context.Context
	leave   context.CancelFunc
}

func newDrain() *drain {
	d := &drain{calls: inflight.NewCounter()}
	d.leaving, d.leave = context.WithCancel(context.Background())
	return d
}

// Drain prepares the end of the member: calls that come from now on are refused
// with UNAVAILABLE, those that wait in a queue end the same way and keep their
// places for a while, so that their callers claim them at another member. Drain
// returns when all calls have been answered, or with ctx's error. It may be
// called again.
func (d *drain) Drain(ctx context.Context) error {
	d.calls.Close()
	d.leave()
	select {
	case <-d.calls.Busy.Done():
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for running calls: %w", ctx.Err())
	}
}
