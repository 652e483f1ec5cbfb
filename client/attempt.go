package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/pb"
)

// exchange is one call: what is asked, and what became of it.
type exchange struct {
	op, method string
	lane       lane
	reads      bool     // it changes nothing, so that its outcome does not matter
	itself     bool     // it asks a member about itself: the configured order counts, not who leads
	quiet      bool     // the client's own: not counted
	insists    bool     // a policy with repeats allows it any number of them
	continues  bool     // it goes on from earlier calls, so a policy with repeats lets it wait out a rate limit
	hurries    bool     // after an unknown outcome, its first repeat has no pause
	unnamed    bool     // it names no request or grant, so a late attempt can succeed after a refusal
	withdraws  bool     // it is a CancelWait with a RequestID, so a late attempt ends no later wait
	fault      *failure // what keeps it from being sent, nil if nothing does

	wait    bool          // it may wait in a queue
	timeout time.Duration // for how long; 0 is the cluster's default
	plain   bool          // it may share its place with other calls, and is no repeat of one

	// lock and owner are set for the calls that a stream can carry. streamed is their first
	// attempt, if that is on a stream and has not been taken in yet.
	lock, owner string
	streamed    *streamed

	// policy replaces the client's, unless it is nil.
	policy *RetryPolicy

	// places has a token for each call of its kind on the urgent lane. Nil is no limit.
	places chan struct{}

	// only is the endpoint of a patient renewal: each pass begins with it alone. Otherwise it is nil.
	only *endpoint

	// ask makes the message of an attempt; left is what is left of the wait.
	ask func(attempt int32, left time.Duration) proto.Message
	// first is the number of the first attempt; 0 is 1.
	first int32
	// answer is filled by the attempt that is answered.
	answer proto.Message
	// accepted reports whether an answer that does not refuse makes sense.
	accepted func() bool
	// converged reports whether a refusal shows that an earlier attempt of the
	// call did what was asked; nil for never.
	converged func(*failure) bool

	// What is known when it is answered: when the answered attempt was sent, how
	// long it took, how the cluster refused it, nil if it did not, and whether an
	// earlier attempt may have been applied.
	sent    time.Time
	took    time.Duration
	refusal *failure
	unsure  bool

	recovered bool // the answer had recoveredTrailer; the stream has no such mark
}

// outcome is nil if the answer is what was asked for.
func (x *exchange) outcome() *failure {
	switch {
	case x.refusal == nil && !x.accepted():
		outcome := outcomeUnknown
		if x.reads {
			outcome = outcomeNotProposed
		}
		return failed(pb.ErrorCode_INTERNAL_ERROR, outcome, "the member's answer says neither yes nor no")
	case x.refusal != nil && x.unsure && x.converged != nil && x.converged(x.refusal):
		return nil
	case x.refusal != nil && x.unsure && x.unnamed && x.mayChange(x.refusal.code):
		return x.refusal.as(outcomeUnknown)
	case x.refusal != nil && x.unsure && x.refusal.details[detailOutcome] == outcomeNotProposed: // that is true only of the repeat
		return x.refusal.as(outcomeUnknown)
	}
	return x.refusal
}

// isSettledBy reports whether the table has refused a repeat at one of its limits. It remembers
// that by the RequestID, and refuses all other attempts, too.
func (x *exchange) isSettledBy(f *failure) bool {
	return !x.unnamed && f.details[detailOutcome] == outcomeNotAcquired
}

// mayChange reports whether another attempt of a call that was refused so may succeed.
func (x *exchange) mayChange(code pb.ErrorCode) bool {
	switch code {
	case pb.ErrorCode_LOCK_HELD, pb.ErrorCode_WAIT_QUEUE_FULL, pb.ErrorCode_VERSION_MISMATCH, pb.ErrorCode_TIMEOUT:
		return true
	}
	return x.wait && code == pb.ErrorCode_NOT_WAITING
}

// always is the message of a call whose attempts are all alike.
func always(m proto.Message) func(int32, time.Duration) proto.Message {
	return func(int32, time.Duration) proto.Message { return m }
}

// Each answer carries these, in its headers or trailers. Each call carries the first:
// a member of another cluster refuses it. "" is any cluster.
const (
	clusterHeader = "raftlock-cluster"
	leaderHeader  = "raftlock-leader"
	ttlHeader     = "raftlock-default-ttl"
)

// Answers about a grant from before a recovery carry recoveredTrailer.
const recoveredTrailer = "raftlock-recovered"

// answerer is a message that can refuse.
type answerer interface{ GetError() *pb.ErrorDetail }

// errDeclined and declined say that the stream has not made a call. The unary call that follows
// is an attempt of its own: it may wait on the other connection, and needs the pings there.
var (
	errDeclined = errors.New("the stream has declined the call")
	declined    = failed(pb.ErrorCode_UNAVAILABLE, outcomeNotProposed, "%v", errDeclined)
)

// attempt makes one attempt over one endpoint. It returns nil when the cluster has
// answered; the answer may be a refusal. others is how many endpoints the pass has left.
func (c *remote) attempt(ctx context.Context, x *exchange, s *course, e *endpoint, others int) *failure {
	if x.keepsPlace() { // before any mutex: a burst would queue there, with e chosen and not counted
		e.waits.Add(1)
		defer e.waits.Add(-1)
	}
	message, limit := c.message(ctx, x, s), c.share(ctx, x, s, others)
	size := proto.Size(message)
	if size > c.cfg.MaxMessageSize {
		return tooLarge(size, c.cfg.MaxMessageSize)
	}
	if x.streamed == nil { // otherwise it uses the endpoint already
		if !c.endpoints.use(e) {
			return failed(pb.ErrorCode_UNAVAILABLE, outcomeNotProposed, "its connection is closed")
		}
		defer c.endpoints.done(e)
	}
	age := c.age(x)
	if limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = c.clock.WithTimeout(ctx, limit-age)
		defer cancel()
	}
	if x.leavesSilence(s) {
		var leave func()
		ctx, leave = c.waitingAt(ctx, e, x.waitsOn(), size, c.untilPing(s, age))
		defer leave()
	}
	ctx, sent := withMark(ctx)
	patience := suspectAfter
	if deadline, ok := ctx.Deadline(); ok {
		patience = min(patience, (deadline.Sub(c.clock.Now())+age)/2)
	}
	alien, err := c.invoke(ctx, x, s, e, message, sent)
	x.took = c.clock.Now().Sub(x.sent)

	if errors.Is(err, errDeclined) {
		return declined
	}
	if alien != "" {
		return failed(pb.ErrorCode_UNAVAILABLE, outcomeNotProposed, "%s", alien)
	}
	if why, silent := context.Cause(ctx).(silence); err != nil && silent {
		s.leaves++
		return why.failure(x.wait || sent.Load())
	}
	over := c.ranOut(ctx)
	if err == nil || !over {
		e.trust()
	}
	if err != nil {
		f := failureOfStatus(err, sent)
		stopped := over && f.code == pb.ErrorCode_TIMEOUT && !x.wait && x.took >= patience
		if stopped || f.unfit {
			c.endpoints.suspect(e)
		}
		noteTimeout(ctx, e, f)
		return f
	}
	return x.takeAnswer()
}

// keepsPlace reports whether the next attempt may keep a place on the first connection for long.
func (x *exchange) keepsPlace() bool { return x.wait && x.streamed == nil }

// message is what the next attempt sends.
func (c *remote) message(ctx context.Context, x *exchange, s *course) proto.Message {
	message := x.ask(s.attempt, c.left(ctx, x, s))
	if acquire, ok := message.(*pb.AcquireRequest); ok && s.resumesDefault(x) {
		acquire.Waited = askDuration(c.clock.Now().Sub(s.begun))
	}
	return message
}

// ranOut reports whether ctx has ended, or its deadline has passed: gRPC may see that first.
func (c *remote) ranOut(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ctx.Err() != nil || ok && !c.clock.Now().Before(deadline)
}

// invoke gets the answer of an attempt: of the one on the stream, or else by a unary call.
// alien says why the answer must not be believed, as heard does.
func (c *remote) invoke(ctx context.Context, x *exchange, s *course, e *endpoint, message proto.Message, sent *atomic.Bool) (alien string, err error) {
	proto.Reset(x.answer)
	if t := x.streamed; t != nil {
		x.streamed, x.sent = nil, t.sent
		if made, err := t.await(ctx, x, sent); made {
			return "", err
		}
		return "", errDeclined
	}
	var header, trailer metadata.MD
	x.sent = c.clock.Now()
	err = c.send(ctx, x, s, e, sent, func(ctx context.Context, conn *grpc.ClientConn) error {
		if conn == e.conns[laneUrgent] && x.places != nil {
			select {
			case x.places <- struct{}{}:
				defer func() { <-x.places }()
			case <-ctx.Done():
				return status.FromContextError(ctx.Err()).Err()
			}
		}
		return conn.Invoke(c.endpoints.addressed(ctx), x.method, message, x.answer, grpc.Header(&header), grpc.Trailer(&trailer))
	})
	alien = c.endpoints.heard(e, told(clusterHeader, header, trailer), told(leaderHeader, header, trailer))
	x.recovered = told(recoveredTrailer, trailer) != ""
	if err == nil && alien == "" && x.lock != "" {
		c.hearDefaultTTL(told(ttlHeader, header, trailer))
		if c.mayStream(ctx) {
			c.endpoints.offerStream(c.life, e)
		}
	}
	return alien, err
}

// takeAnswer notes whether the answer is a refusal. It returns one that is not final.
func (x *exchange) takeAnswer() *failure {
	refused, ok := x.answer.(answerer)
	if !ok || refused.GetError() == nil || refused.GetError().GetCode() == pb.ErrorCode_OK {
		x.refusal = nil
		return nil
	}
	f := failureOf(refused.GetError(), true)
	if !f.final {
		return f
	}
	x.refusal = f
	return nil
}

// suspectAfter is how long a member may keep a call until it is suspected of
// having stopped; one that had less time than twice that is suspected after half
// of it, or the repeats of a short call would all go to a member that hangs.
const suspectAfter = time.Second

// told is the first value of a header.
func told(key string, from ...metadata.MD) string {
	for _, md := range from {
		if values := md.Get(key); len(values) > 0 {
			return values[0]
		}
	}
	return ""
}
