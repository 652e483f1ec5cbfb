package client

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// The calls of the remote client that change nothing. Every member answers them.

func (c *clusterClient) GetLockInfo(ctx context.Context, req *GetLockInfoRequest) (*LockInfo, error) {
	const op = "GetLockInfo"
	clientenv.Reached(ctx, c)
	req, missing := input.Present(req)
	request := &pb.GetLockInfoRequest{LockId: req.LockID, IncludeWaiters: req.IncludeWaiters, Version: req.Version}
	read := c.ReadLock(ctx, request, func(r *grpcclient.LockRead) {
		r.Timing, r.Failure = c.call(ctx, op, cmp.Or(missing, input.ID("lock_id", req.LockID)), request, r.Answer)
	})
	if read.Failure != nil {
		return nil, publicErrors.Of(op, read.Failure)
	}
	return infoOf(read.Answer.GetLockInfo(), read.Sent), nil
}

// GetLocks makes one exchange for each page. RequestTimeout bounds each of them,
// ctx the whole.
func (c *clusterClient) GetLocks(ctx context.Context, req *GetLocksRequest) (*GetLocksResult, error) {
	const op = "GetLocks"
	clientenv.Reached(ctx, c)
	if req == nil {
		return &GetLocksResult{}, publicErrors.Of(op, c.count(op, failure.NilRequest))
	}
	begun := c.Clock().Now()
	result, f := c.listing(ctx, req, req.StartAfter != "" || req.After != 0)
	if len(req.Filter.wanted()) == 0 || !callctx.IsCancelled(ctx) { // a listener replaces its call, which is no failure
		c.metrics.ended(op, f == nil, c.Clock().Now().Sub(begun))
	}
	if f != nil {
		return &GetLocksResult{}, publicErrors.Of(op, f)
	}
	return result, nil
}

// mixedScope is the Scope of pages that were read with different permissions. No member sends
// it. So the next answer differs, even if the permissions of the first page are back by then.
const mixedScope = -1

// listing gathers one page, or all of them if the request has no limit. continues says
// that its first page goes on from earlier calls.
func (c *clusterClient) listing(ctx context.Context, req *GetLocksRequest, continues bool) (*GetLocksResult, *failure.Failure) {
	result, f := c.page(ctx, req, continues)
	if f != nil || req.Limit != 0 {
		return result, f
	}
	next := *req
	next.Offset, next.After, next.Wait, next.Uncounted = 0, result.Since, 0, true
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
func (c *clusterClient) page(ctx context.Context, req *GetLocksRequest, continues bool) (*GetLocksResult, *failure.Failure) {
	answer := new(pb.GetLocksResponse)
	if fault := checkListing(req); fault != nil && !c.IsClosed() {
		return nil, failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, fault)
	}
	ask := &pb.GetLocksRequest{
		Filter: askFilter(req.Filter), Limit: req.Limit, Offset: req.Offset,
		IncludeWaiters: req.IncludeWaiters, StartAfter: req.StartAfter, After: req.After, Uncounted: req.Uncounted,
	}
	if (req.After != 0 || len(req.Filter.wanted()) > 0) && req.Wait > 0 {
		ask.Wait = durationpb.New(req.Wait)
	}
	timing, f := c.Invoke(ctx, grpcclient.Options{Continues: continues}, ask, answer)
	if f != nil {
		return nil, f
	}
	page := &GetLocksResult{
		TotalMatching: answer.GetTotalMatchingFilter(), HasMore: answer.GetHasMore(),
		Revision: answer.GetRevision(), Since: answer.GetSince(), Scope: answer.GetScope(), ByTokens: answer.GetByTokens(),
	}
	// Ends count from the end of the member's wait. Its clock may gain a thousandth on ours.
	waited := max(0, grpcclient.DurationOf(answer.GetWaited()))
	from := timing.Sent.Add(min(waited-waited/1000, timing.Took))
	for _, l := range answer.GetLocks() {
		page.Locks = append(page.Locks, infoOf(l, from))
	}
	return page, nil
}

// pagesRepeat is the failure of a listing that would never end: whoever serves it
// does not know StartAfter.
func pagesRepeat() *failure.Failure {
	return failure.Explained(pb.ErrorCode_INTERNAL_ERROR, failure.OutcomeNotProposed, "the listing repeats a page: the server or a wrapper ignores StartAfter")
}

// GetStatus asks the first of the configured members that it can reach: a tool
// that was given one member hears of that one.
func (c *clusterClient) GetStatus(ctx context.Context, req *GetStatusRequest) (*ClusterStatus, error) {
	const op = "GetStatus"
	req, missing := input.Present(req)
	answer := new(pb.GetStatusResponse)
	_, f := c.call(ctx, op, missing, &pb.GetStatusRequest{IncludeReplicationDetails: req.IncludeReplicationDetails, IncludeMembers: req.IncludeMembers}, answer)
	if f != nil {
		return nil, publicErrors.Of(op, f)
	}
	return statusOf(answer), nil
}

// Health asks the first of the configured members that it can reach. When nobody answers, the
// status says NOT_SERVING as well, and the error why.
func (c *clusterClient) Health(ctx context.Context, req *HealthRequest) (*HealthStatus, error) {
	const op = "Health"
	if req == nil {
		return nil, publicErrors.Of(op, c.count(op, failure.NilRequest))
	}
	answer := new(pb.HealthResponse)
	_, f := c.call(ctx, op, checkText("service_name", req.ServiceName), &pb.HealthRequest{ServiceName: req.ServiceName}, answer)
	if f != nil {
		err := publicErrors.Of(op, f)
		return &HealthStatus{Status: HealthStatusNotServing, Message: err.Error()}, err
	}
	health := cmp.Or(healthOf(answer.GetHealthInfo()), new(HealthStatus))
	health.Status, health.Message = cmp.Or(servingOf(answer.GetStatus()), health.Status), cmp.Or(answer.GetMessage(), health.Message)
	if health.Status != HealthStatusServing {
		return health, publicErrors.Of(op, failure.Explained(pb.ErrorCode_UNAVAILABLE, failure.OutcomeNotProposed, "%s", health.Message))
	}
	return health, nil
}

func (c *clusterClient) GetBackoffAdvice(ctx context.Context, req *BackoffAdviceRequest) (*BackoffAdvice, error) {
	const op = "GetBackoffAdvice"
	req, missing := input.Present(req)
	answer := new(pb.BackoffAdviceResponse)
	_, f := c.call(ctx, op, cmp.Or(missing, input.ID("lock_id", req.LockID)), &pb.BackoffAdviceRequest{LockId: req.LockID}, answer)
	if f != nil {
		return nil, publicErrors.Of(op, f)
	}
	return adviceOf(answer.GetAdvice()), nil
}
