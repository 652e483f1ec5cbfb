package client

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/clock"
	"github.com/raftlock/raftlock/internal/withdrawal"
	"github.com/raftlock/raftlock/pb"
)

// How a lease is acquired: the call, and the checks of its grant before the lease begins.

// acquire makes the call and returns the lease. A call without a RequestID gets one.
//
// A grant that comes after the end of ctx, or with an error, is released in the background.
// Our clients withdraw such calls themselves, but other implementations may not. Then want
// loses its RequestID: a repeat with it could get the grant that is about to end.
func acquire(ctx context.Context, c RaftLockClient, want *AcquireRequest) (*lease, error) {
	want.RequestID = cmp.Or(want.RequestID, rand.Text())
	wanted := ctx.Err() == nil // a withdrawal is not withdrawn
	asLongAsCtx := want.Wait && want.WaitTimeout == 0
	if asLongAsCtx {
		want.WaitTimeout = longestWait
	}
	l := &lease{
		client: c, clock: clock.Of(c).Shared(), lockID: want.LockID, clientID: want.ClientID,
		caller: context.WithoutCancel(ctx), releasing: make(chan struct{}, 1),
	}
	l.mu.over = errReleased // until it begins
	from := l.clock.Mark()
	res, err := acquireInTime(ctx, c, want)
	if longest, ok := longestAllowed(err); ok && asLongAsCtx {
		want.WaitTimeout = longest
		res, err = c.Acquire(ctx, want)
	}
	granted := res != nil && res.Acquired && res.Lock != nil
	if !granted {
		return nil, refusalOr(err, res)
	}
	call := keepTracking(ctx, c, want)
	defer call.end()
	l.version, l.requestID = res.Lock.Version, want.RequestID
	lock, delivered := res.Lock, wanted && err == nil
	if err == nil && ctx.Err() != nil {
		err = endedError("Acquire", ctx)
	}
	if err == nil && l.clock.SleptSince(from) > 0 {
		lock, from, err = l.confirm(ctx, lock, want.TTL)
	}
	if err == nil {
		lock, from, err = l.refresh(ctx, lock, from, want.TTL)
	}
	if err == nil && call.isClosed() { // refresh goes on without an answer if the grant is of use
		err = closedBefore().as(outcomeUnknown).err("Acquire")
	}
	if err == nil && !l.begin(lock, from, want.TTL) {
		err = expiredError()
	}
	if delivered && err != nil {
		call.outcome = withdrawal.Cancelled
		withdraw(ctx, c, want) // Close waits for a withdrawal, but not for the release below
	}
	if err != nil {
		go l.abandon(ctx)
		want.RequestID = ""
		return nil, err
	}
	return l, nil
}

// expiredError is the error of an Acquire whose grant is over before its lease begins.
func expiredError() error { return NewClientError("Acquire", errExpired, pb.ErrorCode_TIMEOUT, nil) }

// abandon releases a grant that is of no use. A wait with a deadline may ask again, and would
// stand behind this grant. So the release is repeated for as long as such a wait lasts.
func (l *lease) abandon(wait context.Context) {
	for {
		err := afterWork(wait, l.clock, l.release)
		if l.settled.Load() || wouldRepeat(err) || wait.Value(inTimeKey{}) == nil {
			return
		}
		if pause(wait, l.clock, holdPause); wait.Err() != nil {
			return // the grant lapses
		}
	}
}

// acquireOnce is acquire for who does not repeat the call: what it may have won is
// withdrawn if nobody knows how it ended.
func acquireOnce(ctx context.Context, c RaftLockClient, want *AcquireRequest) (*lease, error) {
	l, err := acquire(ctx, c, want)
	if errors.Is(err, ErrOutcomeUnknown) && !wasEndedBy(ctx, err) {
		withdraw(ctx, c, want)
	}
	return l, err
}

// wasEndedBy reports whether ctx ended the call that failed with err. The client withdraws
// such a call itself. ctx alone cannot tell: it may have ended just after the call.
func wasEndedBy(ctx context.Context, err error) bool {
	return ctx.Err() != nil && errors.Is(err, ctx.Err())
}

// withdraw withdraws what calls of unknown outcome may have won: a repeat whose context
// has ended does that, behind its caller's back, and nothing else.
func withdraw(ctx context.Context, c RaftLockClient, want *AcquireRequest) {
	if want.RequestID == "" {
		return // the grant is being given back
	}
	ended, end := context.WithCancel(ctx)
	end()
	want.Attempt = 2 // or more: what matters is that there was another
	_, _ = acquire(ended, c, want)
}

// confirm renews a grant before its lease begins: the machine has slept during
// the call, perhaps in the queue and perhaps under the grant, and nobody here can
// tell what is left of it.
func (l *lease) confirm(ctx context.Context, lock *Lock, ttl time.Duration) (*Lock, clock.Mark, error) {
	if ttl <= 0 { // only the cluster knows its default, and a renewal must name a TTL
		read, from, err := l.askWithin(ctx, lock, readTime, l.readEnd)
		if read != nil || err != nil {
			return read, from, err
		}
		return l.renewForEnd(ctx, lock)
	}
	from := l.clock.Mark()
	renewed, err := l.askToRenew(ctx, ttl)
	if isRefusal(err) {
		err = fmt.Errorf("%w: %w", errExpired, err)
	}
	if renewed == nil { // its end, as it was heard of, does not count the sleep
		own := *lock
		own.ExpiresAt = time.Time{}
		renewed = &own
	}
	return renewed, from, err
}

// renewForEnd learns the end of a grant for the default TTL from a renewal. A member that is
// behind or overloaded cannot read, but passes a renewal on. It asks for what seems to be left,
// or for the cluster's shortest TTL. Neither is longer than the default.
func (l *lease) renewForEnd(ctx context.Context, lock *Lock) (*Lock, clock.Mark, error) {
	ttl := max(lock.ExpiresAt.Sub(l.clock.Now()), time.Millisecond)
	renewed, from, err := l.confirm(ctx, lock, ttl)
	if least, _ := time.ParseDuration(detailsOf(err)["min"]); errors.Is(err, ErrInvalidTTL) && least > ttl {
		ttl = least
		renewed, from, err = l.confirm(ctx, lock, ttl)
	}
	return completed(renewed, from, ttl), from, err
}

// refresh renews a grant that seems to be over, or nearly. Its end may count from long before
// the grant: a try has waited for a leader, or the end could not be read after a wait. An
// overloaded member refuses that read, but takes renewals. A renewal may wait for a leader,
// while the TTL is paused. So only ctx and the client's RequestTimeout bound it.
//
// The default TTL is not known here. The time of the call plus what is left stands for it.
//
// If the machine was suspended during the call, begin subtracts that time from the grant. The
// answer may have done so already. So such a grant can seem to be over, too.
func (l *lease) refresh(ctx context.Context, lock *Lock, from clock.Mark, ttl time.Duration) (*Lock, clock.Mark, error) {
	for i := 0; i < maxRefreshes && !lock.ExpiresAt.IsZero(); i++ {
		remaining, took := lock.ExpiresAt.Sub(l.clock.Now())-l.clock.SleptSince(from), l.clock.Since(from)
		drift := took / driftShare // begin would widen the margin to that
		if ttl <= 0 && (drift > margin(remaining) || remaining < leastLeft(took+remaining)) {
			asked := l.clock.Mark()
			read, at, err := l.narrowMargin(ctx, lock, drift)
			if err != nil {
				return read, at, err
			}
			if read != nil {
				lock, from = read, at
				continue // the machine may have slept meanwhile
			}
			if max(drift, readTime) < (remaining-l.clock.SleptSince(asked))/2 {
				break // the grant is of use with the wide margin
			}
		} else if remaining > margin(ttl)+leastLeft(ttl) {
			break
		}
		renewed, at, err := l.confirm(ctx, lock, ttl)
		if err != nil {
			return lock, from, l.unlessUsable(ctx, err, lock, ttl)
		}
		if !l.hasEnded(renewed) { // a deposed leader cannot tell the new end; the known one stays
			lock, from = renewed, at
		}
	}
	return lock, from, nil
}

// leastLeft is how much a new grant must have left to go without a refresh. Its first renewal
// in the background gets a third of that, so an eighth of the TTL. That is for the whole call.
// The thirtieth in WithTTL is for one disk write: a renewal can wait for several.
func leastLeft(ttl time.Duration) time.Duration { return ttl / 8 * 3 }

// unlessUsable is the error of a refresh that failed with err. It is nil if the grant is still of use.
func (l *lease) unlessUsable(ctx context.Context, err error, lock *Lock, ttl time.Duration) error {
	switch {
	case errors.Is(err, ErrLockLost), errors.Is(err, ErrClientClosed), wasEndedBy(ctx, err):
		return err
	case lock.ExpiresAt.Sub(l.clock.Now()) <= margin(ttl):
		return fmt.Errorf("%w: %w", errExpired, err)
	}
	return nil
}

// maxRefreshes bounds the renewals of refresh. One that has waited for a leader leaves a grant
// that still seems to be over. So does every one if writes are too slow for the TTL.
const maxRefreshes = 3

// readTime is how long the read of a grant's end may take before a renewal is tried instead.
// The TTL is running. narrowMargin may allow more.
const readTime = 250 * time.Millisecond

// narrowMargin asks again for the end of a grant for the default TTL, after a long call. Most
// likely the call has waited, which takes nothing from the grant. The TTL is running, so the
// read gets only a short time, and so does the renewal after it. If both fail, or too little is
// left for them, it returns no lock and no error.
func (l *lease) narrowMargin(ctx context.Context, lock *Lock, drift time.Duration) (*Lock, clock.Mark, error) {
	remaining := lock.ExpiresAt.Sub(l.clock.Now())
	limit := max(min(drift, remaining/8), readTime)
	if limit >= remaining/2 {
		return nil, clock.Mark{}, nil
	}
	read, at, err := l.askWithin(ctx, lock, limit, l.readEnd)
	if left := lock.ExpiresAt.Sub(l.clock.Now()); read == nil && err == nil && left > 0 {
		read, at, err = l.askWithin(ctx, lock, min(limit, left/4), l.renewForEnd)
		if read != nil && !read.ExpiresAt.After(l.clock.Now()) { // the answer tells no end
			read = nil
		}
	}
	return read, at, err
}

// endQuestion returns a grant with the end that the cluster tells, and when it was asked.
type endQuestion func(context.Context, *Lock) (*Lock, clock.Mark, error)

// askWithin asks with a time limit. Only a loss or the end of ctx is an error.
// After any other failure, it returns no lock.
func (l *lease) askWithin(ctx context.Context, lock *Lock, limit time.Duration, ask endQuestion) (*Lock, clock.Mark, error) {
	limited, cancel := l.clock.WithTimeout(ctx, limit)
	defer cancel()
	read, at, err := ask(limited, lock)
	if err == nil || errors.Is(err, ErrLockLost) || wasEndedBy(ctx, err) {
		return read, at, err
	}
	return nil, at, nil
}

// passesKey marks the context of a GetLockInfo that must not stand behind waits.
type passesKey struct{}

// readEnd returns the grant with the end that the cluster tells now.
func (l *lease) readEnd(ctx context.Context, lock *Lock) (*Lock, clock.Mark, error) {
	from := l.clock.Mark()
	ctx = context.WithValue(ctx, passesKey{}, true)
	info, err := l.client.GetLockInfo(ctx, &GetLockInfoRequest{LockID: l.lockID, Version: l.version})
	if err != nil && !isRefusal(err) {
		return nil, from, err
	}
	if info == nil || info.OwnerID == "" || info.Version != l.version {
		return nil, from, expiredError()
	}
	read := *lock
	read.ExpiresAt = info.ExpiresAt
	return &read, from, nil
}

// refusalOr is the error of an Acquire that was not granted. A client that has
// none to tell breaks its contract, and gets one.
func refusalOr(err error, res *AcquireResult) error {
	switch {
	case err != nil:
		return err
	case res != nil && res.Error != nil:
		return NewClientError("Acquire", ErrorFromCode(res.Error.Code), res.Error.Code, res.Error.Details)
	case res != nil && res.Acquired: // without the token it is of no use
		return NewClientError("Acquire", fmt.Errorf("%w: the answer has no lock: %w", ErrUnavailable, ErrOutcomeUnknown), pb.ErrorCode_UNAVAILABLE, nil)
	}
	return NewClientError("Acquire", ErrLockHeld, pb.ErrorCode_LOCK_HELD, nil)
}

// longestAllowed is the longest wait that a cluster allows which refused one for
// being longer.
func longestAllowed(err error) (time.Duration, bool) {
	e, ok := errors.AsType[*ClientError](err)
	if !ok || e.Code != pb.ErrorCode_INVALID_ARGUMENT || e.Details["field"] != "wait_timeout" {
		return 0, false
	}
	longest, parseErr := time.ParseDuration(e.Details["max"])
	return longest, parseErr == nil && longest > 0
}
