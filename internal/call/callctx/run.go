package callctx

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

// DefaultDrain is how long a run may continue after a shutdown has begun. With ReleaseWait and
// the 5 s in which a member closes, it stays below the 30 s that Kubernetes allows by default.
const DefaultDrain = 20 * time.Second

// ErrKilled is the cause with which a simulated crash ends a context. It leaves no time to drain.
var ErrKilled = fmt.Errorf("the process was killed: %w", context.Canceled)

type (
	noDrainKey struct{}
	runKey     struct{}
)

// WithoutDrain returns a context for which DrainOf is 0.
func WithoutDrain(ctx context.Context) context.Context {
	return context.WithValue(ctx, noDrainKey{}, true)
}

// DrainOf returns the default time to drain for a run under ctx. Work under another lock gets
// none, because the end of ctx may be the loss of that lock.
func DrainOf(ctx context.Context) time.Duration {
	isUnderLock := ctx.Value(diagnostics.ScopeKey{}) != nil && ctx.Done() != nil
	if isUnderLock || ctx.Value(noDrainKey{}) != nil {
		return 0
	}
	return DefaultDrain
}

// Run is one attempt at work that is repeated unless its success is recorded. It is the parent
// context of that work's hold. Until Begin, it ends with the caller's context. After Begin, it
// ends when the time to drain has passed since a shutdown: the end of the caller's context, or
// the Close of the client's member. That Close waits for it.
type Run struct {
	context.Context
	caller   context.Context
	clock    clock.Clock
	drain    time.Duration
	cancel   context.CancelCauseFunc
	detach   func() bool
	releases *Releases
}

// NewRun returns a run that has not begun. Call End after its hold was released.
func NewRun(caller context.Context, c clock.Clock, drain time.Duration) *Run {
	r := &Run{caller: caller, clock: c, drain: drain}
	parent := caller
	if drain > 0 {
		parent = context.WithoutCancel(caller)
	}
	r.Context, r.cancel = context.WithCancelCause(context.WithValue(parent, runKey{}, true))
	r.detach = context.AfterFunc(caller, func() { r.cancel(context.Cause(caller)) })
	return r
}

// Begin reports whether the work may start under the hold. It may not after a shutdown.
func (r *Run) Begin(hold context.Context) bool {
	r.releases = ReleasesOf(hold)
	r.releases.Expect(r) // first, so that a Close either sees the run or is seen by it
	closing := r.releases.Draining()
	if isPartOfARun := r.caller.Value(runKey{}) != nil && r.caller.Done() != nil; isPartOfARun {
		closing = nil // it shares that one's time to drain
	}
	if r.caller.Err() != nil || chans.IsClosed(closing) || !r.detach() {
		return false
	}
	go func() {
		select {
		case <-r.caller.Done():
		case <-closing:
		case <-r.Done():
		}
		defer context.AfterFunc(r.caller, r.endIfKilled)()
		r.clock.Sleep(r, r.drain)
		r.cancel(context.Cause(r.caller))
	}()
	return true
}

func (r *Run) endIfKilled() {
	if cause := context.Cause(r.caller); errors.Is(cause, ErrKilled) {
		r.cancel(cause)
	}
}

// End ends the context, and the wait of a Close.
func (r *Run) End() {
	r.detach()
	r.cancel(nil)
	r.releases.Done(r)
}
