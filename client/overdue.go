package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// readAhead is how long before a deadline the holder is read, at most.
const readAhead = 4 * retry.AnswerTime

// acquireInTime is Acquire with a copy of want. If the caller wants its answer before the deadline
// of ctx, it reads who holds the lock when that deadline comes near. The error then names the holder.
//
// The cluster's own answer may come too late: it needs a write to the disks, and the cluster does not
// count time without a leader. The caller must still be able to tell a held lock from an outage.
// A read needs a majority, but no write.
func acquireInTime(ctx context.Context, c RaftLockClient, want *AcquireRequest, inTime bool) (*AcquireResult, error) {
	own := clock.Of(c)
	left, ok := own.Left(ctx)
	if !ok || !inTime || ctx.Err() != nil {
		return c.Acquire(ctx, copyOf(want))
	}
	read := &holderRead{ctx: ctx, client: c, want: want}
	overdue := own.AfterFunc(left-min(left/2, readAhead), read.run)
	res, err := c.Acquire(ctx, copyOf(want))
	if overdue.Stop() {
		return res, err
	}
	read.once.Do(read.prepare)
	read.stop()
	return res, naming(<-read.holder, err)
}

// holderRead is the read of an overdue call. Few calls need one, so its context is made late.
type holderRead struct {
	ctx    context.Context
	client RaftLockClient
	want   *AcquireRequest

	once   sync.Once
	stop   context.CancelFunc
	holder chan string
}

func (r *holderRead) prepare() {
	r.ctx, r.stop = context.WithCancel(r.ctx)
	r.holder = make(chan string, 1)
}

func (r *holderRead) run() {
	r.once.Do(r.prepare)
	if callctx.OptionsOf(r.ctx).Report.Host() == nil { // a user's mock expects no such call
		close(r.holder)
		return
	}
	r.holder <- otherHolder(r.ctx, r.client, r.want)
}

// otherHolder returns who holds the lock. Of several holders it names the oldest, as the
// cluster's answer does. It is "" if this call may have a grant.
func otherHolder(ctx context.Context, c RaftLockClient, want *AcquireRequest) string {
	info, err := c.GetLockInfo(ctx, &GetLockInfoRequest{LockID: want.LockID})
	if err != nil || info == nil {
		return ""
	}
	first, short := isOwn(info.OwnerID, want), info.HolderCount+info.WaiterCount <= shortLists
	var granted bool
	if info.HolderCount > 1 {
		granted = want.Limit != 0 && (first || short) && hasShare(ctx, c, want, first)
	} else if first { // the holder may be another call with this ClientID
		granted = info.WaiterCount == 0 || short && hasShare(ctx, c, want, first)
	}
	if granted {
		return ""
	}
	return info.OwnerID
}

// shortLists is how many holders and waiters a lock may have for hasShare. All of a crowd
// may be overdue at once, and each would list the others.
const shortLists = 64

// hasShare reports whether the caller is among the holders, and not in the queue. Then its answer
// is only late. The lists can be long, so the first read does not ask for them.
func hasShare(ctx context.Context, c RaftLockClient, want *AcquireRequest, isFirst bool) bool {
	info, err := c.GetLockInfo(ctx, &GetLockInfoRequest{LockID: want.LockID, IncludeWaiters: true})
	if err != nil || info == nil {
		return isFirst
	}
	holds := isFirst || slices.ContainsFunc(info.Holders, func(h *HolderInfo) bool { return h != nil && isOwn(h.ClientID, want) })
	return holds && !slices.ContainsFunc(info.WaitersInfo, func(w *WaiterInfo) bool { return w != nil && isOwn(w.ClientID, want) })
}

// isOwn reports whether a holder or waiter has the ClientID of the call.
func isOwn(shown string, want *AcquireRequest) bool {
	return shown == want.ClientID || input.WithoutIdentity(shown) == want.ClientID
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
