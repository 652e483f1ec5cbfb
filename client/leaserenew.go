package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/pb"
)

// How a lease is renewed: once, or in the background.

// renew lets the grant last for ttl from now. It returns at the lease's end, too.
// A refusal is the end, and so is a client that was closed: nothing can be
// renewed through it any more. Of anything else that fails the outcome is not
// known, and the lease goes on to its local end.
func (l *lease) renew(ctx context.Context, ttl time.Duration) error {
	if over := l.look(); over != nil {
		return over
	}
	if l.eager {
		l.renewer.Store(new(context.WithValue(context.WithoutCancel(ctx), timeoutKey{}, nil))) // a release starts no patient renewal
	}
	call, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(l.life, func() { cancel(context.Cause(l.life)) })()
	from := l.clock.Mark()
	lock, err := l.askToRenew(call, ttl)
	if l.eager && l.hasEnded(lock) { // a member that has lost its leader cannot tell the new end
		err = NewClientError("Renew", errNoEnd, pb.ErrorCode_UNAVAILABLE, map[string]string{detailOutcome: outcomeUnknown})
	}
	l.mu.Lock()
	if !errors.Is(err, context.Canceled) { // that would not explain a loss
		l.mu.failure = err
	}
	if l.eager && errors.Is(err, ErrOutcomeUnknown) {
		l.mu.unheard = true
	}
	l.mu.Unlock()
	if err == nil {
		err = l.raise(lock, from, ttl)
	} else if isRefusal(err) || errors.Is(err, ErrClientClosed) {
		l.end(fmt.Errorf("%w: %w", ErrLockLost, err))
	}
	over := l.look()
	if l.eager && errors.Is(over, errExpired) {
		l.discardAt(l.grant().ExpiresAt) // the renewal may have come through
	}
	if over == nil {
		return err
	}
	if err = withoutCancel(err); err == nil || errors.Is(over, err) {
		return over
	}
	return fmt.Errorf("%w: %w", over, err)
}

// withoutCancel is for a call that the end of a lock, or a timeout of ours, may have ended. A caller
// would take a context's error for its own. So of such an error, only an unknown outcome is kept.
func withoutCancel(err error) error {
	switch {
	case !wasCancelled(err):
		return err
	case errors.Is(err, ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", ErrUnavailable, ErrOutcomeUnknown)
	}
	return nil
}

// askToRenew makes the call. An answer that neither renews nor says why breaks
// the client's contract, and is an error.
func (l *lease) askToRenew(ctx context.Context, ttl time.Duration) (*Lock, error) {
	res, err := l.client.Renew(ctx, &RenewRequest{LockID: l.lockID, ClientID: l.clientID, Version: l.version, NewTTL: ttl})
	switch {
	case err != nil:
		return nil, err
	case res == nil || !res.Renewed && res.Error == nil:
		return nil, NewClientError("Renew", ErrUnavailable, pb.ErrorCode_ERROR_CODE_UNSPECIFIED, nil)
	case !res.Renewed:
		return nil, NewClientError("Renew", ErrorFromCode(res.Error.Code), res.Error.Code, res.Error.Details)
	}
	return res.Lock, nil
}

// hasEnded reports whether an answer tells an end that has passed.
func (l *lease) hasEnded(lock *Lock) bool {
	return lock != nil && !lock.ExpiresAt.IsZero() && !lock.ExpiresAt.After(l.clock.Now())
}

// raise takes in what a renewal was granted. An end that is later already stays.
// Of a lease that is over it returns why.
func (l *lease) raise(lock *Lock, from clock.Mark, ttl time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if over := l.lookLocked(); over != nil {
		return over
	}
	if lock == nil {
		same := *l.mu.lock
		same.ExpiresAt = time.Time{}
		lock = &same
	}
	lock = completed(lock, from, ttl)
	left := lock.ExpiresAt.Sub(from.Time())
	left -= margin(left)
	if left-l.clock.Since(from) > l.leftLocked() {
		l.mu.lock, l.mu.from, l.mu.left = lock, from, left
		l.mu.alarm.Set(l.leftLocked())
	}
	return nil
}

// keep has the lease renewed every third of ttl, until it ends. What fails is tried
// again soon; no attempt takes so long that there is no time for another one. Between
// renewals, the lease has no goroutine and no timer of its own.
func (l *lease) keep(ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.over != nil {
		return
	}
	interval := renewalDue(l.leftLocked(), ttl/3, ttl)
	l.mu.renewal = l.clock.Agenda().Job(func() {
		l.expire() // if the machine has slept, the alarm is late by that much
		begun := l.clock.Mark()
		ctx, cancel := l.clock.WithTimeout(l.life, attemptLimit(l.left(), interval, ttl))
		renew := func(ctx context.Context) error { return l.renew(ctx, ttl) }
		err := l.patient.attempt(ctx, l.life, renew)
		cancel()
		l.mu.Lock()
		defer l.mu.Unlock()
		switch {
		case l.mu.over != nil:
		case err != nil: // an attempt that timed out has paused enough
			l.mu.renewal.Set(spread(pauseWithin(l.leftLocked(), interval), err) - l.clock.Since(begun))
		default:
			l.patient.end()
			interval = renewalDue(l.leftLocked(), ttl/3, ttl)
			l.mu.renewal.Set(min(interval, l.restOfThirdLocked(ttl, l.clock.Since(begun))))
		}
	})
	l.mu.renewal.Set(min(interval, l.restOfThirdLocked(ttl, ttl))) // make up for all that the grant lacks
}

// restOfThirdLocked is how long it is until a third of ttl is gone, after a call that took so long.
func (l *lease) restOfThirdLocked(ttl, took time.Duration) time.Duration {
	return ttl/3 - lostToCall(l.mu.lock.ExpiresAt.Sub(l.clock.Now()), ttl, took)
}

// lostToCall is how much of ttl a grant lacks because its call took so long. The next renewal
// comes that much sooner: too little would be left for an outage. A wait in the queue takes
// nothing from the grant. A slow commit can count three times: at the leader, at a follower,
// and in a client over the network.
func lostToCall(remaining, ttl, took time.Duration) time.Duration {
	return max(0, min(3*took, ttl-remaining))
}

// renewalDue is when to renew a grant: after the interval, unless that leaves less than a third of
// the grant for the renewal. It is due after a third if the interval leaves no time for an answer,
// or if the grant has clearly less left than ttl. Such a grant came late, or was given for less.
func renewalDue(left, interval, ttl time.Duration) time.Duration {
	if left <= 0 { // only a handle of the program can still hold then; do not spin
		return min(interval, time.Millisecond)
	}
	latest := left - left/3
	if left+margin(ttl) < ttl-ttl/10 || left-interval < answerTime {
		latest = left / 3
	}
	return min(interval, latest)
}

// attemptLimit bounds one renewal: half of what is left, so that another can
// follow over another connection, and not so little that none can succeed. A grant
// with little left has a short interval, but its write takes as long as any other.
// It is never more than what is left: the client divides it among the members.
func attemptLimit(left, interval, ttl time.Duration) time.Duration {
	return min(left, max(left/2, interval/4, ttl/12))
}

// retryPause is how long to wait after a renewal that failed.
func retryPause(interval time.Duration) time.Duration {
	return max(time.Millisecond, min(interval/4, time.Second))
}

// pauseWithin is retryPause, but ends before the lease. After a suspend or many failures, less
// than that pause may be left.
func pauseWithin(left, interval time.Duration) time.Duration {
	return min(retryPause(interval), max(left, answerTime)/2)
}

// spread shortens the pause after a refusal for overload at random, by up to half. Otherwise
// the renewals that were refused together would come back together, and be refused again.
func spread(pause time.Duration, failed error) time.Duration {
	if !errors.Is(failed, ErrRateLimit) {
		return pause
	}
	return pause - rand.N(pause/2+1)
}
