package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/pb"
)

// How a lease is acquired: the call, and the checks of its grant before the lease begins.

// acquire makes a call of the claim, and returns the lease.
//
// A grant that is of no use ends the claim: a repeat could get that grant. It is also released
// in the background. Our clients withdraw it, but other implementations may not.
func (k *claim) acquire(ctx context.Context) (*lease, error) {
	panicked := true
	defer func() {
		if panicked { // a wrapper has, and nobody else will end the claim
			k.finish(withdrawal.Failed)
		}
	}()
	l, err := k.call(ctx)
	panicked = false
	return l, err
}

func (k *claim) call(ctx context.Context) (*lease, error) {
	c, want := k.client, &k.req
	asLongAsCtx := want.Wait && want.WaitTimeout == 0
	if asLongAsCtx {
		want.WaitTimeout = longestWait
	}
	l := &lease{
		client: c, clock: clock.Of(c).Shared(), lockID: want.LockID, clientID: want.ClientID,
		claim: k, caller: context.WithoutCancel(ctx), releasing: make(chan struct{}, 1),
	}
	l.mu.over = errReleased // until it begins
	from, claimed := l.clock.Mark(), context.WithValue(ctx, withdrawal.ClaimKey{}, k)
	claimed, usual := callctx.AskDefaultTTL(claimed)
	res, err := acquireInTime(claimed, c, want)
	if longest, ok := longestAllowed(err); ok && asLongAsCtx {
		want.WaitTimeout = longest
		if errors.Is(err, ErrOutcomeUnknown) {
			want.Attempt = 2 // so the table refuses an earlier attempt that arrives after the release
		}
		res, err = c.Acquire(claimed, copyOf(want))
	}
	if res == nil || !res.Acquired || res.Lock == nil {
		err = refusalOr(err, res)
		k.unsure = k.unsure || errors.Is(err, ErrOutcomeUnknown) && !wasEndedBy(ctx, err)
		return nil, err
	}
	k.unsure = k.unsure || err == nil
	l.version, k.won = res.Lock.Version, l
	offer := l.offerOf(res, from, want.TTL, usual())
	if err == nil && ctx.Err() != nil {
		err = endedError("Acquire", ctx)
	}
	if err == nil {
		err = l.refresh(ctx, &offer)
	}
	if err == nil && !l.begin(&offer) {
		err = expiredError(nil)
	}
	if err != nil {
		k.giveUp(ctx)
		l.discard(ctx, 0)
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

// acquireOnce is for who does not repeat the call. After an error, it gives the claim up.
func (k *claim) acquireOnce(ctx context.Context) (*lease, error) {
	l, err := k.acquire(ctx)
	if err != nil {
		k.giveUp(ctx)
	}
	return l, err
}

// wasEndedBy reports whether ctx ended the call that failed with err. The client withdraws
// such a call itself. ctx alone cannot tell: it may have ended just after the call.
func wasEndedBy(ctx context.Context, err error) bool {
	return ctx.Err() != nil && errors.Is(err, ctx.Err())
}

// offer is a grant before its lease begins.
type offer struct {
	lock *Lock
	from clock.Mark    // before the call that told the end
	ttl  time.Duration // what a renewal asks for
	span time.Duration // the most that was left when the cluster told the end
}

// offerOf is the grant in an answer. usual is the cluster's default TTL. If that is not told, what
// is left stands for it. If a client does not pass that on, the time of the call counts too.
// More than ttl may be left: a wrapper may have asked for more.
func (l *lease) offerOf(res *AcquireResult, from clock.Mark, ttl, usual time.Duration) offer {
	lock := completed(res.Lock, from, ttl)
	if res.Remaining > 0 { // a follower's default may be longer than what the leader has granted
		usual = min(usual, res.Remaining+l.clock.Since(from))
	}
	ttl = cmp.Or(ttl, max(usual, res.Remaining))
	told := cmp.Or(res.Remaining, lock.ExpiresAt.Sub(from.Time()))
	return offer{lock: lock, from: from, ttl: ttl, span: max(ttl, told, lock.ExpiresAt.Sub(l.clock.Now()))}
}

// remaining is what an offer surely has left.
func (l *lease) remaining(o *offer) time.Duration {
	return o.lock.ExpiresAt.Sub(l.clock.Now()) - l.clock.SleptSince(o.from)
}

// isInDoubt reports whether an offer may have much more left than it seems to have:
//
//   - The machine has slept. That counts against the grant, although it may have been in the queue.
//   - Little seems to be left. The end may count from long before the grant: a try has waited for a
//     leader, or the end could not be read after a wait.
func (l *lease) isInDoubt(o *offer) bool {
	return l.clock.SleptSince(o.from) > 0 || l.remaining(o) <= margin(o.span)+max(0, leastLeft(o.span))
}

// refresh renews an offer that is in doubt. A renewal may wait for a leader, while the TTL is
// paused. So only ctx and the client's RequestTimeout bound it. If it fails, and the offer is
// still of use, it is repeated once, briefly: a handle may never renew again.
func (l *lease) refresh(ctx context.Context, o *offer) error {
	call, repeated := ctx, false
	for i := 0; i < maxRefreshes && l.isInDoubt(o); i++ {
		asked := l.clock.Mark()
		switch err := l.confirm(call, o); {
		case err == nil:
		case isRefusal(err):
			return expiredError(err)
		case errors.Is(err, ErrClientClosed):
			return stillUnknown(ctx, err) // a closed client cannot release the grant
		case wasEndedBy(ctx, err):
			return err
		case l.clock.SleptSince(asked) > 0: // the sleep may have broken the call
		case l.remaining(o) <= margin(o.span):
			return expiredError(err)
		case repeated || wouldRepeat(err):
			return nil // it is still of use
		default:
			brief, cancel := l.clock.WithTimeout(ctx, l.usable(ctx, o)/4)
			defer cancel()
			call, repeated = brief, true
		}
	}
	return nil
}

// usable is how long it is until an offer is of no use, or until ctx ends.
func (l *lease) usable(ctx context.Context, o *offer) time.Duration {
	usable := l.remaining(o) - margin(o.span)
	if left, ok := l.clock.Left(ctx); ok {
		return min(usable, left)
	}
	return usable
}

// confirm renews an offer once. A renewal never shortens a grant. So its answer tells the true end,
// also if it asks for less than the default TTL.
//
// A grant from before a recovery gets no time. The cluster may have missed its end, and the next
// holder. This also applies after the pause: that holder is gone then, but it had a greater token.
func (l *lease) confirm(ctx context.Context, o *offer) error {
	ctx, recovered := callctx.AskRecovered(ctx)
	from, ttl := l.clock.Mark(), cmp.Or(o.ttl, max(l.remaining(o), time.Millisecond))
	renewed, err := l.askToRenew(ctx, ttl)
	if least, _ := time.ParseDuration(detailsOf(err)["min"]); errors.Is(err, ErrInvalidTTL) && least > ttl {
		from, ttl = l.clock.Mark(), least
		renewed, err = l.askToRenew(ctx, ttl)
	}
	if err != nil || l.hasEnded(renewed) || recovered() { // a deposed leader cannot tell the new end; the known one stays
		return err
	}
	if renewed == nil {
		renewed = o.lock
		renewed.ExpiresAt = time.Time{}
	}
	o.lock, o.from = completed(renewed, from, ttl), from
	o.span = max(o.ttl, o.lock.ExpiresAt.Sub(from.Time()))
	return nil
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
