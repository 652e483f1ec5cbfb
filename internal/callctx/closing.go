package callctx

import "context"

type endOnCloseKey struct{}

// WithEndOnClose asks that an Acquire ends when its client is closed. Otherwise a client in
// a member's process lets it run on. A context gets through any wrapper of that client.
func WithEndOnClose(ctx context.Context) context.Context {
	return context.WithValue(ctx, endOnCloseKey{}, true)
}

// EndsOnClose reports whether the context comes from WithEndOnClose.
func EndsOnClose(ctx context.Context) bool { return ctx.Value(endOnCloseKey{}) != nil }
