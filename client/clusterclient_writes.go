package client

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/pb"
)

// The calls of the remote client that change the table.

func (c *clusterClient) Acquire(ctx context.Context, req *AcquireRequest) (*AcquireResult, error) {
	answer, result := new(grpcclient.LockResult), new(AcquireResult)
	var err error
	if f := c.acquire(ctx, req, answer, result); f != nil {
		*result = AcquireResult{BackoffAdvice: adviceOf(answer.Advice)}
		result.Error, err = refusalOf("Acquire", f)
	}
	result.QueuePosition, result.EstimatedWaitDuration = answer.QueuePosition, answer.EstimatedWait
	return result, err
}

// acquire withdraws a grant if the call or its client has ended meanwhile. Close waits for that,
// but not for a release that the caller has yet to begin.
func (c *clusterClient) acquire(ctx context.Context, req *AcquireRequest, answer *grpcclient.LockResult, result *AcquireResult) *failure.Failure {
	const op = "Acquire"
	if req == nil {
		return c.count(op, failure.NilRequest)
	}
	if !c.Calls.Begin() {
		return c.count(op, failure.ClientClosed)
	}
	defer c.Calls.End()
	opts := callctx.OptionsOf(ctx)
	key := opts.Request.KeyOf(req.LockID, req.ClientID, req.RequestID)
	opts.Report.TellHost(c)
	opts.Leader.Tell(c)
	clientenv.Reached(ctx, c)
	if opts.OnAcquire != nil {
		opts.OnAcquire()
	}
	if opts.OnWait != nil {
		opts.OnWait(c.waitFor(ctx, key.Lock))
	}
	call := withdrawal.Call{Key: key, Attempt: req.Attempt, Context: ctx, Request: opts.Request, Source: opts.Source, Asker: opts.Asker}
	if !c.Withdrawals.Start(&call) {
		return c.count(op, failure.Withdrawn)
	}
	defer c.Withdrawals.Finish(&call)
	if req.Wait {
		defer c.reporter.Track(ctx, key.Lock, key.Client, key.Request)()
	}
	f := c.callLock(ctx, op, checkAcquire(req), &grpcclient.LockRequest{Request: callstream.Request{
		Kind: callstream.Acquire, LockID: key.Lock, ClientID: key.Client, RequestID: key.Request, Asker: call.Asker, Attempt: req.Attempt,
		TTL: req.TTL, Wait: req.Wait, WaitTimeout: req.WaitTimeout,
		Priority: req.Priority, Metadata: owned.Map(req.Metadata), Weight: req.Weight, Limit: req.Limit,
	}}, answer)
	if f == nil {
		result.Acquired, result.Lock = true, lockOf(&answer.Grant, answer.Sent)
		result.Remaining = c.confirm(ctx, result.Lock, &answer.Grant, req.Wait, answer.Timing)
		switch {
		case req.RequestID != "" && c.Releases().HasReached(endsAt(ctx, req.Wait)):
			f = failure.ClientClosed.StillUnknown()
		case req.RequestID != "" && ctx.Err() != nil:
			f = failure.EndedBy(ctx.Err(), failure.OutcomeUnknown)
		default:
			call.Outcome, call.Token = withdrawal.Granted, result.Lock.Version
			return nil
		}
	}
	call.Fail(f.Outcome == failure.OutcomeUnknown, callctx.IsCancelled(ctx) || f.ClientClosed)
	return f
}

// confirm corrects the end of a new grant, and returns AcquireResult.Remaining.
//
// A caller might leave a grant held if it seems to be over. So a renewal asks for its end: a
// member that cannot read still passes that on. A hold renews by itself. If the renewal
// fails, the call still succeeds, because its caller needs the token for a release.
// The renewal gets the rest of the RequestTimeout, but always time for one attempt.
func (c *clusterClient) confirm(ctx context.Context, lock *Lock, grant *grpcclient.Grant, waited bool, t grpcclient.Timing) time.Duration {
	end := c.ExpiryOf(ctx, grant, waited, t)
	lock.ExpiresAt = end.At
	if end.Over || callctx.OptionsOf(ctx).Request != nil || end.At.After(c.Clock().Now()) {
		return end.Remaining
	}
	if waited {
		t.Begun = t.Sent.Add(t.Took)
	}
	spent := c.Clock().Now().Sub(t.Begun)
	ctx, cancel := c.Clock().WithTimeout(ctx, max(c.requestTimeout-spent, time.Second))
	defer cancel()
	l := &holder{client: c, clock: c.Clock(), lockID: lock.LockID, clientID: lock.OwnerID, version: lock.Version}
	if o := newOffer(*lock, c.Clock().Mark(), end.Remaining); l.confirm(ctx, &o) == nil {
		lock.ExpiresAt = o.lock.ExpiresAt
	}
	return end.Remaining
}

// maxReason is how many bytes of a reason are sent.
const maxReason = 2048

func (c *clusterClient) Release(ctx context.Context, req *ReleaseRequest) (*ReleaseResult, error) {
	if req != nil && earlyrelease.IsAsked(ctx) && c.MayStream(ctx) { // an interceptor must not see a call outlast Do
		own := *req
		owned.Strings(&own.LockID, &own.ClientID, &own.Reason)
		return earlyrelease.Run(ctx, c.Releases(), c.Clock(), &ReleaseResult{Released: true},
			func(ctx context.Context) (*ReleaseResult, error) { return c.Release(ctx, &own) })
	}
	req, missing := input.Present(req)
	answer, result := new(grpcclient.LockResult), new(ReleaseResult)
	if hasHadAnAnswer := c.DefaultTTL() != 0; hasHadAnAnswer { // otherwise it holds no lock, and Close must not wait for an address that is wrong
		defer c.Releases().EndCall(c.Releases().BeginCall())
	}
	c.Withdrawals.Releasing(req.LockID, req.ClientID, req.Version)
	f := c.callLock(ctx, "Release", cmp.Or(missing, checkRelease(req)), &grpcclient.LockRequest{
		Request: callstream.Request{Kind: callstream.Release, LockID: req.LockID, ClientID: req.ClientID, Version: req.Version},
		Force:   req.Force, Reason: input.Printable(req.Reason, maxReason),
	}, answer)
	detail, err := refusalOf("Release", f)
	*result = ReleaseResult{Released: err == nil, WaiterPromoted: err == nil && answer.Promoted, Error: detail}
	return result, err
}

func (c *clusterClient) waitFor(call context.Context, lock string) callctx.Waiter {
	return callctx.Waiter{Call: call, Lock: lock, Holder: func(ctx context.Context) (string, time.Time, error) {
		info, err := c.GetLockInfo(ctx, &GetLockInfoRequest{LockID: lock})
		if err != nil || info.WaiterCount == 0 {
			return "", time.Time{}, err
		}
		return info.OwnerID, info.ExpiresAt, nil
	}}
}

func (c *clusterClient) Renew(ctx context.Context, req *RenewRequest) (*RenewResult, error) {
	clientenv.Reached(ctx, c)
	req, missing := input.Present(req)
	answer := new(grpcclient.LockResult)
	f := c.callLock(ctx, "Renew", cmp.Or(missing, checkIDs(req.LockID, req.ClientID)), &grpcclient.LockRequest{
		Request: callstream.Request{Kind: callstream.Renew, LockID: req.LockID, ClientID: req.ClientID, Version: req.Version, TTL: req.NewTTL},
	}, answer)
	if detail, err := refusalOf("Renew", f); err != nil {
		return &RenewResult{Error: detail}, err
	}
	lock := lockOf(&answer.Grant, answer.Sent)
	lock.ExpiresAt = grpcclient.RenewedUntil(ctx, &answer.Grant, req.NewTTL, answer.Timing)
	return &RenewResult{Renewed: true, Lock: lock}, nil
}

func (c *clusterClient) EnqueueWaiter(ctx context.Context, req *EnqueueWaiterRequest) (*EnqueueResult, error) {
	req, missing := input.Present(req)
	answer := new(pb.EnqueueWaiterResponse)
	_, f := c.call(ctx, "EnqueueWaiter", cmp.Or(missing, checkIDs(req.LockID, req.ClientID), input.Priority(req.Priority)), &pb.EnqueueWaiterRequest{
		LockId: req.LockID, ClientId: req.ClientID, Timeout: durationpb.New(req.Timeout), Priority: req.Priority, Version: req.Version,
	}, answer)
	if detail, err := refusalOf("EnqueueWaiter", f); err != nil {
		return &EnqueueResult{Error: detail}, err
	}
	return &EnqueueResult{Enqueued: true, Position: answer.GetPosition(), EstimatedWaitDuration: grpcclient.DurationOf(answer.GetEstimatedWaitDuration())}, nil
}

func (c *clusterClient) CancelWait(ctx context.Context, req *CancelWaitRequest) (*CancelWaitResult, error) {
	req, missing := input.Present(req)
	answer := new(pb.CancelWaitResponse)
	_, f := c.call(ctx, "CancelWait", cmp.Or(missing, checkIDs(req.LockID, req.ClientID), input.Request(req.RequestID)), &pb.CancelWaitRequest{
		LockId: req.LockID, ClientId: req.ClientID, Version: req.Version, RequestId: req.RequestID, Asker: callctx.OptionsOf(ctx).Asker,
	}, answer)
	detail, err := refusalOf("CancelWait", f)
	return &CancelWaitResult{Cancelled: err == nil, Error: detail}, err
}
