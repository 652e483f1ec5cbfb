package testcluster

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
)

// outside is a member's client as other machines have it: the ends of grants are
// instants of package time, not of the member's clock, as far away as that said.
type outside struct {
	client.Client
	warp *clock.Warp // the member's clock
}

// as lets a member in process make the calls for a caller. A client over the network names its own.
func as(by backend.Caller, cl client.Client) client.Client {
	if o, ok := cl.(outside); ok {
		return outside{nodebackend.BackendOf(o.Client).As(by), o.warp}
	}
	return cl
}

// convertLock lets a grant end by another clock. l may be nil.
func convertLock(l *client.Lock, convert func(time.Time) time.Time) {
	if l != nil && !l.ExpiresAt.IsZero() {
		l.ExpiresAt = convert(l.ExpiresAt)
	}
}

// convertInfo is convertLock for a lock that was looked at. A free one has no ends.
func convertInfo(info *client.LockInfo, convert func(time.Time) time.Time) {
	if info == nil {
		return
	}
	if !info.ExpiresAt.IsZero() {
		info.ExpiresAt = convert(info.ExpiresAt)
	}
	for _, w := range info.WaitersInfo {
		w.TimeoutAt = convert(w.TimeoutAt)
	}
	for _, h := range info.Holders {
		h.ExpiresAt = convert(h.ExpiresAt)
	}
}

func (o outside) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	result, err := o.Client.Acquire(ctx, req)
	if result != nil {
		convertLock(result.Lock, o.warp.There)
	}
	return result, err
}

func (o outside) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	result, err := o.Client.Renew(ctx, req)
	if result != nil {
		convertLock(result.Lock, o.warp.There)
	}
	return result, err
}

func (o outside) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	info, err := o.Client.GetLockInfo(ctx, req)
	convertInfo(info, o.warp.There)
	return info, err
}

func (o outside) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	result, err := o.Client.GetLocks(ctx, withInstants(req, o.warp.Here))
	if result != nil {
		for _, info := range result.Locks {
			convertInfo(info, o.warp.There)
		}
	}
	return result, err
}

// withInstants is a copy of req whose filter has its instants by another clock.
func withInstants(req *client.GetLocksRequest, convert func(time.Time) time.Time) *client.GetLocksRequest {
	if req == nil || req.Filter == nil {
		return req
	}
	own, filter := *req, *req.Filter
	own.Filter = &filter
	if filter.ExpiresBefore != nil {
		filter.ExpiresBefore = new(convert(*filter.ExpiresBefore))
	}
	if filter.ExpiresAfter != nil {
		filter.ExpiresAfter = new(convert(*filter.ExpiresAfter))
	}
	return &own
}
