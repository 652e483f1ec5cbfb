package localclient

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// localClient is a client.Client that calls a member of this process: a
// function call on the leader, one hop elsewhere. What a member answers only
// for itself (a leader was lost, an outcome is unknown) it repeats, with the
// same identity, as the retry policy says.
type localClient struct {
	member *Member
	closed atomic.Bool
	policy atomic.Pointer[client.RetryPolicy]

	open    context.Context // ends with Close
	endOpen context.CancelFunc
}

var _ client.Client = (*localClient)(nil)

func newLocalClient(m *Member) *localClient {
	c := &localClient{member: m}
	c.open, c.endOpen = context.WithCancel(context.Background())
	c.SetRetryPolicy(client.DefaultRetryPolicy())
	return c
}

// Close closes this client only.
func (c *localClient) Close() error {
	c.closed.Store(true)
	c.endOpen()
	return nil
}

// notifyOfClose lets Lead and Watch end their pause when this client or its member is closed.
func (c *localClient) notifyOfClose(ctx context.Context) {
	callctx.NotifyOfClose(ctx, c.open, c.member.life.Ctx)
}

// Clock is the member's: what is held through this client counts by it.
func (c *localClient) Clock() clock.Clock { return c.member.life.Clock }

// Logger is the member's, for client.Lead.
func (c *localClient) Logger() *slog.Logger { return c.member.life.Logger }

// DefaultWait is the member's, for a server that ends waits before their callers' deadlines.
func (c *localClient) DefaultWait() time.Duration { return c.member.cfg.Limits.DefaultWait }

// DefaultTTL is the member's, for a server that tells it to its callers.
func (c *localClient) DefaultTTL() time.Duration { return c.member.cfg.Limits.DefaultTTL }

// BeginBurst and EndBurst are those of the loop, for a server that gets many calls at once.
func (c *localClient) BeginBurst() { c.member.loop.BeginBurst() }
func (c *localClient) EndBurst()   { c.member.loop.EndBurst() }

// SetRetryPolicy governs the repeats of calls made from now on.
func (c *localClient) SetRetryPolicy(policy client.RetryPolicy) {
	policy.RetryableErrors = slices.Clone(policy.RetryableErrors)
	c.policy.Store(&policy)
}

// GetMetrics returns nil: calls in process are not measured.
func (c *localClient) GetMetrics() client.Metrics { return nil }

// IsConnected reports whether this member runs and knows a leader.
func (c *localClient) IsConnected() bool {
	return !c.closed.Load() && c.member.loop.Leader().Lead != 0
}

// GetLeaderAddress returns the client address of the leader, "" if unknown.
func (c *localClient) GetLeaderAddress() string {
	_, address := c.member.cfg.Leader()
	return address
}

func (c *localClient) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	if req != nil && req.TTL == 0 {
		callctx.TellDefaultTTL(ctx, c.DefaultTTL())
	}
	if !callctx.EndsOnClose(ctx) {
		return c.acquire(ctx, req)
	}
	c.notifyOfClose(ctx)
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.open, cancel)()
	result, err := c.acquire(call, req)
	if errors.Is(err, context.Canceled) && ctx.Err() == nil {
		err = ErrorOf("Acquire", closedMeanwhile, client.ErrClientClosed)
		result.Error = detailOf(err)
	}
	return result, err
}

func (c *localClient) acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	const op = "Acquire"
	if req == nil {
		detail, err := c.refuse(op, nilRequest)
		return &client.AcquireResult{Error: detail}, err
	}
	cmd := command.Command{
		Kind: command.Acquire, Lock: req.LockID, Client: req.ClientID, Request: req.RequestID,
		Wait: req.Wait, Attempt: min(max(req.Attempt, 1), maxAttempt), Priority: req.Priority,
		TTL: command.Span(req.TTL), Timeout: command.Span(req.WaitTimeout), Metadata: command.MetadataOf(req.Metadata),
		Quota: command.Quota(callctx.QuotaOf(ctx)),
		Share: command.Share{Weight: req.Weight, Limit: req.Limit}.Normal(),
	}
	defer c.member.acquires.end(c.member.acquires.begin(ctx)) // last, when its withdrawal has begun
	ended := withdrawal.Failed
	key, tracker := withdrawal.Key{Lock: cmd.Lock, Client: cmd.Client, Request: cmd.Request}, &c.member.withdrawals
	if cmd.Request != "" {
		if !tracker.Begin(key) {
			return refusedAcquire(op, &replica.Reply{Result: command.Result{Code: pb.ErrorCode_NOT_WAITING}})
		}
		defer func() { tracker.Finish(ctx, key, tracker.Spare(ctx, key, req.Attempt, ended), c.member.withdraw) }()
		cmd.Asker = tracker.Asker(ctx, key)
	}
	a, outcome, err := c.run(ctx, op, &cmd)
	if err != nil {
		unsure := outcome == failure.OutcomeUnknown || req.Attempt > 1 // this call, or one that it repeats
		if unsure && ctx.Err() != nil && !lostConnection(ctx) {
			ended = withdrawal.Cancelled
		} else if unsure {
			ended = withdrawal.Unsure
		}
		if unsure && leftWithoutWithdrawal(ctx, &cmd) {
			c.member.noteLeft()
		}
		return &client.AcquireResult{Error: detailOf(err)}, err
	}
	defer c.member.loop.Recycle(a)
	rep := &a.Reply
	if rep.Result.Code != pb.ErrorCode_OK {
		return refusedAcquire(op, rep)
	}
	told := rep.Remaining // nearest to the TTL: this process may be stopped before the next answer
	c.confirmGrant(ctx, &cmd, rep)
	if ctx.Err() != nil && (cmd.Request != "" || lostConnection(ctx)) { // nobody will hear of the grant
		if !lostConnection(ctx) {
			ended = withdrawal.Cancelled
		}
		c.member.reportUnheard(rep.Result)
		err := ErrorOf(op, failure.EndedBy(ctx.Err(), failure.OutcomeUnknown), ctx.Err())
		return &client.AcquireResult{Error: detailOf(err)}, err
	}
	ended = withdrawal.Granted
	if !callctx.IsRemote(ctx) { // a remote client remembers its grants itself
		tracker.Told(ctx, key, rep.Result.Lock.Version)
	}
	return &client.AcquireResult{Acquired: true, Lock: lockOf(rep), Remaining: time.Duration(max(told, rep.Remaining))}, nil
}

// leftWithoutWithdrawal reports whether the caller of an Acquire has gone, and this member does not withdraw it.
func leftWithoutWithdrawal(ctx context.Context, cmd *command.Command) bool {
	return ctx.Err() != nil && cmd.Request == "" || lostConnection(ctx)
}

func (c *localClient) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	const op = "Release"
	if req == nil {
		detail, err := c.refuse(op, nilRequest)
		return &client.ReleaseResult{Error: detail}, err
	}
	c.member.withdrawals.Releasing(req.LockID, req.ClientID, req.Version)
	cmd := command.Command{Kind: command.Release, Lock: req.LockID, Client: req.ClientID, Version: req.Version}
	a, _, err := c.runWith(ctx, op, &cmd, runOptions{forced: req.Force})
	if err != nil {
		return &client.ReleaseResult{Error: detailOf(err)}, err
	}
	defer c.member.loop.Recycle(a)
	rep := &a.Reply
	if rep.Result.Code == pb.ErrorCode_OK || rep.Unsure && rep.Result.ShowsNoGrant(&cmd) {
		if req.Force {
			c.member.cfg.Recorder.Forced(&cmd, callctx.OriginOf(ctx), req.Reason)
		}
		return &client.ReleaseResult{Released: true, WaiterPromoted: rep.Result.Promoted}, nil
	}
	detail, err := refusalOf(op, rep)
	return &client.ReleaseResult{Error: detail}, err
}

func (c *localClient) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	const op = "Renew"
	if req == nil {
		detail, err := c.refuse(op, nilRequest)
		return &client.RenewResult{Error: detail}, err
	}
	cmd := command.Command{Kind: command.Renew, Lock: req.LockID, Client: req.ClientID, Version: req.Version, TTL: command.Span(req.NewTTL)}
	before := c.member.loop.Slept()
	a, _, err := c.run(ctx, op, &cmd)
	if err != nil {
		return &client.RenewResult{Error: detailOf(err)}, err
	}
	defer c.member.loop.Recycle(a)
	rep := &a.Reply
	if rep.Result.Code != pb.ErrorCode_OK {
		detail, err := refusalOf(op, rep)
		return &client.RenewResult{Error: detail}, err
	}
	if fsm.IsRecovered(&rep.Result.Lock) {
		callctx.TellRecovered(ctx)
	}
	if !c.confirm(ctx, rep) {
		// The renewal counts from its stamp, so rep.At must be before that. After a suspend it may not be.
		c.member.countSuspends(rep, a.FirstArrival(), before)
		rep.Remaining = cmd.TTL
	}
	return &client.RenewResult{Renewed: true, Lock: lockOf(rep)}, nil
}

func (c *localClient) EnqueueWaiter(ctx context.Context, req *client.EnqueueWaiterRequest) (*client.EnqueueResult, error) {
	const op = "EnqueueWaiter"
	if req == nil {
		detail, err := c.refuse(op, nilRequest)
		return &client.EnqueueResult{Error: detail}, err
	}
	cmd := command.Command{
		Kind: command.Enqueue, Lock: req.LockID, Client: req.ClientID, Version: req.Version,
		Priority: req.Priority, Timeout: command.Span(req.Timeout), Quota: command.Quota(callctx.QuotaOf(ctx)),
	}
	a, _, err := c.run(ctx, op, &cmd)
	if err != nil {
		return &client.EnqueueResult{Error: detailOf(err)}, err
	}
	defer c.member.loop.Recycle(a)
	rep := &a.Reply
	if rep.Result.Code != pb.ErrorCode_OK && !(rep.Unsure && rep.Result.ShowsGrantTo(&cmd)) {
		return refusedEnqueue(op, rep)
	}
	result := &client.EnqueueResult{Enqueued: true}
	if rep.Result.Queued {
		result.Position = rep.Result.Position
		result.EstimatedWaitDuration = estimatedWait(rep)
	}
	return result, nil
}

func (c *localClient) CancelWait(ctx context.Context, req *client.CancelWaitRequest) (*client.CancelWaitResult, error) {
	const op = "CancelWait"
	if req == nil {
		detail, err := c.refuse(op, nilRequest)
		return &client.CancelWaitResult{Error: detail}, err
	}
	cmd := command.Command{Kind: command.Cancel, Lock: req.LockID, Client: req.ClientID, Version: req.Version}
	if req.RequestID != "" {
		cmd.Kind, cmd.Request, cmd.Version, cmd.Asker = command.Withdraw, req.RequestID, 0, callctx.AskerOf(ctx)
	}
	a, _, err := c.run(ctx, op, &cmd)
	if err != nil {
		return &client.CancelWaitResult{Error: detailOf(err)}, err
	}
	defer c.member.loop.Recycle(a)
	rep := &a.Reply
	if rep.Result.Code != pb.ErrorCode_OK && !(rep.Unsure && rep.Result.ShowsCancelled(&cmd)) {
		return refusedCancel(op, rep, &cmd)
	}
	return &client.CancelWaitResult{Cancelled: true}, nil
}

func (c *localClient) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	const op = "GetLockInfo"
	if req == nil {
		return nil, ErrorOf(op, nilRequest, nil)
	}
	if f := failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, input.ID("lock_id", req.LockID)); f != nil {
		return nil, ErrorOf(op, f, nil)
	}
	rep, err := c.read(ctx, op, replica.ReadLock, req)
	if err != nil {
		return nil, err
	}
	if req.IncludeWaiters {
		defer c.member.endListing(ctx)
	}
	if !rep.Found {
		return nil, ErrorOf(op, &failure.Failure{Code: pb.ErrorCode_LOCK_NOT_FOUND, Message: "lock is not known"}, nil)
	}
	if fsm.IsRecovered(&rep.Result.Lock) {
		callctx.TellRecovered(ctx)
	}
	lock := fsm.Listed{Lock: rep.Result.Lock}
	if req.IncludeWaiters {
		lock = rep.Table.DescribePart(rep.Result.Lock, callctx.ViewOf(ctx).Client)
	}
	return infoOf(&lock, &rep), nil
}

func (c *localClient) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	const op = "GetLocks"
	c.notifyOfClose(ctx)
	if req == nil {
		return &client.GetLocksResult{}, ErrorOf(op, nilRequest, nil)
	}
	if f := checkListing(req); f != nil {
		return &client.GetLocksResult{}, ErrorOf(op, f, nil)
	}
	if req.After != 0 {
		return c.awaitChanges(ctx, op, req)
	}
	return c.list(ctx, op, func(rep *replica.Reply) (*client.GetLocksResult, error) { return listingOf(ctx, op, req, rep, nil) })
}

// list reads the table, and lets scan make a listing of it.
func (c *localClient) list(ctx context.Context, op string, scan func(*replica.Reply) (*client.GetLocksResult, error)) (*client.GetLocksResult, error) {
	rep, err := c.read(ctx, op, replica.ReadTable, &client.GetLockInfoRequest{})
	if err != nil {
		return &client.GetLocksResult{}, err
	}
	defer c.member.endListing(ctx)
	return scan(&rep)
}
