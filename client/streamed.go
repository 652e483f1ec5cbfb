package client

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/pb"
)

// The first attempt of an Acquire, Release or Renew goes on the stream, if there is one.
// Most succeed within milliseconds. They need no context, timer or protobuf message. Every
// other one is handed to an exchange, which goes on as with a unary attempt that is under
// way. Repeats are unary calls.

// streamed is an attempt on a stream. Until finish, or until an exchange has run it, it
// counts as a call of the client and as a user of its endpoint.
type streamed struct {
	call *callstream.Call // nil if the attempt was not made
	over bool             // the call has its reply, or its stream broke
	at   *endpoint
	sent time.Time
}

// tryStream begins a call on the stream, and waits a moment for its reply.
func (c *remote) tryStream(ctx context.Context, l lane, req *callstream.Request) (t streamed) {
	if !c.mayStream(ctx) || ctx.Err() != nil || c.begin() != nil {
		return t
	}
	t.sent = c.clock.Now()
	var others int
	if t.at, others = c.endpoints.streamEndpoint(l, t.sent); t.at == nil {
		c.end()
		return t
	}
	x := exchange{wait: req.Wait, timeout: req.WaitTimeout}
	s := course{policy: c.policy.Load()}
	limit := cmp.Or(c.share(ctx, &x, &s, others), c.cfg.RequestTimeout)
	if deadline, ok := ctx.Deadline(); ok {
		req.Within = max(deadline.Sub(t.sent), 1)
	}
	if short := shortLimit(req, limit); short > 0 {
		req.Within = min(cmp.Or(req.Within, short), short)
	}
	req.WaitTimeout = c.left(ctx, &x, &s)
	if t.call = t.at.stream.Load().Start(req); t.call == nil {
		c.endpoints.done(t.at)
		c.end()
		return t
	}
	t.over = limit >= callstream.Briefly && t.call.WaitBriefly(ctx)
	return t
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

// is reports whether the attempt has a reply of that kind.
func (t *streamed) is(kind callstream.Kind) bool { return t.over && t.call.Reply.Kind == kind }

// pending is the attempt for an exchange, nil if none was made.
func (t streamed) pending() *streamed {
	if t.call == nil {
		return nil
	}
	return &streamed{t.call, t.over, t.at, t.sent}
}

// succeeded ends an attempt that has got what it asked for. It returns how long it took.
func (c *remote) succeeded(op string, t *streamed) time.Duration {
	took := c.clock.Now().Sub(t.sent)
	t.call.Recycle()
	c.endpoints.done(t.at)
	c.metrics.ended(op, true, took)
	c.end()
	return took
}

// lock is lockOf for the grant in the reply.
func (t *streamed) lock(id, owner string) *Lock {
	r := &t.call.Reply
	l := &Lock{
		LockID: id, OwnerID: owner, Version: r.Version, Floor: cmp.Or(r.Floor, r.Version), Metadata: r.Metadata,
		ExpiresAt: t.sent.Add(min(max(r.Remaining, 0), longest)),
	}
	if r.AcquiredAt != 0 {
		l.AcquiredAt = time.UnixMicro(r.AcquiredAt)
	}
	return l
}

// refusedOnStream reports whether the cluster has refused the first attempt for good. Then x
// has the refusal, and the call needs no contexts.
func (x *exchange) refusedOnStream() bool {
	t := x.streamed
	if t == nil || !t.is(callstream.Refused) {
		return false
	}
	x.fill(&t.call.Reply)
	x.unsure = x.first > 1
	return x.takeAnswer() == nil
}

// await ends an attempt on a stream as Invoke ends a unary one: it fills the answer, or
// returns a gRPC status. made is false if the member has declined the call.
func (t *streamed) await(ctx context.Context, x *exchange, sent *atomic.Bool) (made bool, _ error) {
	over, r := t.call.Wait(ctx), &t.call.Reply
	if over && r.Kind == callstream.Declined {
		return false, nil
	}
	sent.Store(true)
	switch {
	case !over:
		return true, status.FromContextError(ctx.Err()).Err()
	case t.call.Err != nil: // whatever status ended the stream, it says nothing about this call
		return true, status.Error(codes.Unavailable, t.call.Err.Error())
	case r.Kind == callstream.Failed:
		st, err := status.New(codes.Unknown, r.Error.GetMessage()).WithDetails(r.Error)
		return true, cmp.Or(err, st.Err())
	}
	x.fill(r)
	return true, nil
}

// fill turns a reply into the answer of the unary call.
func (x *exchange) fill(r *callstream.Reply) {
	var lock *pb.Lock
	if r.Kind == callstream.Granted {
		lock = &pb.Lock{
			LockId: x.lock, OwnerId: x.owner, Version: r.Version, Floor: r.Floor, Metadata: r.Metadata,
			AcquiredAt: timestamppb.New(time.UnixMicro(r.AcquiredAt)), Remaining: durationpb.New(r.Remaining),
		}
	}
	switch a := x.answer.(type) {
	case *pb.AcquireResponse:
		a.Acquired, a.Lock, a.Error, a.BackoffAdvice = lock != nil, lock, r.Error, r.Advice
	case *pb.RenewResponse:
		a.Renewed, a.Lock, a.Error = lock != nil, lock, r.Error
	case *pb.ReleaseResponse:
		a.Released, a.WaiterPromoted, a.Error = r.Kind == callstream.Released, r.Promoted, r.Error
	}
}
