package callctx

import (
	"context"
	"sync/atomic"
	"time"
)

type defaultTTLKey struct{}

// AskDefaultTTL returns the context for an Acquire, and a function that returns what the client
// has told of its cluster's default TTL. That is 0 if it has told nothing. It works behind wrappers.
func AskDefaultTTL(ctx context.Context) (_ context.Context, told func() time.Duration) {
	ttl := new(atomic.Int64) // a wrapper may leave a call running
	return context.WithValue(ctx, defaultTTLKey{}, ttl), func() time.Duration { return time.Duration(ttl.Load()) }
}

// TellDefaultTTL is for a client whose Acquire names no TTL. It does nothing if nobody has asked.
func TellDefaultTTL(ctx context.Context, ttl time.Duration) {
	if asked, ok := ctx.Value(defaultTTLKey{}).(*atomic.Int64); ok {
		asked.Store(int64(ttl))
	}
}
