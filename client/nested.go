package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/call/callctx"
)

// nestedAfter is how long a call waits for a lock of its own context before it warns. It may get the
// lock at once: both may be shares, or the locks may be of two clusters.
const nestedAfter = time.Second

// holderIn returns the holder of a lock under which the work with this context runs, or nil.
func holderIn(ctx context.Context, lockID string) *holder {
	for {
		work, ok := ctx.Value(workKey{}).(*workContext)
		if !ok {
			return nil
		}
		for _, l := range work.set {
			if l.lockID == lockID && l.look() == nil {
				return l
			}
		}
		ctx = work.Context
	}
}

// watchNested is for a call that takes l's lock again. Locks are not reentrant, so it may wait for
// itself. The caller passes the call's error through the function that is returned.
func (l *holder) watchNested(ctx context.Context, waits bool) func(error) error {
	warn := func() {
		if logger := loggerOf(l.client, l.host); logger != nil && waits {
			logger.WarnContext(ctx, "a call waits for a lock that its caller already holds; locks are not reentrant", "lock", l.lockID)
		}
	}
	timer := l.clock.AfterFunc(nestedAfter, warn)
	return func(err error) error {
		unwarned := timer.Stop()
		if !errors.Is(err, ErrLockHeld) && !errors.Is(err, ErrTimeout) && !wasCancelled(err) {
			return err
		}
		if unwarned {
			warn()
		}
		return fmt.Errorf("%w; %w", err, callctx.ErrNested)
	}
}
