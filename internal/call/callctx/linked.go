package callctx

import "context"

// Linked is a context that serves one call after the other. It ends like a lost connection: by
// Disconnect, or when Wait finds that the present caller has left. That spares each call the
// allocations of context.AfterFunc. Other waits do not notice that the caller has left, so the
// owner must also arrange a Disconnect for a call that takes long.
type Linked struct {
	context.Context
	// CallerDone is the Done channel of the caller's context. Set it only between calls.
	CallerDone <-chan struct{}
	cancel     context.CancelCauseFunc
}

// NewLinked returns a context whose only value is the relay. It needs no cleanup.
func NewLinked(r Relay) *Linked {
	ctx, cancel := context.WithCancelCause(WithRelay(context.Background(), r))
	return &Linked{Context: ctx, cancel: cancel}
}

// Disconnect ends the context with the cause ErrConnectionLost.
func (l *Linked) Disconnect() { l.cancel(ErrConnectionLost) }

// Wait receives from answered. If it returns false instead, ctx has ended.
func Wait(ctx context.Context, answered <-chan struct{}) bool {
	var callerDone <-chan struct{}
	linked, ok := ctx.(*Linked)
	if ok {
		callerDone = linked.CallerDone
	}
	select {
	case <-answered:
		return true
	case <-callerDone:
		linked.Disconnect()
	case <-ctx.Done():
	}
	return false
}
