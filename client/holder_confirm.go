package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/lease"
	"github.com/raftlock/raftlock/pb"
)

// The checks of a grant before its lease begins.

// expiredError is the error of an Acquire whose grant is over before its lease begins.
// failure is the error of its last renewal, or nil.
func expiredError(failure error) error {
	err := errExpired
	if failure != nil {
		err = fmt.Errorf("%w: %w", err, failure)
	}
	return NewClientError("Acquire", err, pb.ErrorCode_TIMEOUT, nil)
}

// offer is a grant as an answer has told it.
type offer struct {
	lease.Offer
	lock Lock
	ttl  time.Duration // what a renewal asks for
}

// newOffer copies a grant for ttl, and gives it an end if its client did not tell one.
func newOffer(lock Lock, asked clock.Mark, ttl time.Duration) offer {
	lock.Metadata = maps.Clone(lock.Metadata)
	if lock.ExpiresAt.IsZero() {
		lock.ExpiresAt = asked.Time().Add(cmp.Or(max(ttl, 0), defaultTTL))
	}
	return offer{Offer: lease.Offer{ExpiresAt: lock.ExpiresAt, Asked: asked, Span: lock.ExpiresAt.Sub(asked.Time())}, lock: lock, ttl: ttl}
}

// renewedOffer is newOffer for a renewal. A mock may leave the grant out of its answer.
func renewedOffer(before, renewed *Lock, asked clock.Mark, ttl time.Duration) offer {
	if renewed == nil {
		renewed = new(*before)
		renewed.ExpiresAt = time.Time{}
	}
	return newOffer(*renewed, asked, ttl)
}

// offerOf is the grant in an answer. Without a ttl, it has the cluster's default. If that is not told,
// what is left stands for it. If a client does not pass that on, the time of the call counts too.
// More than ttl may be left: a wrapper may have asked for more.
func (l *holder) offerOf(res *AcquireResult, asked clock.Mark, ttl time.Duration) offer {
	o := newOffer(*res.Lock, asked, ttl)
	if ttl == 0 && l.host != nil {
		o.ttl = l.host.DefaultTTL()
	}
	if ttl == 0 && res.Remaining > 0 { // a follower's default may be longer than what the leader has granted
		o.ttl = min(max(o.ttl, res.Remaining), res.Remaining+l.clock.Since(asked))
	}
	o.Span = max(o.ttl, cmp.Or(res.Remaining, o.Span), o.ExpiresAt.Sub(l.clock.Now()))
	return o
}

// refresh renews an offer that is in doubt. A renewal may wait for a leader, while the TTL is
// paused. So only ctx and the client's RequestTimeout bound it. If it fails, and the offer is
// still of use, it is repeated once, briefly: a handle may never renew again.
func (l *holder) refresh(ctx context.Context, o *offer) error {
	call, repeated := ctx, false
	for i := 0; i < maxRefreshes && o.IsInDoubt(l.clock.Mark()); i++ {
		asked := l.clock.Mark()
		switch err := l.confirm(call, o); {
		case err == nil:
		case isRefusal(err):
			return expiredError(err)
		case errors.Is(err, ErrClientClosed):
			return stillUnknown(err) // a closed client cannot release the grant
		case wasEndedBy(ctx, err):
			return err
		case l.clock.SleptSince(asked) > 0: // the sleep may have broken the call
		case o.Usable(l.clock.Mark()) <= 0:
			return expiredError(err)
		case repeated || isPermanent(err):
			return nil // it is still of use
		default:
			usable := o.Usable(l.clock.Mark())
			left, _ := l.clock.Left(ctx)
			brief, cancel := l.clock.WithTimeout(ctx, min(usable, cmp.Or(left, usable))/4)
			defer cancel()
			call, repeated = brief, true
		}
	}
	return nil
}

// confirm renews an offer once. A renewal never shortens a grant. So its answer tells the true end,
// also if it asks for less than the default TTL.
//
// A grant from before a recovery gets no time. The cluster may have missed its end, and the next
// holder. This also applies after the pause: that holder is gone then, but it had a greater token.
func (l *holder) confirm(ctx context.Context, o *offer) error {
	ctx, report := callctx.WithReport(ctx)
	from, ttl := l.clock.Mark(), cmp.Or(o.ttl, max(o.Remaining(l.clock.Mark()), time.Millisecond))
	renewed, err := l.askToRenew(ctx, ttl)
	if least, _ := time.ParseDuration(detailsOf(err)["min"]); errors.Is(err, ErrInvalidTTL) && least > ttl {
		from, ttl = l.clock.Mark(), least
		renewed, err = l.askToRenew(ctx, ttl)
	}
	if err != nil || l.hasEnded(renewed) || report.Recovered() { // a deposed leader cannot tell the new end; the known one stays
		return err
	}
	confirmed := renewedOffer(&o.lock, renewed, from, ttl)
	o.Offer, o.lock = confirmed.Offer, confirmed.lock
	o.Span = max(o.Span, o.ttl)
	return nil
}

// maxRefreshes bounds the renewals of refresh. One that has waited for a leader leaves a grant
// that still seems to be over. So does every one if writes are too slow for the TTL.
const maxRefreshes = 3

// accept begins the lease of a new grant, unless that is of no use.
func (l *holder) accept(ctx context.Context, o offer, keep bool) error {
	if ctx.Err() != nil {
		return endedError("Acquire", ctx)
	}
	if err := l.refresh(ctx, &o); err != nil {
		return err
	}
	if !l.begin(&o, keep) {
		return expiredError(nil)
	}
	l.offerToTest()
	return nil
}
