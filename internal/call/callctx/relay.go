package callctx

import (
	"context"
	"time"
)

// Relay is the way back to a client, in the context of a call that a member makes for it.
type Relay interface {
	// Queued tells the client that its Acquire waits in the lock's queue. It must not block.
	// It may be called more than once, but not after the call has returned.
	Queued()
	// Within is how long the client waits for the answer, from the start of the call; 0 if that is not known.
	Within() time.Duration
}

type relayKey struct{}

// WithRelay returns the context of calls for a client.
func WithRelay(ctx context.Context, r Relay) context.Context {
	return context.WithValue(ctx, relayKey{}, r)
}

// RelayQueued is Relay.Queued, if ctx has one.
func RelayQueued(ctx context.Context) {
	if r, ok := ctx.Value(relayKey{}).(Relay); ok {
		r.Queued()
	}
}

// WithinOf is Relay.Within, or 0 if ctx has none.
func WithinOf(ctx context.Context) time.Duration {
	if r, ok := ctx.Value(relayKey{}).(Relay); ok {
		return r.Within()
	}
	return 0
}
