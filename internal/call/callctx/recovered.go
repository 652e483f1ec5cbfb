package callctx

import (
	"context"
	"sync/atomic"
)

type recoveredKey struct{}

// AskRecovered returns the context for a Renew or GetLockInfo, and a function that reports
// whether the answer describes a grant from before a recovery.
func AskRecovered(ctx context.Context) (_ context.Context, told func() bool) {
	recovered := new(atomic.Bool)
	return context.WithValue(ctx, recoveredKey{}, recovered), recovered.Load
}

// AsksRecovered reports whether the context comes from AskRecovered.
func AsksRecovered(ctx context.Context) bool { return ctx.Value(recoveredKey{}) != nil }

// TellRecovered notes that the answer describes a grant from before a recovery.
// Without AskRecovered, it does nothing.
func TellRecovered(ctx context.Context) {
	if asked, ok := ctx.Value(recoveredKey{}).(*atomic.Bool); ok {
		asked.Store(true)
	}
}
