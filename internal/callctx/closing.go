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

type closeNoticeKey struct{}

type closeNotice struct {
	closed context.Context
	tell   context.CancelFunc
}

// WithCloseNotice is for a caller that pauses after a call. closed ends with ctx, and when a client
// that has got the call is closed. The caller must call stop after its pause.
func WithCloseNotice(ctx context.Context) (call, closed context.Context, stop context.CancelFunc) {
	closed, stop = context.WithCancel(ctx)
	return context.WithValue(ctx, closeNoticeKey{}, closeNotice{closed, stop}), closed, stop
}

// NotifyOfClose tells the caller of a call when open ends, if it has asked for that. A client that
// is closed already tells nothing: behind a wrapper that hides its error, the caller would spin.
func NotifyOfClose(call, open context.Context) {
	if n, ok := call.Value(closeNoticeKey{}).(closeNotice); ok && open.Err() == nil && n.closed.Err() == nil {
		forget := context.AfterFunc(open, n.tell)
		context.AfterFunc(n.closed, func() { forget() })
	}
}
