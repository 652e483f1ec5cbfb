package lockservice

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// The RPCs. Each turns its message into the client's request, and the result, or
// the refusal, into the answer.

// carried is Service.carry for a method that does not wait. Its result is never nil.
func (s *Service) carried[Q, R any](ctx context.Context, method func(context.Context, Q) (*R, error), req Q) (result *R, err error) {
	err = s.carry(ctx, false, func(ctx context.Context) (err error) {
		result, err = method(ctx, req)
		return err
	})
	return cmp.Or(result, new(R)), err
}

// Acquire takes a lock, or waits for it.
func (s *Service) Acquire(ctx context.Context, req *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	ttl, err := spanOf("ttl", req.GetTtl())
	if err != nil {
		return nil, err
	}
	if len(metadata.ValueFromIncomingContext(ctx, fitTTLHeader)) > 0 {
		ttl = callctx.FitDefaultTTL(ttl, s.DefaultTTL())
	}
	ask := &client.AcquireRequest{
		LockID: req.GetLockId(), ClientID: req.GetClientId(), TTL: ttl, Wait: req.GetWait(),
		Priority: req.GetPriority(), Metadata: req.GetMetadata(),
		RequestID: req.GetRequestId(), Attempt: req.GetAttempt(), Weight: req.GetWeight(), Limit: req.GetLimit(),
	}
	if ask.Wait { // otherwise it means nothing, whatever it is
		if ask.WaitTimeout, err = s.waitOf(req); err != nil {
			return nil, err
		}
		ask.WaitTimeout = s.waitWithin(ctx, ask.WaitTimeout)
	}
	answer, begun := new(pb.AcquireResponse), s.clock.Now()
	err = s.carry(ctx, ask.Wait, func(ctx context.Context) error {
		result, err := s.locks.Acquire(ctx, req.GetAsker(), ask)
		if result == nil {
			return err
		}
		if answer.Acquired = result.Acquired; result.Acquired && ask.Wait {
			answer.Waited = durationpb.New(s.clock.Now().Sub(begun)) // before what remains is read
		}
		answer.Lock = s.lock(result.Lock)
		answer.BackoffAdvice = backend.Advice(result.BackoffAdvice)
		answer.QueuePosition = result.QueuePosition
		answer.EstimatedWaitDuration = durationpb.New(result.EstimatedWaitDuration)
		return err
	})
	s.served(ctx, err)
	answer.Error, err = settle(err)
	return answer, err
}

// inTime is how long before the deadline of a call its wait ends at least, or a tenth
// of what is left: the answer has to arrive.
const inTime = 250 * time.Millisecond

// waitOf is the wait that a call asks for.
func (s *Service) waitOf(req *pb.AcquireRequest) (time.Duration, error) {
	if req.GetWaited() == nil {
		return spanOf("wait_timeout", req.GetWaitTimeout())
	}
	waited, err := spanOf("waited", req.GetWaited())
	return max(s.cfg.Backend.DefaultWait()-max(waited, 0), time.Millisecond), err // 0 would mean the default
}

// waitWithin is the time for which a call may wait. Clients of the original SDK have
// their deadline pass together with the wait, and then begin again: they must be told
// before that the time is over.
func (s *Service) waitWithin(ctx context.Context, wait time.Duration) time.Duration {
	left, ok := s.clock.Left(ctx)
	if !ok || isOurs(ctx) {
		return wait
	}
	left -= min(left/10, inTime)
	if left <= 0 || left >= cmp.Or(wait, s.cfg.Backend.DefaultWait()) {
		return wait
	}
	return left
}

// Release gives a lock back.
func (s *Service) Release(ctx context.Context, req *pb.ReleaseRequest) (*pb.ReleaseResponse, error) {
	begun := s.clock.Now()
	result, err := s.carried(ctx, s.locks.Release, &client.ReleaseRequest{
		LockID: req.GetLockId(), ClientID: req.GetClientId(), Version: req.GetVersion(), Force: req.GetForce(), Reason: req.GetReason(),
	})
	refused, err := s.settleGrant(ctx, req, begun, err)
	return &pb.ReleaseResponse{Released: result.Released, WaiterPromoted: result.WaiterPromoted, Error: refused}, err
}

// Renew prolongs a grant.
func (s *Service) Renew(ctx context.Context, req *pb.RenewRequest) (*pb.RenewResponse, error) {
	ttl, err := spanOf("new_ttl", req.GetNewTtl())
	if err != nil {
		return nil, err
	}
	begun := s.clock.Now()
	ctx, report := callctx.WithReport(ctx)
	defer tellRecovered(ctx, report)
	result, err := s.carried(ctx, s.locks.Renew, &client.RenewRequest{
		LockID: req.GetLockId(), ClientID: req.GetClientId(), Version: req.GetVersion(), NewTTL: ttl,
	})
	refused, err := s.settleGrant(ctx, req, begun, err)
	return &pb.RenewResponse{Renewed: result.Renewed, Lock: s.lock(result.Lock), Error: refused}, err
}

// GetLockInfo describes a lock.
func (s *Service) GetLockInfo(ctx context.Context, req *pb.GetLockInfoRequest) (*pb.GetLockInfoResponse, error) {
	if req.GetIncludeWaiters() {
		end, err := s.beginListing(ctx)
		if err != nil {
			return nil, err
		}
		defer end()
	}
	answer := new(pb.GetLockInfoResponse)
	ctx, report := callctx.WithReport(ctx)
	defer tellRecovered(ctx, report)
	err := s.carry(ctx, false, func(ctx context.Context) error {
		info, err := s.locks.GetLockInfo(ctx, &client.GetLockInfoRequest{
			LockID: req.GetLockId(), IncludeWaiters: req.GetIncludeWaiters(), Version: req.GetVersion(),
		})
		answer.LockInfo = s.lockInfo(info)
		return err
	})
	if req.GetIncludeWaiters() {
		if full := s.unread.admit(ctx, answer); full != nil {
			return nil, full
		}
	}
	answer.Error, err = settle(err)
	return answer, err
}

// largestPage is what a listing without a limit gets: a page, not the whole
// table, which would not fit into a message. The client makes it smaller where
// its locks are large.
const largestPage = 1000

// GetLocks lists locks, one page of them.
func (s *Service) GetLocks(ctx context.Context, req *pb.GetLocksRequest) (*pb.GetLocksResponse, error) {
	filter, err := filterOf(req.GetFilter())
	if err != nil {
		return nil, err
	}
	ask := &client.GetLocksRequest{
		Filter: filter, Limit: cmp.Or(req.GetLimit(), largestPage), Offset: req.GetOffset(),
		IncludeWaiters: req.GetIncludeWaiters(), StartAfter: req.GetStartAfter(), After: req.GetAfter(), Uncounted: req.GetUncounted(),
	}
	if ask.After != 0 || backend.AsksForWaiters(ask) { // otherwise it means nothing, whatever it is
		if ask.Wait, err = spanOf("wait", req.GetWait()); err != nil {
			return nil, err
		}
	}
	if ask.Wait == 0 && !isSmall(ask) {
		end, err := s.beginListing(ctx)
		if err != nil {
			return nil, err
		}
		defer end()
	}
	answer, begun := new(pb.GetLocksResponse), s.clock.Now()
	err = s.carry(ctx, ask.Wait > 0, func(ctx context.Context) error {
		result, err := s.locks.GetLocks(ctx, ask)
		if err != nil {
			return err
		}
		if ask.Wait > 0 {
			answer.Waited = durationpb.New(s.clock.Now().Sub(begun))
		}
		for _, info := range result.Locks {
			answer.Locks = append(answer.Locks, s.lockInfo(info))
		}
		answer.TotalMatchingFilter, answer.HasMore = result.TotalMatching, result.HasMore
		answer.Revision, answer.Since, answer.Scope, answer.ByTokens = result.Revision, result.Since, result.Scope, result.ByTokens
		return nil
	})
	if full := s.unread.admit(ctx, answer); full != nil {
		return nil, full
	}
	return answer, err
}

// EnqueueWaiter joins a queue.
func (s *Service) EnqueueWaiter(ctx context.Context, req *pb.EnqueueWaiterRequest) (*pb.EnqueueWaiterResponse, error) {
	timeout, err := spanOf("timeout", req.GetTimeout())
	if err != nil {
		return nil, err
	}
	result, err := s.carried(ctx, s.locks.EnqueueWaiter, &client.EnqueueWaiterRequest{
		LockID: req.GetLockId(), ClientID: req.GetClientId(), Timeout: timeout, Priority: req.GetPriority(), Version: req.GetVersion(),
	})
	answer := &pb.EnqueueWaiterResponse{Enqueued: result.Enqueued, Position: result.Position, EstimatedWaitDuration: durationpb.New(result.EstimatedWaitDuration)}
	answer.Error, err = settle(err)
	return answer, err
}

// CancelWait leaves a queue, or withdraws a call.
func (s *Service) CancelWait(ctx context.Context, req *pb.CancelWaitRequest) (*pb.CancelWaitResponse, error) {
	answer := new(pb.CancelWaitResponse)
	err := s.carry(ctx, false, func(ctx context.Context) error {
		result, err := s.locks.CancelWait(ctx, req.GetAsker(), &client.CancelWaitRequest{
			LockID: req.GetLockId(), ClientID: req.GetClientId(),
			Version: req.GetVersion(), RequestID: req.GetRequestId(),
		})
		answer.Cancelled = result != nil && result.Cancelled
		return err
	})
	answer.Error, err = settle(err)
	return answer, err
}

// GetBackoffAdvice says how to pace attempts.
func (s *Service) GetBackoffAdvice(ctx context.Context, req *pb.BackoffAdviceRequest) (*pb.BackoffAdviceResponse, error) {
	result, err := s.carried(ctx, s.locks.GetBackoffAdvice, &client.BackoffAdviceRequest{LockID: req.GetLockId()})
	return &pb.BackoffAdviceResponse{Advice: backend.Advice(result)}, err
}

// GetStatus describes the member.
func (s *Service) GetStatus(ctx context.Context, req *pb.GetStatusRequest) (*pb.GetStatusResponse, error) {
	result, err := s.carried(ctx, s.locks.GetStatus, &client.GetStatusRequest{
		IncludeReplicationDetails: req.GetIncludeReplicationDetails(), IncludeMembers: req.GetIncludeMembers(),
	})
	s.addProblem(result.Health)
	return clusterStatus(result), err
}

// Health says whether the member can serve. That it cannot is an answer, not an
// error.
func (s *Service) Health(ctx context.Context, _ *pb.HealthRequest) (*pb.HealthResponse, error) {
	found, err := guard.Health(ctx, s.look(ctx))
	if err != nil {
		return nil, statusOf(s.detailOf(err))
	}
	status := health(found)
	return &pb.HealthResponse{Status: status.GetStatus(), Message: status.GetMessage(), HealthInfo: status}, nil
}

// Ping says that the process runs. It asks nobody: a member that is busy answers as
// fast as any other.
func (s *Service) Ping(context.Context, *pb.PingRequest) (*pb.PingResponse, error) {
	return &pb.PingResponse{HasLeader: s.hasLeader()}, nil
}
