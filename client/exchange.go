package client

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/pb"
)

const (
	// maxRedirects bounds how often one call follows a member to the leader that
	// it names.
	maxRedirects = 5
	// defaultWait is the usual wait of a call without a timeout. A cluster may
	// have another default, so the client gives such a call maxWait.
	defaultWait = 60 * time.Second
	maxWait     = 24 * time.Hour
	// minWait is what a wait that is taken up again asks for at least: 0 would
	// mean the default.
	minWait = time.Millisecond
	// minShare is what an attempt gets of its call's time at least.
	minShare = time.Millisecond
	// settled is how long an attempt must have lasted to have been in a queue
	// for certain, so that its connection's end is an interrupted wait.
	settled = 100 * time.Millisecond
	// steady is how long a wait must have lasted for its interruption to be the
	// first again. Those that come sooner grow the pauses.
	steady = 10 * time.Second
	// placeKept is how long the cluster keeps the place of a wait whose connection was
	// lost, and what is granted to it meanwhile.
	placeKept = 2 * time.Second
	// claimWithin bounds the pause after an attempt that may stand in a queue.
	claimWithin = placeKept / 2
)

// course is what a call knows of its attempts.
type course struct {
	policy  *RetryPolicy
	attempt int32     // the number of the next one; only unknown outcomes raise it
	begun   time.Time // of the first that was sent
	started bool      // there was an attempt
	kept    time.Time // until when an interrupted wait has its place; no pass counts before then

	tries     int // passes that failed
	broken    int // passes that did not count, one soon after the other
	leaves    int // how often it has left a silent member
	redirects int
	free      bool     // the next pass does not count
	insists   bool     // no pass counts
	hasPlace  bool     // the last pass ended before kept
	unsure    bool     // an attempt may have been applied, of this call or, as it is numbered, of one before
	noGuess   bool     // the cluster's default wait is not the usual one
	reasons   []reason // of the last pass
}

// reason is why the attempts at some endpoints failed.
type reason struct{ where, why string }

// run carries a call out and counts it. It returns nil when the answer is what
// was asked for, and x has it.
func (c *remote) run(ctx context.Context, x *exchange) *failure {
	begun := c.clock.Now().Add(-c.age(x))
	f := c.attend(ctx, x)
	if !x.quiet {
		c.metrics.ended(x.op, f == nil, c.clock.Now().Sub(begun))
	}
	return f
}

// count counts a call that failed before there was anything to carry out.
func (c *remote) count(op string, f *failure) *failure {
	c.metrics.ended(op, false, 0)
	return f
}

// attend is run without the counting.
func (c *remote) attend(ctx context.Context, x *exchange) *failure {
	if x.streamed == nil { // otherwise the call has begun already
		if f := c.begin(); f != nil {
			return f
		}
	}
	defer c.end()
	callctx.NotifyOfClose(ctx, c.life)
	if x.streamed != nil {
		defer c.endpoints.done(x.streamed.at)
	}
	if x.fault != nil {
		return x.fault
	}
	var f *failure
	if !x.refusedOnStream() {
		f = c.conduct(ctx, c.life, x)
	}
	if f == nil {
		f = x.outcome()
	}
	return f
}

// conduct repeats a call, or a withdrawal, in passes over the endpoints, until it
// is answered, or the policy allows no more, or its life ends.
func (c *remote) conduct(ctx, life context.Context, x *exchange) *failure {
	limited, cancel := c.limit(ctx, life, x)
	defer cancel()
	s := &course{policy: cmp.Or(x.policy, c.policy.Load()), attempt: max(x.first, 1), unsure: x.first > 1}
	s.insists = x.insists && s.policy.MaxRetries > 0
	for {
		s.reasons = nil
		f := nowhere()
		runs := limited.Err() == nil || x.streamed != nil // one that has ended already does nothing, not even connect
		if runs {
			f = c.pass(limited, x, s)
		}
		if f == nil {
			x.unsure = s.unsure
			return nil
		}
		cut := limited.Err() != nil
		if !cut && c.repeats(s, f) {
			pause(limited, c.clock, s.pause(x))
			s.free = false
			if limited.Err() == nil {
				continue
			}
		}
		if runs || s.started {
			c.endpoints.lookUpBehind()
		}
		if f = c.verdict(ctx, life, s, f, cut); s.unsure && !x.reads && !x.isSettledBy(f) {
			f = f.as(outcomeUnknown)
		}
		return f
	}
}

// limit bounds a call: by its request time-out, beside which a wait does not
// count, and by the client's life.
func (c *remote) limit(ctx, life context.Context, x *exchange) (context.Context, context.CancelFunc) {
	limit := c.cfg.RequestTimeout
	if x.wait {
		wait := x.timeout
		if wait <= 0 {
			wait = maxWait
		}
		limit = wait + min(limit, math.MaxInt64-wait)
	}
	ctx, cancel := c.clock.WithTimeout(ctx, limit-c.age(x))
	stop := context.AfterFunc(life, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// pass tries one endpoint after the other, and goes to the leader if one names
// it. It returns nil when one has answered.
func (c *remote) pass(ctx context.Context, x *exchange, s *course) (failed *failure) {
	targets := c.targets(ctx, x, s)
	failed = nowhere()
	redirected := false
	for len(targets) > 0 && (ctx.Err() == nil || x.streamed != nil) {
		e := targets[0]
		targets = targets[1:]
		if s.started && !redirected && c.metrics != nil && !x.quiet {
			c.metrics.IncrRetry(x.op)
		}
		s.started, redirected = true, false
		f := c.try(ctx, x, s, e, len(targets))
		if f == nil {
			return nil
		}
		if x.reads {
			f = f.as(outcomeNotProposed)
		}
		s.note(x, e, f)
		failed = worse(failed, f)
		if ctx.Err() != nil || !s.goesOn(f) {
			return f
		}
		if s.waitsOut(x, f) && !s.policy.repeats(f.code) { // this member answers; the next one may hang
			return f
		}
		targets = c.remaining(ctx, x, s, e, f, targets)
		if to := c.redirect(ctx, x, s, e, f); to != nil {
			targets = slices.DeleteFunc(targets, func(t *endpoint) bool { return slices.Contains(to, t) })
			targets = append(to, targets...)
			redirected = f.serves == nil
		}
	}
	return failed
}

// remaining returns the endpoints that a pass tries next, after an attempt at e has failed.
// A wait must claim its place again soon, so it must not dial a member that is down:
//
//   - After a long attempt, the old order is out of date. The endpoints are ranked again.
//   - After a short one, the pass skips those that are not connected, if another pass follows.
func (c *remote) remaining(ctx context.Context, x *exchange, s *course, e *endpoint, f *failure, targets []*endpoint) []*endpoint {
	interrupted := x.wait && f.unknown() && f.serves == nil && x.took >= claimWithin
	if interrupted && len(targets) > 0 {
		s.reasons = []reason{{e.label(), f.reason()}} // such a pass can last for hours
		return c.endpoints.after(ctx, e, targets, x.lane)
	}
	if x.wait && s.unsure && s.again(f) {
		ready := slices.DeleteFunc(slices.Clone(targets), func(t *endpoint) bool { return !t.ready(x.lane) })
		if len(ready) == 0 || !c.endpoints.isSilent(ready[0]) { // a silent member only looks connected
			return ready
		}
	}
	return targets
}

// repeats reports whether a failed pass is repeated. It hurries the endpoints for that, or for
// the next call if there are no repeats. After a last repeat it does not: that would use up
// the next call's turn to hurry.
func (c *remote) repeats(s *course, f *failure) bool {
	s.hasPlace = c.clock.Now().Before(s.kept)
	if s.hasPlace { // the usual look-up would come too late to keep the place
		c.endpoints.lookUpBehind()
	}
	again := s.again(f)
	if again || s.tries == 0 {
		c.endpoints.hurry()
	}
	return again
}

// try makes an attempt. It makes another if the stream has declined the call, or if a repeat
// has got the length of its wait wrong.
func (c *remote) try(ctx context.Context, x *exchange, s *course, e *endpoint, others int) *failure {
	for {
		f := c.attempt(ctx, x, s, e, others)
		if f != declined && !s.dropsGuess(x, f) && !(f == nil && c.cutShort(x, s)) {
			return f
		}
	}
}

// dropsGuess reports whether the cluster has refused what leftOfWait took for the rest of
// its default wait. Later attempts then ask for the default.
func (s *course) dropsGuess(x *exchange, f *failure) bool {
	if f == nil || f.details["field"] != "wait_timeout" || x.timeout != 0 || !s.unsure || s.noGuess {
		return false
	}
	s.noGuess = true
	return true
}

// cutShort reports whether a plain wait has timed out before its time. A repeat does not
// extend the waiter that it finds, which may be another call's.
func (c *remote) cutShort(x *exchange, s *course) bool {
	timedOut := x.plain && x.refusal != nil && x.refusal.code == pb.ErrorCode_TIMEOUT
	return timedOut && x.timeout > 0 && !s.begun.IsZero() && c.leftOfWait(x, s) > settled
}

// targets are the endpoints of a pass, in their order.
func (c *remote) targets(ctx context.Context, x *exchange, s *course) []*endpoint {
	if x.only != nil {
		return []*endpoint{x.only}
	}
	if x.streamed != nil {
		return c.endpoints.beginningWith(x.streamed.at, x.lane)
	}
	return c.endpoints.choose(ctx, x.lane, x.itself, s.tries > 0)
}

// age is how long the attempt on the stream has taken so far; 0 without one.
func (c *remote) age(x *exchange) time.Duration {
	if x.streamed == nil {
		return 0
	}
	return c.clock.Now().Sub(x.streamed.sent)
}

// nowhere is what a pass fails with that had no endpoint to try.
func nowhere() *failure {
	return failed(pb.ErrorCode_UNAVAILABLE, outcomeNotProposed, "no endpoint could be tried")
}

// worse picks the failure that tells more of two of a pass: what a member said,
// rather than that another cannot be reached; among equals the later. The pause after
// a recovery tells most: it is the leader's answer, and Hold waits for its end.
func worse(a, b *failure) *failure {
	if a.sent && !b.sent || a.details["recovery"] != "" {
		return a
	}
	return b
}

// redirect is where an answer sends the call: nil to go on as before.
func (c *remote) redirect(ctx context.Context, x *exchange, s *course, from *endpoint, f *failure) []*endpoint {
	if f.serves != nil && f.serves.isFull(x.lane) {
		return c.endpoints.choose(ctx, x.lane, x.itself, false)
	}
	if f.serves != nil {
		return []*endpoint{f.serves}
	}
	if f.leader == "" || f.leader == from.name || s.redirects >= maxRedirects {
		return nil
	}
	to := c.endpoints.at(f.leader)
	if to == nil {
		return nil
	}
	if s.redirects > 0 { // two members that point at each other
		pause(ctx, c.clock, s.bounded(x, s.policy.pause(s.redirects-1)))
	}
	s.redirects++
	if c.metrics != nil && !x.quiet {
		c.metrics.IncrLeaderRedirect()
	}
	return to
}

// left is what is left of the wait that the caller asked for, and of ctx, if the caller
// wants the answer before that ends.
func (c *remote) left(ctx context.Context, x *exchange, s *course) time.Duration {
	left := c.leftOfWait(x, s)
	if deadline, ok := ctx.Deadline(); ok && x.wait && ctx.Value(inTimeKey{}) != nil {
		left = min(left, shortOf(deadline.Sub(c.clock.Now())))
	}
	return left
}

// leftOfWait is what is left of the wait that the caller asked for.
func (c *remote) leftOfWait(x *exchange, s *course) time.Duration {
	if s.begun.IsZero() || !x.wait {
		return x.timeout
	}
	waited := c.clock.Now().Sub(s.begun)
	switch {
	case x.timeout > 0:
		return max(x.timeout-waited, minWait)
	case waited < defaultWait && s.resumesDefault(x): // a guess, for members that do not know the field waited
		return defaultWait - waited
	}
	return x.timeout // only the cluster knows its default
}

// resumesDefault reports whether the next attempt asks for the rest of the cluster's default
// wait, because an earlier one may have waited.
func (s *course) resumesDefault(x *exchange) bool {
	return x.wait && x.timeout == 0 && s.unsure && !s.noGuess && !s.begun.IsZero()
}

// share bounds one attempt, so that a member that has stopped does not cost the
// whole time of the call when others could still answer it.
func (c *remote) share(ctx context.Context, x *exchange, s *course, others int) time.Duration {
	if x.wait || others == 0 || s.policy.MaxRetries == 0 || !s.policy.repeats(pb.ErrorCode_TIMEOUT) {
		return 0
	}
	share := c.cfg.RequestTimeout / 2
	if deadline, ok := ctx.Deadline(); ok {
		share = min(share, deadline.Sub(c.clock.Now())/2+c.age(x)/2) // halve each: the sum can overflow
	}
	return max(share, minShare)
}

// note takes a failed attempt in.
func (s *course) note(x *exchange, e *endpoint, f *failure) {
	s.explain(e.label(), f.reason())
	if !f.sent {
		return
	}
	if s.begun.IsZero() {
		s.begun = x.sent
	}
	if s.waitsOut(x, f) {
		s.free = true
	}
	// Only an attempt that may have been applied counts. The table remembers that a limit has
	// refused a repeat, and would refuse all further ones even when there is room.
	if !f.unknown() {
		return
	}
	if s.attempt < math.MaxInt32 {
		s.attempt++
	}
	s.unsure = true
	if x.wait && (x.took >= settled || f.serves != nil) {
		s.tries, s.free = 0, true // the wait was interrupted: it has kept its place
		s.kept = x.sent.Add(x.took + placeKept)
		if x.took >= steady {
			s.broken = 0
		}
	}
}

// waitsOut reports whether f is a rate limit that the call waits out.
func (s *course) waitsOut(x *exchange, f *failure) bool {
	return x.continues && f.sent && f.code == pb.ErrorCode_RATE_LIMITED && s.policy.MaxRetries > 0
}

// explain notes why an endpoint failed, and says once what several have in common.
func (s *course) explain(where, why string) {
	for i := range s.reasons {
		if s.reasons[i].why == why {
			s.reasons[i].where += ", " + where
			return
		}
	}
	s.reasons = append(s.reasons, reason{where, why})
}

// told is why the last pass failed, in words.
func (s *course) told() string {
	said := make([]string, len(s.reasons))
	for i, r := range s.reasons {
		said[i] = r.where + ": " + r.why
	}
	return strings.Join(said, "; ")
}

// pause is how long to wait after a pass that failed; it counts the pass.
func (s *course) pause(x *exchange) time.Duration {
	if s.hasPlace && !s.free {
		return s.bounded(x, max(s.policy.pause(0), wakeInterval))
	}
	n := &s.tries
	if s.free {
		n = &s.broken
	}
	d := s.policy.pause(*n)
	*n++
	if x.hurries && s.unsure && s.tries == 1 {
		return 0 // a leader that handed over may have held it back, and the TTL runs again
	}
	return s.bounded(x, d)
}

// bounded cuts a pause so that a place in a queue that an attempt may have is claimed
// while it is kept, whatever became of those after it.
func (s *course) bounded(x *exchange, d time.Duration) time.Duration {
	if x.wait && s.unsure {
		return min(d, claimWithin)
	}
	return d
}

// goesOn reports whether the pass goes on to another endpoint. What never left
// this process always may. What may have been applied is repeated only where the
// policy has repeats at all.
func (s *course) goesOn(f *failure) bool {
	switch {
	case f.final:
		return false
	case !f.sent, f.code == pb.ErrorCode_NOT_LEADER, s.free:
		return true
	case f.unknown() && s.policy.MaxRetries == 0:
		return false
	}
	return s.policy.repeats(f.code)
}

// again reports whether another pass may follow on one that ended so.
func (s *course) again(f *failure) bool {
	if f.final {
		return false
	}
	return s.free || (s.insists || s.tries < s.policy.MaxRetries) && s.policy.repeats(f.code)
}

// verdict is what the failure of the last pass means for the call; cut says that
// the pass was broken off because the time of the call was over.
func (c *remote) verdict(ctx, life context.Context, s *course, f *failure, cut bool) *failure {
	late := f.code == pb.ErrorCode_TIMEOUT && !f.final && c.passes(ctx)
	switch {
	case life.Err() != nil:
		return closedBefore()
	case ctx.Err() != nil && (cut || late):
		return endedBy(ctx.Err())
	case cut && len(s.reasons) == 0:
		return failed(pb.ErrorCode_TIMEOUT, outcomeNotProposed, "no endpoint was connected within the request time-out")
	case f.final:
		return f
	}
	told := *f
	told.message = s.told()
	told.cause = ctx.Err() // it ended between two passes
	return &told
}

// passes reports whether the deadline of ctx is about to pass, and waits for it:
// a member learns of it, and may find it passed a moment before this process
// does.
func (c *remote) passes(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	if !ok || deadline.Sub(c.clock.Now()) > deadlineSkew {
		return false
	}
	<-ctx.Done()
	return true
}

// deadlineSkew is how much sooner than here a deadline may pass at a member.
const deadlineSkew = 100 * time.Millisecond

// pause waits, at most as long as ctx.
func pause(ctx context.Context, clk clock.Clock, d time.Duration) {
	timer := clk.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}

// reason is f in the words that stand behind an endpoint's name.
func (f *failure) reason() string {
	if err := ErrorFromCode(f.code); err != nil {
		if text := f.text(err); text != "" {
			return text
		}
	}
	return f.code.String()
}
