package client

import (
	"context"
	"errors"
	"maps"

	"github.com/raftlock/raftlock/internal/clock"
)

// acquireInTime is Acquire with a copy of want. If the caller wants its answer before the deadline
// of ctx, and that answer is overdue, it reads who holds the lock. The error then names the holder.
//
// The cluster does not count time without a leader. After an election, it ends the wait
// too late for the caller, who must still be able to tell a held lock from an outage.
func acquireInTime(ctx context.Context, c RaftLockClient, want *AcquireRequest) (*AcquireResult, error) {
	deadline, ok := ctx.Deadline()
	if !ok || ctx.Value(inTimeKey{}) == nil {
		return c.Acquire(ctx, copyOf(want))
	}
	own := clock.Of(c)
	left := deadline.Sub(own.Now())
	short := left < 4*early && want.Attempt <= 1 // too short to outlast an election; a repeat may come after one
	if short || ctx.Err() != nil {
		return c.Acquire(ctx, copyOf(want))
	}
	read, stop := context.WithCancel(ctx)
	defer stop()
	holder := make(chan string, 1)
	overdue := own.AfterFunc((shortOf(left)+left)/2, func() { holder <- otherHolder(read, c, want) })
	res, err := c.Acquire(ctx, copyOf(want))
	if overdue.Stop() {
		return res, err
	}
	stop()
	return res, naming(<-holder, err)
}

// otherHolder returns who holds the lock. It is "" unless the lock certainly has a grant that
// is not of this call. Of several holders it names the oldest, as the cluster's answer does.
func otherHolder(ctx context.Context, c RaftLockClient, want *AcquireRequest) string {
	info, err := c.GetLockInfo(ctx, &GetLockInfoRequest{LockID: want.LockID})
	if err != nil || info == nil {
		return ""
	}
	own := info.OwnerID == want.ClientID || withoutIdentity(info.OwnerID) == want.ClientID
	if own && info.HolderCount <= 1 {
		return ""
	}
	return info.OwnerID
}

// naming adds a holder to the error of a call that its deadline has ended.
func naming(holder string, err error) error {
	e, ok := errors.AsType[*ClientError](err)
	if !ok || holder == "" || !errors.Is(err, context.DeadlineExceeded) {
		return err
	}
	details := map[string]string{"owner_id": holder}
	maps.Copy(details, e.Details)
	return NewClientError(e.Op, e.Err, e.Code, details)
}
