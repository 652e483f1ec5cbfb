package grpcclient

import (
	"cmp"
	"context"
	"errors"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

// errDeclined and declined say that the stream has not made a call. The unary call that follows
// is an attempt of its own: it may wait on the other connection, and needs the pings there.
var (
	errDeclined = errors.New("the stream has declined the call")
	declined    = unanswered(pb.ErrorCode_UNAVAILABLE, false, errDeclined.Error())
)

// fitsItem reports whether a callstream.Request and its reply can say all that the call needs.
func (x *exchange) fitsItem(ctx context.Context) bool {
	if x.lock.Kind == callstream.Renew {
		opts := callctx.OptionsOf(ctx) // a reply does not report a recovery
		return opts.Only == nil && opts.Report == nil
	}
	return x.isLockCall() && !x.lock.Force
}

// startOnStream sends the first attempt of a call on a stream, or returns nil. awaitStream must follow.
func (x *exchange) startOnStream(ctx context.Context) *callstream.Call {
	e, others := x.client.pool.streamEndpoint(x.lane, x.Sent)
	if e == nil {
		return nil
	}
	item := &x.lock.Request
	item.Attempt, item.WaitTimeout = x.Attempt, x.nextWait(ctx)
	limit := cmp.Or(x.attemptTimeout(ctx, others), x.Timeout)
	if deadline, ok := ctx.Deadline(); ok {
		item.Within = max(deadline.Sub(x.Sent), 1)
	}
	if short := shortLimit(item, limit); short > 0 {
		item.Within = min(cmp.Or(item.Within, short), short)
	}
	onQueued := x.onQueued(ctx)
	if item.Kind == callstream.Release {
		onQueued = earlyrelease.OnOrdered(ctx)
		item.Early = onQueued != nil
	}
	stream := e.stream.Load()
	call := stream.Start(item)
	if call == nil {
		x.client.pool.done(e)
		return nil
	}
	x.at, x.rounds, x.others, call.OnQueued = e, 1, others, onQueued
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
	if call.IsOver() {
		if f, err := x.takeReply(&call.Reply, call.Err); err == nil && (f == nil || f.Final) {
			x.took = x.Clock.Now().Sub(x.Sent)
			call.Recycle()
			return f
		}
	}
	w := x.watch(x.bound(ctx), laneUrgent, 0, x.others)
	defer w.stop()
	if !call.Wait(w.ctx) {
		return x.conclude(w.ctx, nil, status.FromContextError(w.ctx.Err()).Err(), true)
	}
	f, err := x.takeReply(&call.Reply, call.Err)
	return x.conclude(w.ctx, f, err, true)
}

// takeReply does what the unary call would: it fills the result and returns the refusal in it,
// or it returns a gRPC status. broken is why the stream has ended, or nil.
func (x *exchange) takeReply(r *callstream.Reply, broken error) (*failure.Failure, error) {
	switch {
	case r.Kind == callstream.Declined:
		return nil, errDeclined
	case broken != nil: // whatever status ended the stream, it says nothing about this call
		return nil, status.Error(codes.Unavailable, broken.Error())
	case r.Kind == callstream.Failed:
		st, err := status.New(codes.Unknown, r.Error.GetMessage()).WithDetails(r.Error)
		return nil, cmp.Or(err, st.Err())
	case x.lock.Kind == callstream.Withdraw:
		return failureOfAnswer(r.Error, r.Kind == callstream.Withdrawn), nil
	case x.lock.Kind == callstream.Release:
		x.result.Promoted = r.Promoted
		return failureOfAnswer(r.Error, r.Kind == callstream.Released), nil
	}
	x.result.Advice, x.result.Grant = r.Advice, Grant{
		LockID: x.lock.LockID, OwnerID: x.lock.ClientID, Version: r.Version, Floor: r.Floor, Metadata: r.Metadata,
		AcquiredAt: timeOfMicros(r.AcquiredAt), Remaining: clamp(r.Remaining), waited: clamp(r.Waited), hasWaited: r.Waited > 0,
	}
	return failureOfAnswer(r.Error, r.Kind == callstream.Granted), nil
}
