package client

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/lease"
)

// AutoRenewer renews the lock of a [LockHandle] in the background, until it is stopped or the lock
// is lost. It is safe for concurrent use.
type AutoRenewer interface {
	// Start starts renewing in the background, until ctx ends. Only the first call has an effect.
	Start(ctx context.Context)

	// Stop stops renewing, and waits for the renewer to exit. It does not release the lock. It
	// returns the result of Err, or ctx.Err() if ctx ends first.
	Stop(ctx context.Context) error

	// Done returns a channel that is closed when the renewer has stopped, for any reason.
	Done() <-chan struct{}

	// Err returns an error that wraps ErrLockLost if the renewer stopped because the lock was lost.
	// It returns nil while the renewer is running, and if it was stopped by Stop, the handle's
	// Release, or the context passed to Start. A failed renewal is retried until the lease expires.
	Err() error
}

// AutoRenewerOption configures [NewAutoRenewer].
type AutoRenewerOption func(*AutoRenewerOptions)

// AutoRenewerOptions holds the settings that an [AutoRenewerOption] can change.
type AutoRenewerOptions struct {
	// Clock schedules the renewals. If it is nil, the client's clock is used.
	Clock clockwork.Clock
}

// WithClock makes an [AutoRenewer] schedule its renewals with the given clock, for tests that
// advance time manually. A nil clock is ignored.
func WithClock(clock clockwork.Clock) AutoRenewerOption {
	return func(o *AutoRenewerOptions) {
		if clock != nil {
			o.Clock = clock
		}
	}
}

// NewAutoRenewer returns a renewer for the handle's lock. After Start, it renews the lock for ttl
// at every interval. The interval must be shorter than ttl; a third is a good choice. A longer
// interval leaves less time for retries, so one stalled member can cause the loss of the lock.
//
// Regardless of the interval, the renewer waits at most two thirds of the grant's remaining time.
// It waits only one third if less than about 90 % of ttl remains, or if the interval would leave
// less than 50 ms for the response.
//
// The renewer cannot detect when a wrapped or custom handle gets a new grant. If you use one, call
// Start after Acquire, or acquire the lock for at least ttl.
//
// It returns [ErrInvalidTTL] if ttl is not positive, and [ErrInvalidArgument] for other invalid
// arguments.
func NewAutoRenewer(handle LockHandle, interval, ttl time.Duration, opts ...AutoRenewerOption) (AutoRenewer, error) {
	const op = "NewAutoRenewer"
	switch {
	case handle == nil:
		return nil, badArgument(op, "handle", nil, "must not be nil")
	case ttl <= 0:
		return nil, badArgument(op, "ttl", ttl, "must be positive")
	case interval <= 0 || interval >= ttl:
		return nil, badArgument(op, "interval", interval, "must be positive and shorter than the ttl")
	}
	var o AutoRenewerOptions
	for _, opt := range opts {
		if opt != nil {
			opt(&o)
		}
	}
	interval = lease.RenewalDue(ttl-lease.Margin(ttl), interval, ttl) // a grant for ttl may come unseen
	return &autoRenewer{
		handle: handle, interval: interval, ttl: ttl,
		pace: o.Clock, clock: clock.Of(handle), done: make(chan struct{}),
	}, nil
}

type autoRenewer struct {
	handle        LockHandle
	interval, ttl time.Duration
	pace          clockwork.Clock // says when to renew; nil for clock
	clock         clock.Clock     // in which the handle's lock ends
	horizon       horizon         // for run alone
	held          bool            // likewise: the lock was held at the last look
	nextGrant     <-chan struct{} // likewise; nil if the handle does not tell
	hedges        hedgedRenewals

	done chan struct{} // closed after run, or by a Stop that comes before Start

	mu struct {
		sync.Mutex
		cancel context.CancelFunc // nil before Start and Stop
		err    error              // set before done is closed
	}
}

func (r *autoRenewer) Start(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	r.mu.Lock()
	first := r.mu.cancel == nil
	if first {
		r.mu.cancel = cancel
	}
	r.mu.Unlock()
	if !first {
		cancel()
		return
	}
	go func() {
		defer close(r.done)
		defer r.hedges.running.Wait()
		defer r.hedges.end() // a timer may be starting one
		defer cancel()
		r.run(ctx)
	}()
}

func (r *autoRenewer) Stop(ctx context.Context) error {
	r.mu.Lock()
	if r.mu.cancel == nil {
		r.mu.cancel = func() {} // a later Start does nothing
		close(r.done)
	}
	cancel := r.mu.cancel
	r.mu.Unlock()
	cancel() // without the mutex, because it calls the context of Start
	if chans.IsClosed(r.done) {
		return r.Err()
	}
	select {
	case <-r.done:
		return r.Err()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r *autoRenewer) Done() <-chan struct{} { return r.done }

func (r *autoRenewer) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.err
}

func (r *autoRenewer) run(ctx context.Context) {
	interval, wait := r.firstDue()
	for r.sleep(ctx, wait) {
		if chans.IsClosed(r.nextGrant) {
			interval, wait = r.firstDue()
			continue
		}
		begun := r.clock.Now()
		held := r.handle.IsHeld() // if that ends meanwhile, the next renewal tells a release from a loss
		err := r.renew(ctx, interval, held)
		switch {
		case err == nil:
			r.hedges.end()
			r.horizon = horizon{} // the margin is a new one, even if ExpiresAt is the same
			interval, wait = r.due(r.clock.Now().Sub(begun))
		case errors.Is(err, errReleased), wasEndedBy(ctx, err) && !errors.Is(err, ErrLockLost):
			return // its holder did not want it any more, and may have released it since
		case errors.Is(err, ErrLockLost), isRefusal(err), !held && !r.handle.IsHeld():
			r.mu.Lock()
			r.mu.err = asLoss(err)
			r.mu.Unlock()
			return
		default: // an attempt that timed out has paused enough
			wait = lease.Spread(r.pause(interval), errors.Is(err, ErrRateLimit)) - r.clock.Now().Sub(begun)
		}
	}
}

// firstDue is due for a grant that this renewer has not seen yet, or for none.
func (r *autoRenewer) firstDue() (interval, wait time.Duration) {
	var took time.Duration
	if own, ok := r.handle.(*lockHandle); ok {
		r.nextGrant, r.held = own.nextGrant(), false
		if own.IsHeld() {
			took = own.last().took
		}
	}
	return r.due(took)
}

// due returns the interval for what is held now, and how long to wait after a call that took so long.
func (r *autoRenewer) due(took time.Duration) (interval, wait time.Duration) {
	if r.pace != nil {
		took = 0 // it has passed on another clock
	}
	now := r.clock.Now()
	left, tells := r.horizon.left(r.handle, now)
	if !tells {
		return r.interval, r.interval - took
	}
	interval = lease.RenewalDue(left, r.interval, r.ttl)
	return interval, min(interval, r.interval-lease.LostToCall(r.horizon.expires.Sub(now), r.ttl, took))
}

// pause is how long to wait after a renewal that failed.
func (r *autoRenewer) pause(interval time.Duration) time.Duration {
	if left, tells := r.horizon.left(r.handle, r.clock.Now()); tells {
		return lease.PauseWithin(left, interval)
	}
	return lease.RetryPause(interval)
}

// asLoss is the error of a renewer whose last renewal has failed with err. Of a context's error
// it keeps only the text: a caller would take it for the end of its own context.
func asLoss(err error) error {
	if wasCancelled(err) {
		return expiredAfter(nil, err)
	}
	if errors.Is(err, ErrLockLost) {
		return err
	}
	return fmt.Errorf("%w: %w", ErrLockLost, err)
}

// renew makes one attempt, which leaves time for another one.
func (r *autoRenewer) renew(ctx context.Context, interval time.Duration, held bool) error {
	renew := func(ctx context.Context) error { return r.handle.Renew(ctx, r.ttl) }
	life, plain := ctx, interval
	left, tells := r.horizon.left(r.handle, r.clock.Now())
	if tells || !held {
		limit := interval // the lock is over, and a renewal can only tell why
		if tells {
			plain = lease.AttemptLimit(left, interval, r.ttl)
			limit = min(left, runqueue.Stretch(plain))
		}
		limited, cancel := r.clock.WithTimeout(ctx, limit)
		defer cancel()
		ctx = limited
	}
	return r.hedges.attempt(ctx, life, plain, renew)
}

// sleep waits for the next renewal, or until the lock's end if that is earlier,
// and returns false when ctx has ended.
func (r *autoRenewer) sleep(ctx context.Context, wait time.Duration) bool {
	var slept <-chan struct{}
	if own, ok := r.handle.(*lockHandle); ok && own.last() != nil {
		slept = own.last().sleeps()
	}
	left, tells := r.horizon.left(r.handle, r.clock.Now())
	was := r.held
	r.held = r.handle.Lock() != nil || r.handle.IsHeld()
	if was && !r.held {
		return ctx.Err() == nil // it was lost just now: the renewal will say why
	}
	var due <-chan time.Time
	if r.pace != nil {
		timer := r.pace.NewTimer(wait)
		defer timer.Stop()
		due = timer.Chan()
	} else {
		timer := r.clock.NewTimer(wait)
		defer timer.Stop()
		due = timer.C
	}
	var end <-chan time.Time
	if tells && left > 0 {
		timer := r.clock.NewTimer(left)
		defer timer.Stop()
		end = timer.C
	}
	select {
	case <-due:
	case <-end:
	case <-slept: // both timers are late
	case <-r.nextGrant: // it may have less left
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// horizon is when the lock of a handle ends for its holder, less what a holder
// leaves. Our own handle knows that. For others it is reckoned once for each end that they tell.
type horizon struct{ expires, end time.Time }

// left is how long the lock is held at most unless it is renewed; false if the
// handle does not say when it ends.
func (h *horizon) left(handle LockHandle, now time.Time) (left time.Duration, ok bool) {
	lock := handle.Lock()
	if lock == nil || lock.ExpiresAt.IsZero() {
		return 0, false
	}
	if !lock.ExpiresAt.Equal(h.expires) {
		h.expires = lock.ExpiresAt
		h.end = lock.ExpiresAt.Add(-lease.Margin(lock.ExpiresAt.Sub(now)))
	}
	if own, ok := handle.(*lockHandle); ok {
		return own.last().left(), true
	}
	return h.end.Sub(now), true
}
