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
		work, ok := ctx.Value(workKey{}).(*workContext)
		if !ok {
			return nil
		}
		if l := work.set.of(lockID); l != nil && l.look() == nil {
			return l
		}
		ctx = work.Context
	}
}

// watchNested is for a call that takes l's lock again. Locks are not reentrant, so it may wait for
// itself. The caller passes the call's error through the function that is returned.
func (l *holder) watchNested(ctx context.Context, waits bool) func(error) error {
	warn := func() {
		if waits {
			clientenv.Logger(l.client, l.host).WarnContext(ctx, "a call waits for a lock that its caller already holds; locks are not reentrant", "lock", l.lockID)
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
