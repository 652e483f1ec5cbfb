package grpcclient

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// errDeclined and declined say that the stream has not made a call. The unary call that follows
// is an attempt of its own: it may wait on the other connection, and needs the pings there.
var (
	errDeclined = errors.New("the stream has declined the call")
	declined    = unanswered(pb.ErrorCode_UNAVAILABLE, false, errDeclined.Error())
)

func (x *exchange) isStreamable() bool {
	return x.Op == retry.Acquire || x.Op == retry.Release || x.Op == retry.Renew
}

// item returns the request for the stream. False means that the stream cannot carry it.
func (x *exchange) item(ctx context.Context) (callstream.Request, bool) {
	switch r := x.request.(type) {
	case *pb.AcquireRequest:
		return callstream.Request{
			Kind: callstream.Acquire, LockID: r.LockId, ClientID: r.ClientId, RequestID: r.RequestId, Asker: r.Asker,
			Attempt: x.Attempt, TTL: r.Ttl.AsDuration(), Wait: r.Wait, WaitTimeout: x.nextWait(ctx),
			Priority: r.Priority, Metadata: r.Metadata, Weight: r.Weight, Limit: r.Limit,
		}, true
	case *pb.ReleaseRequest:
		return callstream.Request{Kind: callstream.Release, LockID: r.LockId, ClientID: r.ClientId, Version: r.Version}, !r.Force
	case *pb.RenewRequest:
		opts := callctx.OptionsOf(ctx) // the stream does not report a recovery
		return callstream.Request{
			Kind: callstream.Renew, LockID: r.LockId, ClientID: r.ClientId, Version: r.Version, TTL: r.NewTtl.AsDuration(),
		}, opts.Only == nil && opts.Report == nil
	}
	return callstream.Request{}, false
}

// startOnStream sends the first attempt of a call on a stream, or returns nil. awaitStream must follow.
func (x *exchange) startOnStream(ctx context.Context) *callstream.Call {
	if x.rounds > 0 || !x.client.mayStream(ctx) || ctx.Err() != nil {
		return nil
	}
	item, ok := x.item(ctx)
	if !ok {
		return nil
	}
	e, others := x.client.pool.streamEndpoint(x.lane, x.Begun)
	if e == nil {
		return nil
	}
	x.Sent = x.Begun
	limit := cmp.Or(x.attemptTimeout(ctx, others), x.Timeout)
	if deadline, ok := ctx.Deadline(); ok {
		item.Within = max(deadline.Sub(x.Sent), 1)
	}
	if short := shortLimit(&item, limit); short > 0 {
		item.Within = min(cmp.Or(item.Within, short), short)
	}
	call := e.stream.Load().Start(&item)
	if call == nil {
		x.client.pool.done(e)
		return nil
	}
	x.at, x.rounds = e, 1
	if limit >= callstream.Briefly {
		call.WaitBriefly(ctx)
	}
	return call
}

// shortLimit returns the time limit of an attempt if it is under 2 s, and otherwise 0.
// A member delays a refusal until its call is a second old, or has used half of its limit.
// So it needs only short limits. A long one would just cost it a timer.
func shortLimit(req *callstream.Request, limit time.Duration) time.Duration {
	const long = 2 * time.Second
	if req.Wait && limit < long {
		limit += min(cmp.Or(max(req.WaitTimeout, 0), long), long)
	}
	if limit >= long {
		return 0
	}
	return limit
}

// awaitStream ends an attempt on a stream. Most have their answer by now, and need no context or timer.
func (x *exchange) awaitStream(ctx context.Context, call *callstream.Call) *failure.Failure {
	defer x.client.pool.done(x.at)
	if call.IsOver() && x.takeReply(call) == nil {
		if f := failureIn(x.answer); f == nil || f.Final {
			x.took = x.Clock.Now().Sub(x.Sent)
			call.Recycle()
			return f
		}
	}
	x.rest = x.client.pool.others(x.at, x.lane)
	return x.supervise(x.bound(ctx), laneUrgent, 0, func(ctx context.Context, sent *atomic.Bool) error {
		if sent.Store(true); !call.Wait(ctx) {
			return status.FromContextError(ctx.Err()).Err()
		}
		return x.takeReply(call)
	})
}

// takeReply does what the unary call would: it fills the answer, or returns a gRPC status.
func (x *exchange) takeReply(call *callstream.Call) error {
	r := &call.Reply
	switch {
	case r.Kind == callstream.Declined:
		return errDeclined
	case call.Err != nil: // whatever status ended the stream, it says nothing about this call
		return status.Error(codes.Unavailable, call.Err.Error())
	case r.Kind == callstream.Failed:
		st, err := status.New(codes.Unknown, r.Error.GetMessage()).WithDetails(r.Error)
		return cmp.Or(err, st.Err())
	}
	switch a := x.answer.(type) {
	case *pb.AcquireResponse:
		a.Acquired, a.Lock, a.Error, a.BackoffAdvice = r.Kind == callstream.Granted, x.lockIn(r), r.Error, r.Advice
		if r.Waited > 0 {
			a.Waited = durationpb.New(r.Waited)
		}
	case *pb.RenewResponse:
		a.Renewed, a.Lock, a.Error = r.Kind == callstream.Granted, x.lockIn(r), r.Error
	case *pb.ReleaseResponse:
		a.Released, a.WaiterPromoted, a.Error = r.Kind == callstream.Released, r.Promoted, r.Error
	}
	return nil
}

func (x *exchange) lockIn(r *callstream.Reply) *pb.Lock {
	asked := x.request.(interface {
		GetLockId() string
		GetClientId() string
	})
	return &pb.Lock{
		LockId: asked.GetLockId(), OwnerId: asked.GetClientId(), Version: r.Version, Floor: r.Floor, Metadata: r.Metadata,
		AcquiredAt: timestamppb.New(time.UnixMicro(r.AcquiredAt)), Remaining: durationpb.New(r.Remaining),
	}
}
