// Package earlyrelease lets a call of Release return as soon as the leader has ordered it, and finishes that
// release in the background. So client.Do waits for one round of replication instead of two.
// internal/consensus/replica/ordered.go says why the lock is free from then on.
//
// The request travels in the context, because only that gets through a user's wrapper:
//
//	Allow      Do or a mutex: the work has succeeded
//	Ask        the holder, at its call of Release
//	Observe    a wrapper that must know when the release has been committed
//	Run        the first client of this module that the call reaches
//	OnOrdered  the transport, which hears from the leader
//
// Run is below all wrappers. So each of them sees one Release, which returns before Do does.
package earlyrelease

import (
	"context"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// request is what a context says about a Release. Each step of the package comment replaces it.
type request struct {
	allowed   bool
	repeats   *Repeats // nil unless the holder has asked
	observe   func() Settled
	onOrdered func()
}

type requestKey struct{}

// requestContext spares the second allocation of context.WithValue.
type requestContext struct {
	context.Context
	request request
}

func (c *requestContext) Value(key any) any {
	if key == (requestKey{}) {
		return &c.request
	}
	return c.Context.Value(key)
}

func (r request) in(ctx context.Context) context.Context { return &requestContext{ctx, r} }

func requestOf(ctx context.Context) request {
	if r, ok := ctx.Value(requestKey{}).(*request); ok {
		return *r
	}
	return request{}
}

// Repeats says how an ordered release is repeated if it fails, as it does when its leader is lost.
type Repeats struct {
	If           func(error) bool // reports whether another attempt may succeed
	Each, Within time.Duration    // the limits of one attempt, and of all
}

// Allow returns a context in which a hold may be released early.
func Allow(ctx context.Context) context.Context { return request{allowed: true}.in(ctx) }

// Ask returns the context for a holder's call of Release. Without Allow, that is ctx.
func Ask(ctx context.Context, repeats *Repeats) context.Context {
	if !requestOf(ctx).allowed {
		return ctx
	}
	return request{repeats: repeats}.in(ctx)
}

// IsAsked reports whether a client should pass its call of Release to Run.
func IsAsked(ctx context.Context) bool { return requestOf(ctx).repeats != nil }

// Settled hears how a release has ended that has returned early. If it was delayed, its first attempt has
// failed, and its lock may have looked held until now.
type Settled func(delayed bool, err error)

// Observe has returnsEarly called just before the Release with this context returns early, if it does.
// Neither that function nor its result may block.
func Observe(ctx context.Context, returnsEarly func() Settled) context.Context {
	r := requestOf(ctx)
	if r.repeats == nil {
		return ctx
	}
	outer := r.observe
	r.observe = returnsEarly
	if outer != nil {
		r.observe = func() Settled {
			first, second := returnsEarly(), outer()
			return func(delayed bool, err error) {
				first(delayed, err)
				second(delayed, err)
			}
		}
	}
	return r.in(ctx)
}

// WithOnOrdered returns a context for a Release that calls onOrdered when the leader has ordered it, and
// then goes on. onOrdered must not block. It may be called more than once, or never.
func WithOnOrdered(ctx context.Context, onOrdered func()) context.Context {
	return request{onOrdered: onOrdered}.in(ctx)
}

// OnOrdered returns the function of WithOnOrdered, or nil.
func OnOrdered(ctx context.Context) func() { return requestOf(ctx).onOrdered }

// Run calls release, and returns its results. But if the leader orders the release first, Run returns
// ordered, and the call goes on until it is settled. The Close of the client that has these releases waits
// for that. So release must use nothing that belongs to its caller.
func Run[R any](ctx context.Context, releases *callctx.Releases, clk clock.Clock, ordered R, release func(context.Context) (R, error)) (R, error) {
	c := &call[R]{request: requestOf(ctx), releases: releases, clock: clk, release: release, wake: make(chan struct{}, 1)}
	var mayOutlast bool
	if ctx.Err() == nil {
		c.ticket, mayOutlast = releases.BeginEarly()
	}
	if !mayOutlast {
		return release(request{}.in(ctx))
	}
	limit, limited := clk.Left(ctx)
	if !limited {
		limit = c.repeats.Each
	}
	c.values = context.WithoutCancel(ctx) // a wrapper may cancel ctx when Release has returned
	opts := callctx.OptionsOf(ctx)
	opts.Report = &c.report
	attempt, cancel := clk.WithTimeout(opts.In(c.values), limit)
	go func() {
		defer cancel()
		c.finish(release(WithOnOrdered(attempt, func() { chans.Signal(c.wake) })))
	}()
	select {
	case <-c.wake:
	case <-ctx.Done():
		if ctx.Err() == context.Canceled { // a timeout must stay one, and the attempt has the same
			cancel()
		}
		<-c.wake
	}
	return c.leave(ordered)
}

// call is one release of Run.
type call[R any] struct {
	request
	releases *callctx.Releases
	ticket   callctx.Ticket
	clock    clock.Clock
	values   context.Context // has the caller's credentials, and no end
	release  func(context.Context) (R, error)
	report   callctx.Report // on the first attempt
	wake     chan struct{}  // the first attempt is ordered or over

	// The mutex decides whether the caller takes the results of the first attempt, or has left without them.
	mu      sync.Mutex
	over    bool
	result  R
	err     error
	left    time.Time // when it has; else zero
	settled Settled   // nil without an observer

	failures int
}

// leave returns the results for the caller.
func (c *call[R]) leave(ordered R) (R, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.over {
		return c.result, c.err
	}
	c.left = c.clock.Now()
	if c.observe != nil {
		c.settled = c.observe()
	}
	return ordered, nil
}

// finish takes the results of the first attempt.
func (c *call[R]) finish(result R, err error) {
	c.mu.Lock()
	c.over, c.result, c.err = true, result, err
	callerHasLeft := !c.left.IsZero()
	c.mu.Unlock()
	if callerHasLeft {
		c.settle(err)
		return
	}
	c.releases.EndEarly(c.ticket) // after a failure, the holder repeats the release
	chans.Signal(c.wake)
}

// settle ends a release whose caller has left, or plans its next attempt.
func (c *call[R]) settle(err error) {
	if err != nil && c.repeats.If(err) && c.clock.Now().Sub(c.left) < c.repeats.Within {
		c.failures++
		c.clock.AfterFunc(retry.ReleasePause(c.failures), c.repeat)
		return
	}
	if c.settled != nil {
		c.settled(c.failures > 0 || c.report.Failed(), err)
	}
	c.releases.EndEarly(c.ticket)
}

func (c *call[R]) repeat() {
	ctx, cancel := c.clock.WithTimeout(request{}.in(c.values), runqueue.Stretch(c.repeats.Each))
	defer cancel()
	_, err := c.release(ctx)
	c.settle(err)
}
