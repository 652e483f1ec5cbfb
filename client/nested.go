package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

// nestedAfter is how long a call waits for a lock of its own context before it warns. It may get the
// lock at once: both may be shares, or the locks may be of two clusters.
const nestedAfter = time.Second

// holderIn returns the holder of a lock under which the work with this context runs, or nil.
func holderIn(ctx context.Context, lockID string) *holder {
	for {
		work, ok := ctx.Value(callctx.WorkKey{}).(*workContext)
		if !ok {
			return nil
		}
		if l := work.set.of(lockID); l != nil && l.look() == nil && !work.isFinishedPiece() {
			return l
		}
		ctx = work.Context
	}
}

// isFinishedPiece reports whether work under Bind is over. Its hold may go on, as that of a kept mutex does.
func (c *workContext) isFinishedPiece() bool {
	return c.whole != nil && c.Context.Err() == context.Canceled
}

// watchNested is for a call that takes l's lock again. Locks are not reentrant, so it may wait for
// itself. The caller passes the call's error through the function that is returned.
//
// A task can outlive the lock under which it was started. So the warning and the error look again.
func (l *holder) watchNested(ctx context.Context, waits bool) func(error) error {
	isNested := func() bool {
		endedByLoss := l.loss() != nil && errors.Is(context.Cause(ctx), ErrLockLost) // it has waited for itself until then
		return endedByLoss || holderIn(ctx, l.lockID) != nil
	}
	warn := func() {
		if waits && isNested() {
			clientenv.Logger(l.client, l.host).WarnContext(ctx, "a call waits for a lock that its caller already holds; locks are not reentrant", "lock", l.lockID)
		}
	}
	timer := l.clock.AfterFunc(nestedAfter, warn)
	return func(err error) error {
		unwarned := timer.Stop()
		wasBlocked := errors.Is(err, ErrLockHeld) || errors.Is(err, ErrTimeout) || wasCancelled(err)
		if !wasBlocked || !isNested() {
			return err
		}
		if unwarned {
			warn()
		}
		return fmt.Errorf("%w; %w", err, callctx.ErrNested)
	}
}

// scope is the diagnostics.Scope of some leases, inside the holds of another context.
type scope struct {
	set   holderSet
	outer context.Context
}

// Holds implements diagnostics.Scope.
func (s scope) Holds() (holds []diagnostics.Hold) {
	for _, l := range s.set {
		if l.look() == nil {
			holds = append(holds, diagnostics.Hold{Client: l.clientID, Token: l.version})
		}
	}
	return append(holds, diagnostics.HoldsOf(s.outer)...)
}

// around returns the context in which a set that is not complete waits for its next lock.
func (s holderSet) around(ctx context.Context) context.Context {
	return context.WithValue(ctx, diagnostics.ScopeKey{}, scope{s, ctx})
}
