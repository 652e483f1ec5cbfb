package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
)

// Do acquires a lock, calls fn, and releases the lock when fn returns, panics or calls
// runtime.Goexit. It waits in the lock's queue, and renews the lock in the background. It takes the
// same options as [Hold].
//
// fn must stop when its context is cancelled. That happens in two cases. If ctx ends, Do keeps the
// lock until fn returns. If the lock is lost, the context is cancelled before another holder can
// get the lock, and its cause wraps [ErrLockLost]. Pass the fencing token with every read and write
// that the lock protects.
//
// If ctx is cancelled, Do also keeps the lock for up to 20 s while work under other locks that fn has
// started in goroutines stops or finishes its run.
//
// The deadline of ctx covers both the wait and fn, so use [WithWait] to leave fn enough time.
//
// Do returns fn's error, joined with ErrLockLost if it detected that the lock was lost. A frozen
// machine may not detect that, so also check whether your store rejected the token. If Do cannot
// acquire the lock, it returns the error of Hold without calling fn. A failed release delays Do by
// up to 5 s, but is not returned as an error. It is retried in the background; see [Held.Release].
//
// If fn succeeds, Do returns as soon as the leader has ordered the release before all later calls, so
// it waits for only one round of replication. Whatever begins after that finds the lock free, unless
// the leader crashes or is cut off just then. The client then repeats the release, so close the
// client or the member before your program exits: that waits for the commit.
func Do(ctx context.Context, c RaftLockClient, lockID string, fn func(ctx context.Context, token int64) error, opts ...HoldOption) error {
	if fn == nil {
		return badArgument("Do", "fn", nil, "must not be nil")
	}
	o, err := optionsOf(ctx, c, lockID, opts)
	if err != nil {
		return err
	}
	o.forWork = true
	h, err := o.hold(ctx, ctx, c, clientenv.Clock(c).Now(), nil)
	if err != nil {
		return err
	}
	return withLoss(workUnder(ctx, h, fn, awaitOrder))
}

// releaseWait says what a release waits for after work that has succeeded.
type releaseWait uint8

const (
	awaitCommit releaseWait = iota
	awaitOrder              // see package earlyrelease
)

// workUnder calls fn under a hold and releases it, also when fn panics. After an error, a panic or a
// cancellation, the release always waits for its commit, because the process may be about to end.
func workUnder(ctx context.Context, h *Held, fn func(context.Context, int64) error, wait releaseWait) (result, loss error) {
	defer h.lease.releases().Done(&h.ctx)                                // see holdOptions.forWork
	defer func() { _ = afterWork(ctx, h.lease.client, h.set.release) }() // it goes on after a failure
	callctx.Enter(&h.ctx)
	defer callctx.Exit(&h.ctx)
	result, loss = fn(&h.ctx, h.Token()), h.set.loss()
	if succeeded := result == nil && loss == nil && ctx.Err() == nil; succeeded && wait == awaitOrder {
		ctx = earlyrelease.Allow(ctx)
	}
	return result, loss
}

// DoWithLock tries once to acquire a lock for ttl, calls fn, and releases the lock when fn returns,
// panics or calls runtime.Goexit. A zero ttl selects the cluster's default. Calls with the same
// clientID still exclude each other. [Token] returns the fencing token from fn's context.
//
// DoWithLock neither waits for the lock nor renews it; [Do] does both. Shortly before the TTL
// expires, fn's context is cancelled with a cause that wraps [ErrLockLost].
//
// It returns fn's error, joined with ErrLockLost if the TTL expired first. If it cannot acquire the
// lock, it does not call fn, and returns [ErrLockHeld] or another error of RaftLockClient.Acquire.
// It creates its handle with [NewLockHandleFunc].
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
	if h, ok := handle.(*lockHandle); ok {
		h.withinTTL = true
	}
	var work *workContext
	defer func() { closeAfterWork(ctx, client, handle, work) }()
	if err := handle.Acquire(ctx, ttl, false); err != nil {
		return err
	}
	work = heldContext(ctx, handle)
	defer work.leaseEnded(errReleased)
	own := clock.Of(handle)
	if left, ok := new(horizon).left(handle, own.Now()); ok {
		timer := own.AfterFunc(left, work.expire)
		defer timer.Stop()
	}
	callctx.Enter(work)
	defer callctx.Exit(work)
	err = fn(work)
	return withLoss(err, lossOf(ctx, work.Context, handle, nil))
}

// RunWithLock is like [Do], but the caller chooses the client ID, the TTL and the renewal interval.
// It waits for the lock, calls fn, and releases the lock when fn returns, panics or calls
// runtime.Goexit. Calls with the same clientID still exclude each other.
//
// It renews the lock for ttl at every interval. The interval must be shorter than ttl; a third is a
// good choice. A grant with less than ttl remaining is renewed sooner; see [NewAutoRenewer].
//
// fn's context and the returned error are the same as for Do. [Token] returns the fencing token
// from that context. RunWithLock creates its handle and renewer with [NewLockHandleFunc] and
// [NewAutoRenewerFunc].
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
	var work *workContext
	defer func() { closeAfterWork(ctx, client, handle, work) }()
	renewer, err := NewAutoRenewerFunc(handle, interval, ttl) // before the lock is taken: it refuses bad arguments
	if err != nil {
		return err
	}
	if err := handle.Acquire(ctx, ttl, true); err != nil {
		return err
	}
	work = heldContext(ctx, handle)
	defer work.leaseEnded(errReleased)
	renewer.Start(context.WithoutCancel(ctx)) // the lock is kept until fn has returned
	defer func() { _ = afterWork(ctx, client, renewer.Stop) }()
	go watch(work, handle, renewer)
	callctx.Enter(work)
	defer callctx.Exit(work)
	err = fn(work)
	return withLoss(err, lossOf(ctx, work.Context, handle, renewer.Err()))
}

// watch ends the work when its renewer gives up, and at the end of the lock,
// whatever keeps the renewer: a renewal may hang beyond its context.
func watch(work *workContext, handle LockHandle, renewer AutoRenewer) {
	own := clock.Of(handle)
	var end horizon
	for {
		left, tells := end.left(handle, own.Now())
		if !handle.IsHeld() || tells && left <= 0 {
			work.leaseEnded(cmp.Or(renewer.Err(), errExpired))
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
				work.leaseEnded(err)
			}
		case <-work.Context.Done():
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

// closeAfterWork closes a handle, and ends what heldContext has begun, unless work is nil.
func closeAfterWork(ctx context.Context, c RaftLockClient, handle LockHandle, work *workContext) {
	if work != nil {
		defer work.Releases().Done(work)
	}
	_ = afterWork(ctx, c, handle.Close) // it goes on after a failure
}

// heldContext is the context of work under a handle's lock.
func heldContext(parent context.Context, handle LockHandle) *workContext {
	work := &workContext{outer: outerWork(parent)}
	work.Context, work.cancel = context.WithCancelCause(parent)
	work.lookOwn = func() {
		if !handle.IsHeld() {
			work.expire()
		}
	}
	if own, ok := handle.(*lockHandle); ok {
		work.set, work.token = holderSet{own.last()}, own.last().version
		work.hook(nil) // only the lease corrects its timer after a sleep
		work.Releases().Expect(work)
	} else if lock := handle.Lock(); lock != nil {
		work.token = lock.Version
	}
	return work
}

func (c *workContext) expire() { c.leaseEnded(errExpired) }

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
