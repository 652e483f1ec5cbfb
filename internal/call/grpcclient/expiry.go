package grpcclient

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/pb"
)

// DurationOf is a span from the wire. It is never negative, and so short that time.Time can add it.
func DurationOf(d *durationpb.Duration) time.Duration { return min(max(d.AsDuration(), 0), Longest) }

// Longest is the longest span that is believed.
const Longest = 10 * 365 * 24 * time.Hour

// Expiry is what is known about the end of a new grant.
type Expiry struct {
	At time.Time // never after the end in the table
	// Remaining is the most that an answer said was left. That is nearest to the TTL: this process may
	// have been stopped between the answers.
	Remaining time.Duration
	Over      bool // a read has found the grant gone
}

// waitedShare is which part of a grant may have passed, by the count from when
// the attempt was sent, before it is worth a read to count anew.
const waitedShare = 500

// ExpiryOf counts the end of a grant from when its attempt was sent. After a wait that is much too
// early, so it reads the lock. An end that cannot be read stays as it is.
//
// It also reads if the member answered zero, because it could not tell. Only RequestTimeout bounds that.
func (c *Client) ExpiryOf(ctx context.Context, answer *pb.AcquireResponse, mayHaveWaited bool, t Timing) Expiry {
	remaining := DurationOf(answer.GetLock().GetRemaining())
	e := Expiry{At: t.Sent.Add(remaining), Remaining: remaining}
	if remaining != 0 {
		if !mayHaveWaited || t.Took <= remaining/waitedShare {
			return e
		}
		var cancel context.CancelFunc
		ctx, cancel = c.clock.WithTimeout(ctx, remaining/2) // the other half is for a renewal
		defer cancel()
	}
	ctx, report := callctx.WithReport(ctx)
	opts := Options{Quiet: true, Urgent: true}
	opts.Unlimited = remaining > 0 && t.Took > remaining/3 // too little seems left to outlast an outage
	grant, found := answer.GetLock(), new(pb.GetLockInfoResponse)
	read, f := c.Invoke(ctx, opts, &pb.GetLockInfoRequest{LockId: grant.GetLockId(), Version: grant.GetVersion()}, found)
	switch info := found.GetLockInfo(); {
	case f == nil && info.GetVersion() == grant.GetVersion() && info.GetOwnerId() != "":
		left := DurationOf(info.GetRemaining())
		e.Remaining = max(remaining, left)
		// A slow read can lose more than the wait did. A grant from before a recovery gets no time:
		// the cluster may have missed its end, and the next holder.
		if end := read.Sent.Add(left); end.After(e.At) && !report.Recovered() {
			e.At = end
		}
	case f == nil || f.Code == pb.ErrorCode_LOCK_NOT_FOUND:
		e.At, e.Over = t.Sent, true
	}
	return e
}
