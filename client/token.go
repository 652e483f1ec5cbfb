package client

import (
	"context"

	"github.com/raftlock/raftlock/internal/call/callctx"
)

// Token returns the fencing token of the innermost hold that ctx belongs to, and whether there is one.
// It works with every context for work under a lock, and with contexts derived from one: those of
// [Do], [DoWithLock], [RunWithLock], [Lead], [Once] and [Held], and of the packages mutex, group and schedule.
//
// The token stays the same after the hold has ended, so it does not tell whether the lock is still held.
// With nested locks, read the outer lock's token from the outer context.
func Token(ctx context.Context) (int64, bool) {
	work, ok := ctx.Value(callctx.WorkKey{}).(*workContext)
	if !ok {
		return 0, false
	}
	return work.token, len(work.set) > 0 || work.token > 0
}
