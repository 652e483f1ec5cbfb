package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/lease"
	"github.com/raftlock/raftlock/pb"
)

// How a lease is renewed: once, or in the background.

// renew lets the grant last for ttl from now. It returns at the lease's end, too.
// A refusal is the end, and so is a client that was closed: nothing can be
// renewed through it any more. Of anything else that fails the outcome is not
// known, and the lease goes on to its local end.
func (l *holder) renew(ctx context.Context, ttl time.Duration) error {
	if over := l.look(); over != nil {
		return over
	}
	if l.eager {
		l.renewer.Store(new(ctx))
	}
	call, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	life := l.life()
	defer context.AfterFunc(life, func() { cancel(context.Cause(life)) })()
	from := l.clock.Mark()
	lock, err := l.askToRenew(call, ttl)
	if l.eager && l.hasEnded(lock) { // a member that has lost its leader cannot tell the new end
		err = NewClientError("Renew", errNoEnd, pb.ErrorCode_UNAVAILABLE, map[string]string{failure.DetailOutcome: failure.OutcomeUnknown.String()})
	}
	if isRefusal(err) && !l.runsOut(err) || errors.Is(err, ErrClientClosed) {
		l.end(fmt.Errorf("%w: %w", ErrLockLost, err))
	}
	l.noteRenewal(err)
	l.window.Load().noteRenewal(l, err)
	over := l.step(func(s *lease.State, now clock.Mark) {
		if err != nil {
			return
		}
		if o := renewedOffer(&l.mu.lock, lock, from, ttl); s.Extend(now, o.Offer) {
			l.mu.lock = o.lock
		}
	})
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

// runsOut reports whether a renewal was refused only because of a recovery. The work may use the
// time that it has, but the caller of a handle is told that the lock is lost.
func (l *holder) runsOut(err error) bool {
	return !l.eager && detailsOf(err)[failure.DetailRecovered] != ""
}

// askToRenew makes the call.
func (l *holder) askToRenew(ctx context.Context, ttl time.Duration) (*Lock, error) {
	var lock *Lock
	err := l.asOwner(ctx, func(ctx context.Context) error {
		res, err := l.client.Renew(ctx, &RenewRequest{LockID: l.lockID, ClientID: l.clientID, Version: l.version, NewTTL: ttl})
		res = cmp.Or(res, &RenewResult{})
		lock = res.Lock
		return unlessDone("Renew", res.Renewed, res.Error, err)
	})
	if err != nil {
		return nil, err
	}
	return lock, nil
}

// hasEnded reports whether an answer tells an end that has passed.
func (l *holder) hasEnded(lock *Lock) bool {
	return lock != nil && !lock.ExpiresAt.IsZero() && !lock.ExpiresAt.After(l.clock.Now())
}

// renewWhenDue starts a renewal of the background, or has it wait for a place in the window of its
// set. Between renewals, a holder has no goroutine and no timer of its own.
func (l *holder) renewWhenDue() {
	var isDue bool
	if l.step(func(s *lease.State, now clock.Mark) {
		if isDue = !s.RenewAt.IsZero(); isDue { // otherwise a sleep has set the timer again while it fired
			s.StartRenewal(now) // this sets the alarm, which a lease also needs while it waits
		}
	}) == nil && isDue && l.window.Load().enter(l) {
		l.renewNow()
	}
}

// renewNow makes a renewal of the background, and plans the next.
func (l *holder) renewNow() {
	var ttl, limit time.Duration
	if l.step(func(s *lease.State, now clock.Mark) { ttl, limit = s.StartRenewal(now) }) != nil {
		l.window.Load().leave(l, false) // it may have got its place after its end
		return
	}
	delay := runqueue.Measure()
	if delay >= runqueue.Busy {
		_ = l.step(func(s *lease.State, now clock.Mark) { s.AllowForDelay(now, delay) }) // the renewal reports a loss
	}
	begun, life := l.clock.Mark(), l.life()
	ctx, cancel := l.clock.WithTimeout(life, limit+runqueue.Allowance(delay))
	defer cancel()
	err := l.hedges.attempt(ctx, life, limit, func(ctx context.Context) error { return l.renew(ctx, ttl) })
	took := l.clock.Since(begun)
	_ = l.step(func(s *lease.State, now clock.Mark) {
		switch {
		case err == nil:
			l.hedges.end()
			s.Renewed(now, took)
		case !l.runsOut(err):
			s.RenewalFailed(now, took, errors.Is(err, ErrRateLimit))
		}
	})
}

// noteRenewal keeps what the lease's end needs to know of a renewal. So it comes before the next step.
func (l *holder) noteRenewal(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !errors.Is(err, context.Canceled) { // that would not explain a loss
		l.mu.failure = err
	}
	l.mu.unheard = l.mu.unheard || l.eager && errors.Is(err, ErrOutcomeUnknown)
}
