package backend

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/model/command"
)

// proxyHeader has the Restriction of a call that a Proxy passes on.
const proxyHeader, proxyFormat = "raftlock-proxy", "%t %d %d %d"

// Restriction is what a Proxy tells a member about its own caller. It can only take rights
// away, so the member need not trust it.
type Restriction struct {
	Unchecked bool // the proxy has no policy, so a member with one must refuse the call
	Quota     command.Quota
}

// RestrictionOf reads that of an incoming gRPC call. One that cannot be read is Unchecked.
func RestrictionOf(ctx context.Context) Restriction {
	values := metadata.ValueFromIncomingContext(ctx, proxyHeader)
	if len(values) == 0 {
		return Restriction{}
	}
	var r Restriction
	_, err := fmt.Sscanf(values[0], proxyFormat, &r.Unchecked, &r.Quota.Locks, &r.Quota.Waiters, &r.Quota.Bytes)
	if err != nil || min(r.Quota.Locks, r.Quota.Waiters, r.Quota.Bytes) < 0 {
		return Restriction{Unchecked: true}
	}
	return r
}

// IsForwarded reports whether an incoming gRPC call says that it comes from a Proxy.
func IsForwarded(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, proxyHeader)) > 0
}

// Tighten returns the lower of each two limits. Zero is no limit.
func (r Restriction) Tighten(q command.Quota) command.Quota {
	lower := func(a, b int64) int64 {
		if a == 0 || b == 0 {
			return a + b
		}
		return min(a, b)
	}
	return command.Quota{Locks: lower(q.Locks, r.Quota.Locks), Waiters: lower(q.Waiters, r.Quota.Waiters), Bytes: lower(q.Bytes, r.Quota.Bytes)}
}

// Proxy is the Backend of an instance that is no member. It passes the calls of the HTTP API on
// to the members, and refuses those for which it could not apply the caller's limits.
type Proxy struct {
	client.Client               // the instance's own, over gRPC
	Unchecked     bool          // see Restriction
	TTL, Wait     time.Duration // the cluster's defaults
}

func (p Proxy) restrict(ctx context.Context, q command.Quota) context.Context {
	return metadata.AppendToOutgoingContext(ctx, proxyHeader, fmt.Sprintf(proxyFormat, p.Unchecked, q.Locks, q.Waiters, q.Bytes))
}

// DefaultTTL returns TTL.
func (p Proxy) DefaultTTL() time.Duration { return p.TTL }

// DefaultWait returns Wait.
func (p Proxy) DefaultWait() time.Duration { return p.Wait }

// SetRetryPolicy does nothing, because the host program shares the client.
func (Proxy) SetRetryPolicy(client.RetryPolicy) {}

func (p Proxy) Acquire(ctx context.Context, by Caller, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return p.Client.Acquire(p.restrict(ctx, by.Quota), req)
}

func (p Proxy) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return p.Client.Renew(p.restrict(ctx, command.Quota{}), req)
}

func (p Proxy) Release(ctx context.Context, by Caller, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return p.Client.Release(p.restrict(ctx, by.Quota), req)
}

func (Proxy) EnqueueWaiter(context.Context, Caller, *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	return nil, errors.ErrUnsupported
}

func (Proxy) CancelWait(context.Context, Caller, *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	return nil, errors.ErrUnsupported
}

func (p Proxy) GetLockInfo(ctx context.Context, by Caller, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	if req.IncludeWaiters {
		return nil, errors.ErrUnsupported
	}
	return p.Client.GetLockInfo(p.restrict(ctx, by.Quota), req)
}

// GetLocks reads on until it has a page of locks that the caller may see. It does not count the matches.
func (p Proxy) GetLocks(ctx context.Context, by Caller, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	if req.Limit <= 0 || req.Offset != 0 || req.After != 0 || req.Filter != nil && req.Filter.OwnerIDPattern != "" {
		return nil, errors.ErrUnsupported
	}
	ask, visible := *req, new(client.GetLocksResult)
	for ask.Limit++; ; ask.Limit = 1000 { // one more tells whether the caller has a next page
		page, err := p.Client.GetLocks(p.restrict(ctx, by.Quota), &ask)
		if err != nil {
			return nil, err
		}
		for _, info := range page.Locks {
			if ask.StartAfter = info.LockID; !by.View.Shows(info.LockID) {
				continue
			}
			if visible.HasMore = len(visible.Locks) == int(req.Limit); visible.HasMore {
				return visible, nil
			}
			visible.Locks = append(visible.Locks, info)
		}
		if !page.HasMore || len(page.Locks) == 0 {
			return visible, nil
		}
	}
}
