package testcluster

import (
	"cmp"
	"context"
	"errors"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
)

// same is the attempt of a call whose attempts are all alike.
func same[Q, T any](method func(client.Client, context.Context, Q) (*T, error), req Q) attempt[T] {
	return func(ctx context.Context, cl client.Client, _ retry.Call) (*T, error) { return method(cl, ctx, req) }
}

// detailOf is what a result says beside its error. In process, the member's own detail tells only of the last attempt.
func (c *Client) detailOf(own *client.ErrorDetail, err error) *client.ErrorDetail {
	e, ok := errors.AsType[*client.ClientError](err)
	if !ok || c.remote != nil && own != nil {
		return own
	}
	return &client.ErrorDetail{Code: e.Code, Message: e.Err.Error(), Details: e.Details}
}

func (c inside) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req == nil || req.RequestID == "" || c.remote != nil {
		return c.acquire(ctx, backend.Caller{}, req)
	}
	opts := callctx.OptionsOf(ctx)
	call := withdrawal.Call{
		Key:     opts.Request.KeyOf(req.LockID, req.ClientID, req.RequestID),
		Attempt: req.Attempt, Context: ctx, Request: opts.Request,
	}
	if !c.withdrawals.Start(&call) {
		err := nodebackend.ErrorOf("Acquire", failure.Withdrawn, nil)
		return &client.AcquireResult{Error: c.detailOf(nil, err)}, err
	}
	defer c.withdrawals.Finish(&call)
	result, err := c.acquire(ctx, backend.Caller{Source: withdrawal.Relayed, Asker: call.Asker}, req) // a withdrawal must not get past a cut line
	if err == nil {
		call.Outcome, call.Token = withdrawal.Granted, result.Lock.Version
		return result, nil
	}
	cancelled := callctx.IsCancelled(ctx)
	shed := req.Attempt <= 1 && errors.Is(err, client.ErrOverloaded)
	call.Fail(cancelled && !shed || errors.Is(err, client.ErrOutcomeUnknown), cancelled || opts.EndOnClose && errors.Is(err, client.ErrClientClosed))
	return result, err
}

func (c inside) acquire(ctx context.Context, by backend.Caller, req *client.AcquireRequest) (*client.AcquireResult, error) {
	call := retry.Call{Op: retry.Acquire}
	if req != nil {
		if call.Attempt, call.Unnamed = max(req.Attempt, 1), req.RequestID == ""; req.Wait {
			call.Wait = cmp.Or(max(req.WaitTimeout, 0), retry.MaxWait)
		}
	}
	result, err := send(ctx, c.Client, call, func(ctx context.Context, cl client.Client, call retry.Call) (*client.AcquireResult, error) {
		if cl = as(by, cl); !call.Unsure || req == nil {
			return cl.Acquire(ctx, req)
		}
		repeat := *req
		if repeat.Attempt = call.Attempt; req.WaitTimeout > 0 {
			repeat.WaitTimeout = call.WaitLeft()
		}
		return cl.Acquire(ctx, &repeat)
	})
	result = cmp.Or(result, &client.AcquireResult{})
	result.Error = c.detailOf(result.Error, err)
	convertLock(result.Lock, c.machine.warp.Here)
	return result, err
}

// withdraw takes a call back behind its caller's back. As a client over the network does, it
// repeats that whatever the retry policy says, and goes on after Close.
func (c *Client) withdraw(_ context.Context, key withdrawal.Key, asker uint64) {
	c.cluster.behind(func() {
		defer c.withdrawals.Done(key)
		sender := c.sibling()
		sender.asker = asker
		retry.Persist(c.Clock(), c.cluster.over, withdrawLimit, withdrawPause, func() bool {
			_, err := sender.CancelWait(context.Background(),
				&client.CancelWaitRequest{LockID: key.Lock, ClientID: key.Client, RequestID: key.Request})
			return err == nil || errors.Is(err, client.ErrInvalidArgument)
		})
	})
}

func (c inside) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req != nil && c.remote == nil && earlyrelease.IsAsked(ctx) { // a repeat may need another member
		own := *req
		owned.Strings(&own.LockID, &own.ClientID, &own.Reason)
		defer c.machine.waitWhilePaused()
		return earlyrelease.Run(ctx, c.releases, c.Clock(), &client.ReleaseResult{Released: true},
			func(ctx context.Context) (*client.ReleaseResult, error) { return c.Release(c.overLine(ctx), &own) })
	}
	call := retry.Call{Op: retry.Release}
	if req != nil {
		call.Version = req.Version
		c.withdrawals.Releasing(req.LockID, req.ClientID, req.Version)
	}
	result, err := send(ctx, c.Client, call, same(client.Client.Release, req))
	result = cmp.Or(result, &client.ReleaseResult{Released: err == nil})
	result.Error = c.detailOf(result.Error, err)
	return result, err
}

// overLine lets the news that a release is ordered get lost as an answer would.
func (c inside) overLine(ctx context.Context) context.Context {
	onOrdered := earlyrelease.OnOrdered(ctx)
	if onOrdered == nil {
		return ctx
	}
	return earlyrelease.WithOnOrdered(ctx, func() {
		if l, _ := c.machine.currentLine(); !l.isDead() && !c.machine.dropsAnswers() {
			onOrdered()
		}
	})
}

func (c inside) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	call := retry.Call{Op: retry.Renew}
	result, err := send(ctx, c.Client, call, same(client.Client.Renew, req))
	result = cmp.Or(result, &client.RenewResult{})
	result.Error = c.detailOf(result.Error, err)
	convertLock(result.Lock, c.machine.warp.Here)
	return result, err
}

func (c inside) EnqueueWaiter(ctx context.Context, req *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	call := retry.Call{Op: retry.EnqueueWaiter}
	if req != nil {
		call.Unnamed, call.ClientID = true, req.ClientID
	}
	result, err := send(ctx, c.Client, call, same(client.Client.EnqueueWaiter, req))
	result = cmp.Or(result, &client.EnqueueResult{Enqueued: err == nil})
	result.Error = c.detailOf(result.Error, err)
	return result, err
}

func (c inside) CancelWait(ctx context.Context, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	call := retry.Call{Op: retry.CancelWait}
	call.Unnamed = req != nil && req.RequestID == ""
	result, err := send(ctx, c.Client, call, same(client.Client.CancelWait, req))
	result = cmp.Or(result, &client.CancelWaitResult{Cancelled: err == nil})
	result.Error = c.detailOf(result.Error, err)
	return result, err
}

func (c inside) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	info, err := send(ctx, c.Client, retry.Call{Op: "GetLockInfo"}, same(client.Client.GetLockInfo, req))
	convertInfo(info, c.machine.warp.Here)
	return info, err
}

func (c inside) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	call := retry.Call{Op: "GetLocks"}
	if req != nil && (req.After != 0 || backend.AsksForWaiters(req)) && c.remote == nil {
		call.Wait = max(req.Wait, 0)
	}
	result, err := send(ctx, c.Client, call, func(ctx context.Context, cl client.Client, call retry.Call) (*client.GetLocksResult, error) {
		ask := withInstants(req, c.machine.warp.There)
		if call.Wait > 0 {
			ask = new(*ask)
			ask.Wait = call.WaitLeft()
		}
		return cl.GetLocks(ctx, ask)
	})
	result = cmp.Or(result, &client.GetLocksResult{})
	for _, info := range result.Locks {
		convertInfo(info, c.machine.warp.Here)
	}
	return result, err
}

// GetBackoffAdvice implements [client.Client].
func (c *Client) GetBackoffAdvice(ctx context.Context, req *client.BackoffAdviceRequest) (*client.BackoffAdvice, error) {
	return send(ctx, c, retry.Call{Op: "GetBackoffAdvice"}, same(client.Client.GetBackoffAdvice, req))
}

// GetStatus implements [client.Client].
func (c *Client) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	return send(ctx, c, retry.Call{Op: "GetStatus"}, same(client.Client.GetStatus, req))
}

// Health implements [client.Client].
func (c *Client) Health(ctx context.Context, req *client.HealthRequest) (*client.HealthStatus, error) {
	result, err := send(ctx, c, retry.Call{Op: "Health"}, same(client.Client.Health, req))
	if result == nil {
		result = &client.HealthStatus{Status: client.HealthStatusNotServing, Message: err.Error()}
	}
	return result, err
}
