package client

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/pb"
)

// The calls of the remote client that change the table.

func (c *remote) Acquire(ctx context.Context, req *AcquireRequest) (*AcquireResult, error) {
	const op = "Acquire"
	if req == nil {
		detail, err := c.count(op, nilRequest()).refuse(op)
		return &AcquireResult{Error: detail}, err
	}
	call, ok := c.track(ctx, req)
	if !ok {
		detail, err := c.count(op, &failure{code: pb.ErrorCode_NOT_WAITING, final: true}).refuse(op)
		return &AcquireResult{Error: detail}, err
	}
	defer call.returned()
	if req.TTL == 0 {
		defer c.tellDefaultTTL(ctx) // the answer may be the first that names it
	}
	fault, asker := faulty(checkAcquire(req)), c.withdrawals.Asker(ctx, call.key)
	var t streamed
	if fault == nil {
		t = c.tryStream(ctx, laneCalls, &callstream.Request{
			Kind: callstream.Acquire, LockID: req.LockID, ClientID: req.ClientID, RequestID: req.RequestID,
			Attempt: max(req.Attempt, 1), TTL: req.TTL, Wait: req.Wait, WaitTimeout: req.WaitTimeout,
			Priority: req.Priority, Metadata: req.Metadata, Weight: req.Weight, Limit: req.Limit, Asker: asker,
		})
	}
	if t.is(callstream.Granted) {
		lock := t.lock(req.LockID, req.ClientID)
		took := c.succeeded(op, &t)
		remaining := c.confirm(ctx, lock, req.Wait, t.sent, t.sent, took)
		return call.deliver(ctx, &AcquireResult{Acquired: true, Lock: lock, Remaining: remaining})
	}
	answer := new(pb.AcquireResponse)
	x := &exchange{
		op: op, method: pb.RaftLock_Acquire_FullMethodName, lane: laneCalls, fault: fault, unnamed: req.RequestID == "",
		lock: req.LockID, owner: req.ClientID, streamed: t.pending(),
		wait: req.Wait, timeout: req.WaitTimeout, first: req.Attempt, plain: req.RequestID == "" && req.Attempt <= 1,
		answer: answer, accepted: func() bool { return answer.GetAcquired() && answer.GetLock() != nil },
		ask: func(attempt int32, left time.Duration) proto.Message { return askAcquire(req, asker, attempt, left) },
	}
	begun := c.clock.Now().Add(-c.age(x))
	f := c.run(ctx, x)
	result := &AcquireResult{
		Acquired:              f == nil,
		QueuePosition:         answer.GetQueuePosition(),
		EstimatedWaitDuration: durationOf(answer.GetEstimatedWaitDuration()),
	}
	if f != nil {
		call.note(ctx, f)
		result.BackoffAdvice = adviceOf(answer.GetBackoffAdvice())
		var err error
		result.Error, err = f.refuse(op)
		return result, err
	}
	result.Lock = lockOf(answer.GetLock(), x.sent)
	result.Remaining = c.confirm(ctx, result.Lock, req.Wait, begun, x.sent, x.took)
	return call.deliver(ctx, result)
}

func askAcquire(req *AcquireRequest, asker uint64, attempt int32, left time.Duration) *pb.AcquireRequest {
	return &pb.AcquireRequest{
		LockId: req.LockID, ClientId: req.ClientID, RequestId: req.RequestID, Asker: asker, Attempt: attempt,
		Ttl: askDuration(req.TTL), Wait: req.Wait, WaitTimeout: askDuration(left),
		Priority: req.Priority, Metadata: req.Metadata, Weight: req.Weight, Limit: req.Limit,
	}
}

// waitedShare is which part of a grant may have passed, by the count from when
// the attempt was sent, before it is worth another exchange to count anew.
const waitedShare = 500

// confirm corrects the end of a new grant, and returns AcquireResult.Remaining.
//
// A caller might leave a grant held if it seems to be over. So a renewal asks for its end: a
// member that cannot read still passes that on. A claim renews by itself. If the renewal
// fails, the call still succeeds, because its caller needs the token for a release.
// The renewal gets the rest of the RequestTimeout, but always time for one attempt.
// begun is of the whole call. sent and took are of its last attempt.
func (c *remote) confirm(ctx context.Context, lock *Lock, waited bool, begun, sent time.Time, took time.Duration) time.Duration {
	remaining, over := c.readEnd(ctx, lock, waited, sent, took)
	if over || lock.ExpiresAt.After(c.clock.Now()) || ctx.Value(withdrawal.ClaimKey{}) != nil {
		return remaining
	}
	if waited {
		begun = sent.Add(took)
	}
	spent := c.clock.Now().Sub(begun)
	ctx, cancel := c.clock.WithTimeout(ctx, max(c.cfg.RequestTimeout-spent, suspectAfter))
	defer cancel()
	l := &lease{client: c, clock: c.clock, lockID: lock.LockID, clientID: lock.OwnerID, version: lock.Version}
	if o := (offer{lock: lock, from: c.clock.Mark(), ttl: remaining}); l.confirm(ctx, &o) == nil {
		lock.ExpiresAt = o.lock.ExpiresAt
	}
	return remaining
}

// readEnd asks once more how long a grant has left when it was waited for: its
// end counts from when the attempt was sent, and most of the time since then was
// the wait. An end that cannot be read stays as it is, too early.
//
// It also asks if the member answered zero, because it could not tell. Only
// RequestTimeout bounds that question. readEnd returns the most that an answer said was left.
// That is nearest to the TTL: this process may have been stopped between the answers.
func (c *remote) readEnd(ctx context.Context, lock *Lock, waited bool, sent time.Time, took time.Duration) (remaining time.Duration, over bool) {
	remaining = lock.ExpiresAt.Sub(sent)
	if remaining != 0 {
		if !waited || took <= remaining/waitedShare {
			return remaining, false
		}
		var cancel context.CancelFunc
		ctx, cancel = c.clock.WithTimeout(ctx, remaining/2) // the other half is for a renewal
		defer cancel()
	}
	answer := new(pb.GetLockInfoResponse)
	read := askLockInfo(&GetLockInfoRequest{LockID: lock.LockID, Version: lock.Version}, answer)
	read.quiet, read.lane = true, lanePassing
	read.insists = remaining > 0 && took > remaining/3 // too little seems left to outlast an outage
	f := c.run(ctx, read)
	info := answer.GetLockInfo()
	switch {
	case f == nil && info.GetVersion() == lock.Version && info.GetOwnerId() != "":
		left := durationOf(info.GetRemaining())
		remaining = max(remaining, left)
		// A slow read can lose more than the wait did. For a recovery, see lease.confirm.
		if end := read.sent.Add(left); end.After(lock.ExpiresAt) && !read.recovered {
			lock.ExpiresAt = end
		}
	case f == nil || f.code == pb.ErrorCode_LOCK_NOT_FOUND:
		lock.ExpiresAt, over = sent, true
	}
	return remaining, over
}

func (c *remote) Release(ctx context.Context, req *ReleaseRequest) (*ReleaseResult, error) {
	const op = "Release"
	if req == nil {
		detail, err := c.count(op, nilRequest()).refuse(op)
		return &ReleaseResult{Error: detail}, err
	}
	c.withdrawals.Releasing(req.LockID, req.ClientID, req.Version)
	fault := faulty(checkRelease(req))
	var t streamed
	if fault == nil && !req.Force {
		t = c.tryStream(ctx, laneUrgent, &callstream.Request{Kind: callstream.Release, LockID: req.LockID, ClientID: req.ClientID, Version: req.Version})
	}
	if t.is(callstream.Released) {
		result := &ReleaseResult{Released: true, WaiterPromoted: t.call.Reply.Promoted}
		c.succeeded(op, &t)
		return result, nil
	}
	answer := new(pb.ReleaseResponse)
	f := c.run(ctx, &exchange{
		op: op, method: pb.RaftLock_Release_FullMethodName, lane: laneUrgent,
		fault: fault, lock: req.LockID, owner: req.ClientID, streamed: t.pending(),
		ask: always(&pb.ReleaseRequest{
			LockId: req.LockID, ClientId: req.ClientID, Version: req.Version, Force: req.Force, Reason: printable(req.Reason, maxReason),
		}),
		answer: answer, accepted: answer.GetReleased,
		converged: func(f *failure) bool { return isOver(f, req.Version) },
	})
	if f != nil {
		detail, err := f.refuse(op)
		return &ReleaseResult{Error: detail}, err
	}
	return &ReleaseResult{Released: true, WaiterPromoted: answer.GetWaiterPromoted()}, nil
}

// maxReason is how many bytes of a reason are sent.
const maxReason = 2048

// isOver reports whether a refused release shows that its grant is not held. It is
// Result.ShowsNoGrant of package command, which this package must not import.
func isOver(f *failure, version int64) bool {
	switch f.code {
	case pb.ErrorCode_LOCK_NOT_FOUND, pb.ErrorCode_LOCK_NOT_HELD, pb.ErrorCode_NOT_LOCK_OWNER, pb.ErrorCode_VERSION_MISMATCH:
		return f.details["version"] != strconv.FormatInt(version, 10)
	}
	return false
}

func (c *remote) Renew(ctx context.Context, req *RenewRequest) (*RenewResult, error) {
	const op = "Renew"
	if req == nil {
		detail, err := c.count(op, nilRequest()).refuse(op)
		return &RenewResult{Error: detail}, err
	}
	fault := faulty(checkIDs(req.LockID, req.ClientID))
	only, _ := ctx.Value(onlyKey{}).(*endpoint)
	if only != nil && !slices.Contains(c.endpoints.snapshot(), only) {
		only = nil // a wrapper may have turned to this client from another
	}
	var t streamed
	if fault == nil && only == nil && !callctx.AsksRecovered(ctx) { // the stream does not tell of a recovery
		t = c.tryStream(ctx, laneUrgent, &callstream.Request{
			Kind: callstream.Renew, LockID: req.LockID, ClientID: req.ClientID, Version: req.Version, TTL: req.NewTTL,
		})
	}
	if t.is(callstream.Granted) {
		lock := t.lock(req.LockID, req.ClientID)
		c.succeeded(op, &t)
		return &RenewResult{Renewed: true, Lock: lock}, nil
	}
	answer := new(pb.RenewResponse)
	x := &exchange{
		op: op, method: pb.RaftLock_Renew_FullMethodName, lane: laneUrgent, only: only, quiet: only != nil, hurries: true,
		fault: fault, lock: req.LockID, owner: req.ClientID, streamed: t.pending(),
		ask: always(&pb.RenewRequest{
			LockId: req.LockID, ClientId: req.ClientID, Version: req.Version, NewTtl: askDuration(req.NewTTL),
		}),
		answer: answer, accepted: func() bool { return answer.GetRenewed() && answer.GetLock() != nil },
	}
	if f := c.run(ctx, x); f != nil {
		detail, err := f.refuse(op)
		return &RenewResult{Error: detail}, err
	}
	if x.recovered {
		callctx.TellRecovered(ctx)
	}
	return &RenewResult{Renewed: true, Lock: lockOf(answer.GetLock(), x.sent)}, nil
}

func (c *remote) EnqueueWaiter(ctx context.Context, req *EnqueueWaiterRequest) (*EnqueueResult, error) {
	const op = "EnqueueWaiter"
	if req == nil {
		detail, err := c.count(op, nilRequest()).refuse(op)
		return &EnqueueResult{Error: detail}, err
	}
	answer := new(pb.EnqueueWaiterResponse)
	f := c.run(ctx, &exchange{
		op: op, method: pb.RaftLock_EnqueueWaiter_FullMethodName, lane: laneCalls, unnamed: true,
		fault: faulty(cmp.Or(checkIDs(req.LockID, req.ClientID), input.Priority(req.Priority))),
		ask: always(&pb.EnqueueWaiterRequest{
			LockId: req.LockID, ClientId: req.ClientID, Timeout: askDuration(req.Timeout),
			Priority: req.Priority, Version: req.Version,
		}),
		answer: answer, accepted: answer.GetEnqueued,
		converged: func(f *failure) bool { // an earlier attempt had got the lock
			owner := f.details["owner_id"]
			return f.code == pb.ErrorCode_LOCK_HELD && (owner == req.ClientID || withoutIdentity(owner) == req.ClientID)
		},
	})
	if f != nil {
		detail, err := f.refuse(op)
		return &EnqueueResult{Error: detail}, err
	}
	return &EnqueueResult{
		Enqueued: true, Position: answer.GetPosition(),
		EstimatedWaitDuration: durationOf(answer.GetEstimatedWaitDuration()),
	}, nil
}

func (c *remote) CancelWait(ctx context.Context, req *CancelWaitRequest) (*CancelWaitResult, error) {
	const op = "CancelWait"
	if req == nil {
		detail, err := c.count(op, nilRequest()).refuse(op)
		return &CancelWaitResult{Error: detail}, err
	}
	answer := new(pb.CancelWaitResponse)
	f := c.run(ctx, &exchange{
		op: op, method: pb.RaftLock_CancelWait_FullMethodName, lane: laneUrgent,
		unnamed: req.RequestID == "", withdraws: req.RequestID != "",
		fault: faulty(cmp.Or(checkIDs(req.LockID, req.ClientID), input.Request(req.RequestID))),
		ask: always(&pb.CancelWaitRequest{
			LockId: req.LockID, ClientId: req.ClientID, Version: req.Version, RequestId: req.RequestID, Asker: callctx.AskerOf(ctx),
		}),
		answer: answer, accepted: answer.GetCancelled,
		converged: func(f *failure) bool { // a member names the owner only if the waiter has got the lock
			return f.code == pb.ErrorCode_NOT_WAITING && f.details["owner_id"] == ""
		},
	})
	if f != nil {
		detail, err := f.refuse(op)
		return &CancelWaitResult{Error: detail}, err
	}
	return &CancelWaitResult{Cancelled: true}, nil
}
