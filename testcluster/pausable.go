package testcluster

import (
	"context"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
)

// pausable is the client of an instance. While that is paused, calls neither begin nor return.
type pausable struct {
	client.Client
	process process
}

// Clock is the instance's, for the holders of package client.
func (c pausable) Clock() clock.Clock { return c.process.clock }

func whileRunning[Q, R any](ctx context.Context, p process, call func(context.Context, Q) (R, error), req Q) (R, error) {
	p.waitWhilePaused()
	defer p.waitWhilePaused()
	return call(ctx, req)
}

func (c pausable) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return whileRunning(ctx, c.process, c.Client.Acquire, req)
}

func (c pausable) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return whileRunning(ctx, c.process, c.Client.Release, req)
}

func (c pausable) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return whileRunning(ctx, c.process, c.Client.Renew, req)
}

func (c pausable) CancelWait(ctx context.Context, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	return whileRunning(ctx, c.process, c.Client.CancelWait, req)
}

func (c pausable) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	return whileRunning(ctx, c.process, c.Client.GetLocks, req)
}

func (c pausable) EnqueueWaiter(ctx context.Context, req *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	return whileRunning(ctx, c.process, c.Client.EnqueueWaiter, req)
}

func (c pausable) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	return whileRunning(ctx, c.process, c.Client.GetLockInfo, req)
}

func (c pausable) GetBackoffAdvice(ctx context.Context, req *client.BackoffAdviceRequest) (*client.BackoffAdvice, error) {
	return whileRunning(ctx, c.process, c.Client.GetBackoffAdvice, req)
}

func (c pausable) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	return whileRunning(ctx, c.process, c.Client.GetStatus, req)
}

func (c pausable) Health(ctx context.Context, req *client.HealthRequest) (*client.HealthStatus, error) {
	return whileRunning(ctx, c.process, c.Client.Health, req)
}
