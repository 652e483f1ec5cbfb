package client

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// The calls of the remote client that change nothing. Every member answers them.

// askLockInfo is the exchange of a GetLockInfo.
func askLockInfo(req *GetLockInfoRequest, answer *pb.GetLockInfoResponse) *exchange {
	return &exchange{
		op: "GetLockInfo", method: pb.RaftLock_GetLockInfo_FullMethodName, lane: laneCalls, reads: true,
		fault:  faulty(input.ID("lock_id", req.LockID)),
		ask:    always(&pb.GetLockInfoRequest{LockId: req.LockID, IncludeWaiters: req.IncludeWaiters, Version: req.Version}),
		answer: answer, accepted: func() bool { return answer.GetLockInfo() != nil },
	}
}

func (c *remote) GetLockInfo(ctx context.Context, req *GetLockInfoRequest) (*LockInfo, error) {
	const op = "GetLockInfo"
	if req == nil {
		return nil, c.count(op, nilRequest()).err(op)
	}
	answer := new(pb.GetLockInfoResponse)
	x := askLockInfo(req, answer)
	if f := c.run(ctx, x); f != nil {
		return nil, f.err(op)
	}
	return infoOf(answer.GetLockInfo(), x.sent), nil
}

// GetLocks makes one exchange for each page. RequestTimeout bounds each of them,
// ctx the whole.
func (c *remote) GetLocks(ctx context.Context, req *GetLocksRequest) (*GetLocksResult, error) {
	const op = "GetLocks"
	if req == nil {
		return &GetLocksResult{}, c.count(op, nilRequest()).err(op)
	}
	begun := c.clock.Now()
	result, f := c.listing(ctx, req, req.StartAfter != "" || req.After != 0)
	c.metrics.ended(op, f == nil, c.clock.Now().Sub(begun))
	if f != nil {
		return &GetLocksResult{}, f.err(op)
	}
	return result, nil
}

// mixedScope is the Scope of pages that were read with different permissions. No member sends
// it. So the next answer differs, even if the permissions of the first page are back by then.
const mixedScope = -1

// listing gathers one page, or all of them if the request has no limit. continues says
// that its first page goes on from earlier calls.
func (c *remote) listing(ctx context.Context, req *GetLocksRequest, continues bool) (*GetLocksResult, *failure) {
	result, f := c.page(ctx, req, continues)
	if f != nil || req.Limit != 0 {
		return result, f
	}
	next := *req
	next.Offset, next.After, next.Wait = 0, result.Since, 0
	for page := result; page.HasMore && len(page.Locks) > 0; {
		last := page.Locks[len(page.Locks)-1].LockID
		if last <= next.StartAfter {
			return nil, pagesRepeat()
		}
		next.StartAfter = last
		if page, f = c.page(ctx, &next, true); f != nil {
			return nil, f
		}
		if next.After != 0 && page.Since == 0 { // the member has forgotten the changes meanwhile
			all := *req
			all.After = 0
			return c.listing(ctx, &all, true)
		}
		if page.Scope != result.Scope {
			result.Scope = mixedScope
		}
		result.Locks, result.HasMore = append(result.Locks, page.Locks...), page.HasMore
	}
	return result, nil
}

// page makes one exchange. A later page, or a call for changes, waits out a rate limit.
// After a failure, a new listing would begin at the first page, and meet the limit again.
func (c *remote) page(ctx context.Context, req *GetLocksRequest, continues bool) (*GetLocksResult, *failure) {
	answer := new(pb.GetLocksResponse)
	waits := req.After != 0 && req.Wait > 0
	x := &exchange{
		op: "GetLocks", method: pb.RaftLock_GetLocks_FullMethodName, lane: laneCalls, reads: true,
		fault: faulty(checkListing(req)), wait: waits, timeout: req.Wait, continues: continues,
		ask: func(_ int32, left time.Duration) proto.Message {
			ask := &pb.GetLocksRequest{
				Filter: askFilter(req.Filter), Limit: req.Limit, Offset: req.Offset,
				IncludeWaiters: req.IncludeWaiters, StartAfter: req.StartAfter, After: req.After,
			}
			if waits {
				ask.Wait = durationpb.New(left)
			}
			return ask
		},
		answer: answer, accepted: func() bool { return true },
	}
	if f := c.attend(ctx, x); f != nil {
		return nil, f
	}
	page := &GetLocksResult{
		TotalMatching: answer.GetTotalMatchingFilter(), HasMore: answer.GetHasMore(),
		Revision: answer.GetRevision(), Since: answer.GetSince(), Scope: answer.GetScope(),
	}
	// Ends count from the end of the member's wait. Its clock may gain a thousandth on ours.
	waited := max(0, durationOf(answer.GetWaited()))
	from := x.sent.Add(min(waited-waited/1000, x.took))
	for _, l := range answer.GetLocks() {
		page.Locks = append(page.Locks, infoOf(l, from))
	}
	return page, nil
}

// pagesRepeat is the failure of a listing that would never end: whoever serves it
// does not know StartAfter.
func pagesRepeat() *failure {
	return failed(pb.ErrorCode_INTERNAL_ERROR, outcomeNotProposed, "the pages of the list do not follow on each other")
}

// GetStatus asks the first of the configured members that it can reach: a tool
// that was given one member hears of that one.
func (c *remote) GetStatus(ctx context.Context, req *GetStatusRequest) (*ClusterStatus, error) {
	const op = "GetStatus"
	if req == nil {
		return nil, c.count(op, nilRequest()).err(op)
	}
	answer := new(pb.GetStatusResponse)
	f := c.run(ctx, &exchange{
		op: op, method: pb.RaftLock_GetStatus_FullMethodName, lane: laneCalls, reads: true, itself: true,
		ask:    always(&pb.GetStatusRequest{IncludeReplicationDetails: req.IncludeReplicationDetails, IncludeMembers: req.IncludeMembers}),
		answer: answer, accepted: func() bool { return answer.GetRaftStatus() != nil },
	})
	if f != nil {
		return nil, f.err(op)
	}
	return statusOf(answer), nil
}

// Health asks the first of the configured members that it can reach. When nobody answers, the
// status says NOT_SERVING as well, and the error why.
func (c *remote) Health(ctx context.Context, req *HealthRequest) (*HealthStatus, error) {
	const op = "Health"
	if req == nil {
		return nil, c.count(op, nilRequest()).err(op)
	}
	answer := new(pb.HealthResponse)
	f := c.run(ctx, &exchange{
		op: op, method: pb.RaftLock_Health_FullMethodName, lane: laneCalls, reads: true, itself: true,
		fault:  faulty(checkText("service_name", req.ServiceName)),
		ask:    always(&pb.HealthRequest{ServiceName: req.ServiceName}),
		answer: answer, accepted: func() bool { return answer.GetHealthInfo() != nil || answer.GetStatus() != 0 },
	})
	if f != nil {
		err := f.err(op)
		return &HealthStatus{Status: HealthStatusNotServing, Message: err.Error()}, err
	}
	health := healthOf(answer.GetHealthInfo())
	if health == nil {
		health = new(HealthStatus)
	}
	if verdict := servingOf(answer.GetStatus()); verdict != HealthStatusUnknown {
		health.Status = verdict
	}
	if answer.GetMessage() != "" {
		health.Message = answer.GetMessage()
	}
	if health.Status != HealthStatusServing {
		return health, failed(pb.ErrorCode_UNAVAILABLE, outcomeNotProposed, "%s", health.Message).err(op)
	}
	return health, nil
}

func (c *remote) GetBackoffAdvice(ctx context.Context, req *BackoffAdviceRequest) (*BackoffAdvice, error) {
	const op = "GetBackoffAdvice"
	if req == nil {
		return nil, c.count(op, nilRequest()).err(op)
	}
	answer := new(pb.BackoffAdviceResponse)
	f := c.run(ctx, &exchange{
		op: op, method: pb.RaftLock_GetBackoffAdvice_FullMethodName, lane: laneCalls, reads: true,
		fault:  faulty(input.ID("lock_id", req.LockID)),
		ask:    always(&pb.BackoffAdviceRequest{LockId: req.LockID}),
		answer: answer, accepted: func() bool { return answer.GetAdvice() != nil },
	})
	if f != nil {
		return nil, f.err(op)
	}
	return adviceOf(answer.GetAdvice()), nil
}
