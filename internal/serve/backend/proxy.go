package backend

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/pb"
)

// Proxy is the Backend of an instance that is no member. It passes calls on to the members, with
// the caller's limits. It refuses a call if the members might not apply them.
type Proxy struct {
	client.Client               // the instance's own, over gRPC
	Unchecked     bool          // see Restriction
	TTL, Wait     time.Duration // the cluster's defaults
	LeadTTL       time.Duration

	// IsInstance: the members trust it as one of their own, so they apply a Viewer, and a quota to EnqueueWaiter.
	IsInstance bool
}

// needsMember sends the caller to another instance.
func needsMember(op string) error {
	why := fmt.Errorf("%w: this instance cannot pass this call on with the caller's limits: ask a voter", client.ErrUnavailable)
	return client.NewClientError(op, why, pb.ErrorCode_UNAVAILABLE, failure.OutcomeNotProposed.Details())
}

func (p Proxy) restrict(ctx context.Context, q command.Quota) context.Context {
	return callctx.AppendHeader(ctx, proxyHeader, fmt.Sprintf(proxyFormat, p.Unchecked, q.Locks, q.Waiters, q.Bytes))
}

// relay is restrict for a call that its caller withdraws. A withdrawal by this instance could end
// a grant that the caller has meanwhile got elsewhere.
func (p Proxy) relay(ctx context.Context, by Caller) context.Context {
	opts := callctx.OptionsOf(ctx)
	if opts.Request == nil { // otherwise this process owns the request
		opts.Source, opts.Asker = withdrawal.Relayed, by.Asker
	}
	return p.restrict(opts.In(ctx), by.Quota)
}

// view is restrict for a read. It reports whether the member will apply the caller's view.
func (p Proxy) view(ctx context.Context, by Caller) (_ context.Context, applied bool) {
	if ctx = p.restrict(ctx, by.Quota); by.View.Identity == "" || !p.IsInstance {
		return ctx, false
	}
	text, err := json.Marshal(Viewer{Version: viewVersion, Identity: by.View.Identity, Look: by.View.Patterns})
	if err != nil || len(text) > maxViewBytes {
		return ctx, false
	}
	return callctx.AppendHeader(ctx, viewHeader, string(text)), true
}

// DefaultTTL returns TTL.
func (p Proxy) DefaultTTL() time.Duration { return p.TTL }

// LeaderTTL returns LeadTTL.
func (p Proxy) LeaderTTL() time.Duration { return p.LeadTTL }

// DefaultWait returns Wait.
func (p Proxy) DefaultWait() time.Duration { return p.Wait }

// BeginBurst does nothing, because the client gathers its calls itself.
func (Proxy) BeginBurst() (end func()) { return func() {} }

// IsOverloaded is false: the gate of the instance's client already protects the members.
func (Proxy) IsOverloaded() bool { return false }

// SetRetryPolicy does nothing, because the host program shares the client.
func (Proxy) SetRetryPolicy(client.RetryPolicy) {}

func (p Proxy) Acquire(ctx context.Context, by Caller, req *client.AcquireRequest) (*client.AcquireResult, error) {
	return p.Client.Acquire(p.relay(ctx, by), req)
}

func (p Proxy) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	return p.Client.Renew(p.restrict(ctx, command.Quota{}), req)
}

func (p Proxy) Release(ctx context.Context, by Caller, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	if req.Force { // the member's log knows only this instance
		req = new(*req)
		req.Reason = fmt.Sprintf("for %s from %s: %s", by.Name, by.Address, req.Reason)
	}
	if p.IsInstance && earlyrelease.OnOrdered(ctx) != nil { // only the stream tells that, and it takes no headers; a release needs no quota
		return p.Client.Release(ctx, req)
	}
	return p.Client.Release(p.restrict(ctx, by.Quota), req)
}

func (p Proxy) EnqueueWaiter(ctx context.Context, by Caller, req *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	if by.Quota != (command.Quota{}) && !p.IsInstance {
		return nil, needsMember("EnqueueWaiter")
	}
	return p.Client.EnqueueWaiter(p.restrict(ctx, by.Quota), req)
}

func (p Proxy) CancelWait(ctx context.Context, by Caller, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	return p.Client.CancelWait(p.relay(ctx, by), req)
}

func (p Proxy) GetBackoffAdvice(ctx context.Context, req *client.BackoffAdviceRequest) (*client.BackoffAdvice, error) {
	return p.Client.GetBackoffAdvice(p.restrict(ctx, command.Quota{}), req)
}

func (p Proxy) GetStatus(ctx context.Context, req *client.GetStatusRequest) (*client.ClusterStatus, error) {
	return p.Client.GetStatus(p.restrict(ctx, command.Quota{}), req)
}

func (p Proxy) GetHistory(ctx context.Context) (*pb.History, error) {
	return diagnostics.Of(p.Client).GetHistory(p.restrict(ctx, command.Quota{}))
}

func (p Proxy) Report(ctx context.Context, req *pb.ReportRequest) error {
	if err := diagnostics.Of(p.Client).Report(p.restrict(ctx, command.Quota{}), req); err != nil {
		return fmt.Errorf("%w: %w", client.ErrUnavailable, err)
	}
	return nil
}

func (p Proxy) GetLockInfo(ctx context.Context, by Caller, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	ctx, _ = p.view(ctx, by)
	info, err := p.Client.GetLockInfo(ctx, req)
	if shown := by.View.Client; err == nil && shown != nil {
		info.WaitersInfo = slices.DeleteFunc(info.WaitersInfo, func(w *client.WaiterInfo) bool { return !shown(w.ClientID) })
		info.Holders = slices.DeleteFunc(info.Holders, func(h *client.HolderInfo) bool { return !shown(h.ClientID) })
	}
	return info, err
}

func (p Proxy) GetLocks(ctx context.Context, by Caller, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	ctx, applied := p.view(ctx, by)
	byOwner := by.View.Owner != nil && req.Filter != nil && req.Filter.OwnerIDPattern != ""
	switch {
	case applied, by.View.Lock == nil && !byOwner:
		return p.Client.GetLocks(ctx, req)
	case byOwner || req.Limit <= 0 || req.Limit > maxPage || req.Offset != 0 || req.After != 0 || req.IncludeWaiters:
		return nil, needsMember("GetLocks")
	}
	return p.filterLocks(ctx, by, req)
}

// maxPage is how many locks a member lists at once.
const maxPage = 1000

// filterLocks reads on until it has a page of locks that the caller may see. It counts only the
// matches that it has read.
func (p Proxy) filterLocks(ctx context.Context, by Caller, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	ask, visible := *req, new(client.GetLocksResult)
	ask.Wait = 0                             // a hidden lock would end it
	for ask.Limit++; ; ask.Limit = maxPage { // one more tells whether the caller has a next page
		page, err := p.Client.GetLocks(ctx, &ask)
		if err != nil {
			return nil, err
		}
		visible.Revision = cmp.Or(visible.Revision, page.Revision)
		for _, info := range page.Locks {
			if ask.StartAfter = info.LockID; !by.View.Shows(info.LockID) {
				continue
			}
			visible.TotalMatching++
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
