package lockservice

import (
	"context"
	"errors"
	"fmt"
	"path"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/pb"
)

// Call is a call of an adapter for another protocol. Its Method is one of pb.RaftLock.
type Call struct {
	guard.Call
	Waits bool // it may wait in a queue

	// The grant of a renewal or release.
	ClientID string
	Token    int64
}

// Do admits, counts, slows down and drains a call like the unary call of its method. If ctx
// ends, the connection counts as lost. Do returns nil, or why the call has failed.
func (s *Service) Do(ctx context.Context, call Call, run func(context.Context, guard.Client) error) (failed *pb.ErrorDetail) {
	counter, begun := s.counter(pb.RaftLock_ServiceDesc.ServiceName, path.Base(call.Method)), s.clock.Now()
	counter.start()
	defer func() {
		code := codes.OK
		if failed != nil && !inBand(failed) {
			code = statusCodeOf(failed)
		}
		counter.finish(code, s.clock.Now().Sub(begun))
	}()
	defer s.catchDetail(&failed)
	ctx, err := s.gate.Admit(ctx, call.Call)
	if err != nil {
		return s.detailOf(err)
	}
	err = s.carry(ctx, call.Waits, func(ctx context.Context) error { return run(ctx, s.locks) })
	if call.Token != 0 {
		_, _ = s.settleGrant(ctx, &pb.RenewRequest{LockId: call.Lock, ClientId: call.ClientID, Version: call.Token}, begun, err)
	} else if call.Method == pb.RaftLock_Acquire_FullMethodName {
		s.served(ctx, err)
	}
	refused, _ := err.(refusal) // carry has no other errors
	return refused.detail
}

// CountBroken counts a request that could not be read against its caller's limits. It
// returns a refusal if the caller is not known.
func (s *Service) CountBroken(ctx context.Context, call guard.Call) (failed *pb.ErrorDetail) {
	defer s.catchDetail(&failed)
	if err := s.gate.Count(ctx, call); errors.Is(err, guard.ErrUnknownCaller) {
		return s.detailOf(err)
	}
	return nil
}

func (s *Service) catchDetail(failed **pb.ErrorDetail) {
	if p := recover(); p != nil {
		*failed = s.panicked(p).detail
	}
}

// ReserveListing counts the answer of an admitted call among the unread listings, until sent is called.
func (s *Service) ReserveListing(ctx context.Context, bytes int) (sent func(), _ error) {
	l := &load{caller: guard.NameOf(ctx), of: s.unread}
	if !l.reserve(int64(bytes)) {
		return nil, fmt.Errorf("%w: too many listings have not been read", client.ErrRateLimit)
	}
	return l.leave, nil
}

// Now reads the clock by which the backend's grants end.
func (s *Service) Now() time.Time { return s.clock.Now() }

// DefaultTTL is that of the backend.
func (s *Service) DefaultTTL() time.Duration { return s.cfg.Backend.DefaultTTL() }
