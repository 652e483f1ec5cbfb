package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
)

// Do calls fn while it holds a lock. It waits in the lock's queue, and renews the lock in
// the background. It releases the lock when fn returns, panics or ends its goroutine. The
// options are those of Hold.
//
// fn must stop when its context ends. That happens when ctx ends: Do then keeps the lock
// until fn has returned. It also happens when the lock is lost, before another holder can
// get it. The context's cause is then ErrLockLost. Send the token with every read and write
// that the lock protects.
//
// The deadline of ctx covers the wait and fn. So add a WithWait that leaves fn enough time.
//
// Do returns fn's error. If it has noticed that the lock was lost, it joins ErrLockLost to
// that. A paused machine may not notice, so also check for your store's refusal of the token.
// If Do does not get the lock, it does not call fn, and returns the error of Hold. A failed
// release takes up to 5 s, and is no error. It goes on in the background; see Held.Release.
func Do(ctx context.Context, c RaftLockClient, lockID string, fn func(ctx context.Context, token int64) error, opts ...HoldOption) error {
	if fn == nil {
		return badArgument("Do", "fn", nil, "must not be nil")
	}
	h, err := hold(ctx, ctx, c, lockID, opts)
	if err != nil {
		return err
	}
	return withLoss(workUnder(ctx, h, fn))
}

// DoWithLock tries once to take a lock for ttl (zero means the cluster's
// default), calls fn if it was free, and gives it back when fn has returned,
// panicked, or ended its goroutine. It does not renew: fn's context ends with
// the TTL, with a cause around ErrLockLost, before the cluster may grant the
// lock to another. See Do for a lock that is kept, and waited for.
// [Token] returns the fencing token from fn's context.
//
// Calls that share a clientID exclude each other. DoWithLock returns what fn
// returned, joined with an error around ErrLockLost if the TTL was over first.
// Errors without a call of fn: ErrLockHeld and the others of
// RaftLockClient.Acquire. It makes its handle with NewLockHandleFunc.
func DoWithLock(
	ctx context.Context, client RaftLockClient, lockID, clientID string, ttl time.Duration,
	fn func(ctx context.Context) error,
) (err error) {
	if fn == nil {
		return badArgument("DoWithLock", "fn", nil, "must not be nil")
	}
	handle, err := NewLockHandleFunc(client, lockID, clientID)
	if err != nil {
		return err
	}
	defer closeAfterWork(ctx, client, handle)
	if err := handle.Acquire(ctx, ttl, false); err != nil {
		return err
	}
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(errReleased)
	own := clock.Of(handle)
	if left, ok := new(horizon).left(handle, own.Now()); ok {
		timer := own.AfterFunc(left, func() { cancel(errExpired) })
		defer timer.Stop()
	}
	err = fn(heldContext(ctx, work, cancel, handle))
	return withLoss(err, lossOf(ctx, work, handle, nil))
}

// RunWithLock waits for a lock, calls fn while it holds it, and gives it back
// when fn has returned, panicked, or ended its goroutine. Meanwhile it renews the
// lock every interval, to last for another ttl each time; interval must be
// shorter than ttl, a third of it is a good choice. A grant that has less left
// than ttl is renewed sooner, see NewAutoRenewer. It is Do for programs that have
// a ClientID, and makes its parts with NewLockHandleFunc and
// NewAutoRenewerFunc.
//
// What is said at Do of fn's context and of what is returned holds here too.
// [Token] returns the fencing token from that context.
// Calls that share a clientID exclude each other.
func RunWithLock(
	ctx context.Context, client RaftLockClient, lockID, clientID string, ttl, interval time.Duration,
	fn func(context.Context) error,
) (err error) {
	if fn == nil {
		return badArgument("RunWithLock", "fn", nil, "must not be nil")
	}
	handle, err := NewLockHandleFunc(client, lockID, clientID)
	if err != nil {
		return err
	}
	if h, ok := handle.(*lockHandle); ok {
		h.underWork = true
	}
	defer closeAfterWork(ctx, client, handle)
	renewer, err := NewAutoRenewerFunc(handle, interval, ttl) // before the lock is taken: it refuses bad arguments
	if err != nil {
		return err
	}
	if err := handle.Acquire(ctx, ttl, true); err != nil {
		return err
	}
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(errReleased)
	renewer.Start(context.WithoutCancel(ctx)) // the lock is kept until fn has returned
	defer func() { _ = afterWork(ctx, client, renewer.Stop) }()
	go watch(work, cancel, handle, renewer)
	err = fn(heldContext(ctx, work, cancel, handle))
	return withLoss(err, lossOf(ctx, work, handle, renewer.Err()))
}

// watch ends the work when its renewer gives up, and at the end of the lock,
// whatever keeps the renewer: a renewal may hang beyond its context.
func watch(work context.Context, cancel context.CancelCauseFunc, handle LockHandle, renewer AutoRenewer) {
	own := clock.Of(handle)
	var end horizon
	for {
		left, tells := end.left(handle, own.Now())
		if !handle.IsHeld() || tells && left <= 0 {
			cancel(cmp.Or(renewer.Err(), errExpired))
			return
		}
		timer := own.NewTimer(left)
		due := timer.C
		if !tells {
			due = nil
		}
		select {
		case <-due:
			timer.Stop()
			continue
		case <-renewer.Done():
			if err := renewer.Err(); err != nil {
				cancel(err)
			}
		case <-work.Done():
		}
		timer.Stop()
		return
	}
}

// afterWork ends something that a lock needed, in a time that is not bounded by
// the context of the work, which may be over.
func afterWork(ctx context.Context, c RaftLockClient, end func(context.Context) error) error {
	var cancel func()
	if own := clientenv.Clock(c); callctx.IsDirect(c) {
		ctx, cancel = own.Detach(ctx, releaseLimit)
	} else { // a wrapper may wait for the end of ctx, so it gets no shared timer
		ctx, cancel = own.WithTimeout(context.WithoutCancel(ctx), releaseLimit)
	}
	defer cancel()
	return end(ctx)
}

// closeAfterWork ends what heldContext has begun.
func closeAfterWork(ctx context.Context, c RaftLockClient, handle LockHandle) {
	if own, ok := handle.(*lockHandle); ok {
		defer own.last().releases().Done(own)
	}
	_ = afterWork(ctx, c, handle.Close) // it goes on after a failure
}

// heldContext is the context of work under a handle's lock.
func heldContext(parent, work context.Context, cancel context.CancelCauseFunc, handle LockHandle) context.Context {
	var set holderSet
	var token int64
	if own, ok := handle.(*lockHandle); ok {
		set = holderSet{own.last()}
		set.onEnd(cancel) // only the lease corrects its timer after a sleep
		own.last().releases().Expect(own, work)
	} else if lock := handle.Lock(); lock != nil {
		token = lock.Version
	}
	return &workContext{Context: work, outer: outerWork(parent), set: set, token: token, lookOwn: func() {
		if !handle.IsHeld() {
			cancel(errExpired)
		}
	}}
}

// lossOf is how a handle has lost its lock; nil if it has not. The work's cause comes first,
// so that the caller is told once. A cause of its parent is about another lock.
func lossOf(parent, work context.Context, handle LockHandle, renewing error) error {
	if told := context.Cause(work); errors.Is(told, ErrLockLost) && !errors.Is(context.Cause(parent), told) {
		return told
	}
	if renewing == nil && !handle.IsHeld() {
		return errExpired
	}
	return renewing
}

// withLoss adds the loss of a lock to what the work returned.
func withLoss(err, loss error) error {
	switch {
	case loss == nil || err != nil && errors.Is(err, loss):
		return err
	case err == nil:
		return loss
	}
	return errors.Join(err, loss)
}
