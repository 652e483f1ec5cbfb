package callctx

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
)

var (
	// ErrLockLost is client.ErrLockLost.
	ErrLockLost = errors.New("lock lost")
	// ErrKilled is the cause with which a simulated crash ends a context. It leaves no time to drain.
	ErrKilled = fmt.Errorf("the process was killed: %w", context.Canceled)
)

// IsUnplanned reports whether the cause of a context is a lost lock or a crash.
func IsUnplanned(cause error) bool {
	return errors.Is(cause, ErrLockLost) || errors.Is(cause, ErrKilled)
}

// Run is one attempt at work that is repeated unless its success is recorded. It is the parent
// context of that work's hold. Until Begin, it ends with the caller's context. After Begin, it
// ends when the time to drain has passed since a planned end: the end of the caller's context, or
// the Close of its client. It has no such time once a lock or a run around it is over.
type Run struct {
	context.Context
	cancel context.CancelCauseFunc
	caller context.Context
	clock  clock.Clock
	drain  time.Duration
	detach func() bool

	// Begin sets these.
	work   Work
	begun  time.Time
	told   context.Context // ends with caller, but looks at no lease, so a lease's hook may ask it
	forget context.CancelFunc

	loss   atomic.Pointer[lockLoss] // of a lock around it
	ranOut atomic.Bool              // its own time has ended it
}

// mergeDelay is how long the loss of a lock may take to end a context that a program has merged with that lock's.
const mergeDelay = time.Second

type lockLoss struct {
	cause error
	at    time.Time
}

// NewRun returns a run that has not begun. Call End after its hold was released.
func NewRun(caller context.Context, c clock.Clock, drain time.Duration) *Run {
	r := &Run{caller: caller, clock: c, drain: drain, forget: func() {}}
	parent := caller
	if drain > 0 {
		parent = context.WithoutCancel(caller)
	}
	r.Context, r.cancel = context.WithCancelCause(parent)
	r.detach = context.AfterFunc(caller, func() { r.cancel(context.Cause(caller)) })
	return r
}

// Begin reports whether the run may start as the work of hold, which has been entered. It may not after a
// planned end, unless it is a part of a run that still has time.
func (r *Run) Begin(hold context.Context) bool {
	r.work, r.begun = WorkOf(hold), time.Now()
	r.told, r.forget = context.WithCancel(r.caller)
	nestOf(r.work).run.Store(r) // first, so that a Close or a hold either sees the run or is seen by it
	closing, outer := r.work.Releases().Draining(), runAround(r.work.Outer())
	isTooLate := chans.IsClosed(closing) && (outer == nil || outer.Err() != nil)
	if r.caller.Err() != nil || isTooLate || !r.detach() {
		return false
	}
	go func() {
		if r.awaitPlannedEnd(closing, outer); r.Err() == nil {
			r.useTime()
		}
		r.work.State().cutRuns(context.Cause(r.work))
	}()
	return true
}

// awaitPlannedEnd also returns when the run is over. A Close leaves a run alone while it shares the time of an outer one.
func (r *Run) awaitPlannedEnd(closing <-chan struct{}, outer *Run) {
	await := func(event <-chan struct{}) {
		select {
		case <-event:
		case <-r.told.Done():
		case <-r.Done():
		}
	}
	if await(closing); outer != nil {
		await(outer.Done())
	}
}

// useTime lets the run go on for its time to drain, and cancels it then.
func (r *Run) useTime() {
	defer context.AfterFunc(r.told, func() {
		if loss := r.loss.Load(); loss != nil && time.Since(loss.at) < mergeDelay {
			r.cancel(loss.cause)
		} else if cause := context.Cause(r.told); IsUnplanned(cause) {
			r.cancel(cause)
		}
	})()
	for outer := range around(r.work) {
		if outer.Err() != nil {
			nestOf(outer).shareTime(r.drain)
		}
	}
	r.clock.Sleep(r, r.drain-r.timeUsed())
	cause := context.Cause(r.caller)
	if r.Err() == nil && r.drain > 0 {
		r.ranOut.Store(true)
		cause = fmt.Errorf("the run has not finished within %v of a planned end: %w", r.drain, cmp.Or(cause, context.Canceled))
	}
	r.cancel(cause)
}

// timeUsed is how long the host has been shutting down. A host that still starts a run when that time is
// over has a longer shutdown of its own, so such a run counts from its start.
func (r *Run) timeUsed() time.Duration {
	switch stop := r.work.Releases().stopBegun(); {
	case stop.IsZero():
		return 0
	case r.begun.Sub(stop) > max(r.drain, DefaultDrain):
		return time.Since(r.begun)
	default:
		return time.Since(stop)
	}
}

// cut is for the end of a lock or a run around this one. If the caller's context goes on, it was detached from that.
// After a loss, it may also be about to end, by a context that was merged with the lock's.
func (r *Run) cut(cause error) {
	if errors.Is(cause, ErrLockLost) {
		r.loss.Store(&lockLoss{cause, time.Now()})
	}
	if r.told.Err() != nil {
		r.cancel(cause)
	}
}

// HasRunOut reports whether the run was cancelled because its time to drain was over.
func (r *Run) HasRunOut() bool { return r.ranOut.Load() }

// TakeWarning reports whether the caller shall warn that the run has run out. A Close then does not.
func (r *Run) TakeWarning() bool { return r.HasRunOut() && markNamed(r.work) }

// End ends the context, and the wait of a Close.
func (r *Run) End() {
	r.detach()
	r.cancel(nil)
	r.forget()
}
