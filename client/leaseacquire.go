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
	if err == nil {
		lock, from, err = l.refresh(ctx, completed(lock, from, want.TTL), from, want.TTL)
	}
	if err == nil && call.isClosed() { // refresh goes on without an answer if the grant is of use
		err = closedBefore().as(outcomeUnknown).err("Acquire")
	}
	if err == nil && !l.begin(lock, from, want.TTL) {
		err = expiredError(nil)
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
// failure is the error of its last renewal, or nil.
func expiredError(failure error) error {
	err := errExpired
	if failure != nil {
		err = fmt.Errorf("%w: %w", err, failure)
	}
	return NewClientError("Acquire", err, pb.ErrorCode_TIMEOUT, nil)
}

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

// refresh renews a new grant if its end is in doubt. It returns the end that is known then, and
// the instant from which that counts.
//
// A renewal may wait for a leader, while the TTL is paused. So as a rule only ctx and the
// client's RequestTimeout bound it. But after a long wait, a default TTL is in doubt even if all of it
// is left. That renewal is optional: it must not use up the grant.
func (l *lease) refresh(ctx context.Context, lock *Lock, from clock.Mark, ttl time.Duration) (*Lock, clock.Mark, error) {
	for i := 0; i < maxRefreshes && l.isInDoubt(lock, from, ttl); i++ {
		usable := l.usable(lock, from, ttl)
		optional := ttl <= 0 && usable > time.Second
		limited, cancel := ctx, func() {}
		if optional {
			limited, cancel = l.clock.WithTimeout(ctx, min(usable/4, time.Second))
		}
		renewed, at, err := l.confirm(limited, lock, from, ttl)
		cancel()
		switch {
		case err == nil && l.hasEnded(renewed): // a deposed leader cannot tell the new end; the known one stays
		case err == nil:
			lock, from = renewed, at
		case errors.Is(err, ErrLockLost), wasEndedBy(ctx, err), errors.Is(err, ErrClientClosed) && !optional:
			return lock, from, err
		case l.usable(lock, from, ttl) > 0:
			return lock, from, nil
		case !optional:
			return lock, from, expiredError(err)
		}
	}
	return lock, from, nil
}

// isInDoubt reports whether a grant may have much more left than it seems to have. That is so in two cases:
//
//   - The machine has slept since from. That counts against the grant, although it may have been in the queue.
//   - Little seems to be left. The end may count from long before the grant: a try has waited for a
//     leader, or the end could not be read after a wait.
func (l *lease) isInDoubt(lock *Lock, from clock.Mark, ttl time.Duration) bool {
	if ttl <= 0 { // only the cluster knows its default; it can be this long
		ttl = max(0, lock.ExpiresAt.Sub(from.Time()))
	}
	return l.clock.SleptSince(from) > 0 || l.remaining(lock, from) <= margin(ttl)+leastLeft(ttl)
}

// remaining is what a grant surely has left.
func (l *lease) remaining(lock *Lock, from clock.Mark) time.Duration {
	return lock.ExpiresAt.Sub(l.clock.Now()) - l.clock.SleptSince(from)
}

// usable is how long a lease would last if it began now.
func (l *lease) usable(lock *Lock, from clock.Mark, ttl time.Duration) time.Duration {
	return l.remaining(lock, from) - firstMargin(lock.ExpiresAt.Sub(from.Time()), l.clock.Since(from), ttl)
}

// confirm makes one renewal of refresh. It returns the new end, and when it asked.
//
// For the default TTL it asks for what seems to be left, or for the cluster's shortest TTL. A renewal
// never shortens a grant, so the answer tells the true end. A read could tell it too, but a member
// that is behind or overloaded cannot read.
func (l *lease) confirm(ctx context.Context, lock *Lock, from clock.Mark, ttl time.Duration) (*Lock, clock.Mark, error) {
	asked := ttl
	if ttl <= 0 {
		asked = max(l.remaining(lock, from), time.Millisecond)
	}
	from = l.clock.Mark()
	renewed, err := l.askToRenew(ctx, asked)
	if least, _ := time.ParseDuration(detailsOf(err)["min"]); ttl <= 0 && errors.Is(err, ErrInvalidTTL) && least > asked {
		return l.confirm(ctx, lock, from, least)
	}
	if isRefusal(err) {
		err = expiredError(err)
	}
	if renewed == nil { // the old end does not count a sleep
		own := *lock
		own.ExpiresAt = time.Time{}
		renewed = &own
	}
	return completed(renewed, from, asked), from, err
}

// leastLeft is how much a new grant must have left to go without a refresh. Its first renewal
// in the background gets a third of that, so an eighth of the TTL. That is for the whole call.
// The thirtieth in WithTTL is for one disk write: a renewal can wait for several.
func leastLeft(ttl time.Duration) time.Duration { return ttl / 8 * 3 }

// maxRefreshes bounds the renewals of refresh. One that has waited for a leader leaves a grant
// that still seems to be over. So does every one if writes are too slow for the TTL.
const maxRefreshes = 3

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
