package grpcclient

import (
	"cmp"
	"context"
	"errors"
	"regexp"
	"strconv"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/base/sockerr"
	"github.com/raftlock/raftlock/internal/call/admission"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// Each answer carries these, in its headers or trailers. Each call carries the first:
// a member of another cluster refuses it. "" is any cluster.
const (
	clusterHeader = "raftlock-cluster"
	leaderHeader  = "raftlock-leader"
	ttlHeader     = "raftlock-default-ttl"
	leadTTLHeader = "raftlock-lead-ttl"
)

// These are those of package lockservice.
const (
	overloadedHeader = "raftlock-overloaded"
	fitTTLHeader     = "raftlock-fit-ttl"
)

// Answers about a grant from before a recovery carry recoveredTrailer.
const recoveredTrailer = "raftlock-recovered"

// suspectAfter is how long a member may keep a call until it is suspected of
// having stopped; one that had less time than twice that is suspected after half
// of it, or the repeats of a short call would all go to a member that hangs.
const suspectAfter = time.Second

// maxHedged is how many other endpoints get a renewal that is late. The first may be the same
// member under another name, or hang as well.
const maxHedged = 3

// attemptTimeout keeps a member that hangs from costing the whole time of a call that others could
// answer. It counts from x.Sent. Zero is no limit.
func (x *exchange) attemptTimeout(ctx context.Context, others int) time.Duration {
	if x.Wait > 0 || others == 0 || !x.Policy.Retries(pb.ErrorCode_TIMEOUT) {
		return 0
	}
	limit := x.Timeout
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, deadline.Sub(x.Sent))
	}
	return max(limit/2, runqueue.Stretch(time.Millisecond)) // not their sum: a renewal's limit has the allowance already
}

// retired says that an endpoint has left the pool since the call chose it. A redial may have replaced it.
var retired = failure.Explained(pb.ErrorCode_UNAVAILABLE, failure.OutcomeNotProposed, "its connection is closed")

// tryUnary makes an attempt at x.at.
func (x *exchange) tryUnary(ctx context.Context) *failure.Failure {
	c, e := x.client, x.at
	if x.Wait > 0 { // before any mutex: a burst would queue there, with e chosen and not counted
		e.waits.Add(1)
		defer e.waits.Add(-1)
	}
	message := x.message(ctx)
	size := proto.Size(message)
	if limit := c.cfg.MaxMessageSize; size > limit {
		f := failure.Faulty(pb.ErrorCode_INVALID_ARGUMENT, input.OutOfRange("request", strconv.Itoa(size), "0", strconv.Itoa(limit)))
		f.Final = true
		return f
	}
	if x.Sent = c.clock.Now(); !c.pool.use(e) {
		return retired
	}
	defer c.pool.done(e)
	w := x.watch(ctx, x.lane.conn(), size, len(x.rest))
	defer w.stop()
	ctx, sent := withMark(w.ctx)
	ctx, end := x.askForQueueNews(ctx)
	defer end()
	if err := x.invoke(ctx, message, sent); err != nil {
		return x.conclude(ctx, nil, err, sent.Load())
	}
	x.result = ResultOf(x.answer)
	return x.conclude(ctx, failureIn(x.answer), nil, true)
}

// foreignAnswer says why an answer must not be believed.
type foreignAnswer string

func (why foreignAnswer) Error() string { return string(why) }

// invoke makes a unary call, and takes its headers in.
func (x *exchange) invoke(ctx context.Context, message proto.Message, sent *atomic.Bool) error {
	c, e, places, answer := x.client, x.at, x.places, x.answer
	method := "/" + pb.RaftLock_ServiceDesc.ServiceName + "/" + string(x.Op)
	var header, trailer metadata.MD
	proto.Reset(answer)
	x.result = LockResult{}
	if x.Op == retry.Acquire && callctx.OptionsOf(ctx).IsDefaultTTL(x.askedTTL) { // a stream needs none: it follows an answer
		ctx = metadata.AppendToOutgoingContext(ctx, fitTTLHeader, "1")
	}
	err := x.send(ctx, sent, func(ctx context.Context, conn *grpc.ClientConn) error {
		if conn == e.conns[laneUrgent] && places != nil {
			select {
			case places <- struct{}{}:
				defer func() { <-places }()
			case <-ctx.Done():
				return status.FromContextError(ctx.Err()).Err()
			}
		}
		return conn.Invoke(c.pool.addressed(ctx), method, message, answer, grpc.Header(&header), grpc.Trailer(&trailer))
	})
	if why := c.hearHeaders(e, header, trailer); why != "" {
		return foreignAnswer(why)
	}
	if x.isLockCall() && len(header)+len(trailer) > 0 {
		c.gate.Hear(admission.Feedback{Overloaded: told(overloadedHeader, header, trailer) == "1"})
	}
	if err != nil {
		return err
	}
	if told(recoveredTrailer, trailer) != "" {
		callctx.OptionsOf(ctx).Report.TellRecovered()
	}
	if !x.asksMember() {
		c.offerWatch(ctx, header, trailer)
	}
	if x.isLockCall() && c.opensStream(x.bounded) {
		c.pool.offerStream(c.life, e, c.gate)
		c.greeting.end()
	}
	return nil
}

// hearHeaders is pool.heard for a unary call.
func (c *Client) hearHeaders(e *endpoint, from ...metadata.MD) string {
	why := c.pool.heard(e, told(clusterHeader, from...), told(leaderHeader, from...))
	if ttl, _ := time.ParseDuration(told(ttlHeader, from...)); why == "" && ttl > 0 { // not every server tells it
		forLeaders, _ := time.ParseDuration(told(leadTTLHeader, from...))
		c.leaderTTL.Store(int64(max(forLeaders, 0)))
		c.defaultTTL.Store(int64(ttl))
	}
	if isFromProxy(from...) {
		e.proxied.Store(true)
	}
	return why
}

// watch has the context of an attempt that waits for its answer. That ends at the attempt's
// timeout, or when the member falls silent.
type watch struct {
	ctx           context.Context
	cancel, leave func()       // each may be nil
	hedge         *clock.Timer // may be nil
}

func (w watch) stop() {
	if w.hedge != nil {
		w.hedge.Stop()
	}
	if w.leave != nil {
		w.leave()
	}
	if w.cancel != nil {
		w.cancel()
	}
}

// watch begins to watch an attempt on a connection. The caller must stop that, after conclude.
func (x *exchange) watch(ctx context.Context, conn lane, size, others int) watch {
	w := watch{ctx: ctx}
	c, e := x.client, x.at
	age := c.clock.Now().Sub(x.Sent)
	if limit := x.attemptTimeout(ctx, others); limit > 0 {
		w.ctx, w.cancel = c.clock.WithTimeout(ctx, limit-age)
		if opts := callctx.OptionsOf(ctx); opts.Hedge != nil && x.Op == retry.Renew && opts.HedgeAfter < limit {
			w.hedge = new(c.clock.AfterFunc(opts.HedgeAfter-age, func() {
				others := c.pool.others(e, laneUrgent)
				for _, other := range others[:min(len(others), maxHedged)] {
					opts.Hedge(other)
				}
			}))
		}
	}
	if x.leavesSilence() {
		untilPing := pingInterval - age
		if x.HasPlace() {
			untilPing = 0 // if the member is silent, the usual ping would come too late to keep the place
		}
		w.ctx, w.leave = c.waitingAt(w.ctx, e, conn, size, x.Wait > 0, untilPing)
	}
	return w
}

// conclude returns the failure of a watched attempt, and updates the endpoint's health. err says why
// there is no answer. Otherwise refusal is the failure in the answer, or nil.
func (x *exchange) conclude(ctx context.Context, refusal *failure.Failure, err error, sent bool) *failure.Failure {
	x.took = x.Clock.Now().Sub(x.Sent)
	if err != nil {
		return x.failureOf(ctx, err, sent)
	}
	if x.doubted != nil {
		x.doubted.health.report(suspect, x.Clock.Now())
	}
	x.at.health.clear(suspect, silent)
	return refusal
}

// hungUp matches what gRPC says if the other side closes a connection before its first answer.
var hungUp = regexp.MustCompile(`error reading server preface: EOF|remote error: tls: bad certificate|(error reading server preface: .*|write .*)` + sockerr.ResetPattern)

// failureOf is what the error of an attempt with this context means.
func (x *exchange) failureOf(ctx context.Context, err error, sent bool) *failure.Failure {
	if errors.Is(err, errDeclined) {
		return declined
	}
	if why, ok := err.(foreignAnswer); ok {
		return unanswered(pb.ErrorCode_UNAVAILABLE, false, why.Error())
	}
	if why, ok := context.Cause(ctx).(silence); ok {
		x.moves, x.moveTo = x.moves+1, why.serves
		return unanswered(pb.ErrorCode_UNAVAILABLE, sent || x.Wait > 0, why.Error())
	}
	if errors.Is(context.Cause(ctx), errResend) {
		f := unanswered(pb.ErrorCode_UNAVAILABLE, true, errResend.Error())
		x.moveTo, f.Arrived = x.at, true
		return f
	}
	if isRefusedHeader(ctx, err, sent) {
		return refusedHeader(err, sent)
	}
	f, unfit := failureOfStatus(err, sent)
	if advice := x.client.cfg.HangUpAdvice; advice != "" && hungUp.MatchString(f.Reason) {
		f.Reason += "; " + advice
	}
	timedOut, opts := f.Code == pb.ErrorCode_TIMEOUT, callctx.OptionsOf(ctx)
	if deadline, _ := ctx.Deadline(); x.client.ranOut(ctx) {
		slow := timedOut && x.Wait == 0 && x.took >= max(min(suspectAfter, deadline.Sub(x.Sent)/2), runqueue.Stretch(0)/2)
		if slow && opts.Shared { // the read of an overdue call times out in any overload, and a suspect gets no calls on its stream
			x.doubted, slow = cmp.Or(x.doubted, x.at), false
		}
		unfit = unfit || slow
	} else {
		x.at.health.clear(suspect, silent)
	}
	if unfit {
		x.at.health.report(suspect, x.Clock.Now())
	}
	if isRefused := unfit && !timedOut && x.at.ready(x.lane); isRefused {
		x.client.leaveRefusing(x.at, x.lane)
	}
	if timedOut && opts.Hedge != nil && x.Op == retry.Renew {
		opts.Hedge(x.at)
	}
	return f
}

// ranOut reports whether ctx has ended, or its deadline has passed: gRPC may see that first.
func (c *Client) ranOut(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !c.clock.Now().Before(deadline)
}

// told is the first value of a header.
func told(key string, from ...metadata.MD) string {
	for _, md := range from {
		if values := md.Get(key); len(values) > 0 {
			return values[0]
		}
	}
	return ""
}
