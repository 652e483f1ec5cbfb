package grpcclient

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// maxRedirects bounds how often one call follows a member to the leader that it names.
const maxRedirects = 5

// routeState is a call's way over the endpoints. A round tries each of them once.
type routeState struct {
	at      *endpoint   // of the attempt; nil between rounds
	rest    []*endpoint // of the round
	others  int         // the endpoints besides that of tryFast, which leaves rest empty
	moveTo  *endpoint   // takes over an attempt that this client has ended; it may be at
	doubted *endpoint   // becomes suspect if another one answers
	reasons []reason    // of the round
	cutOff  bool        // the call's time or context has ended the round

	rounds, redirects, moves int
}

// reason is why the attempts at some endpoints failed.
type reason struct {
	where, why string
	answered   bool // by a member
}

// choose begins a round, unless one is under way. It returns false if the call is over.
func (x *exchange) choose(ctx context.Context) bool {
	if x.at != nil {
		return true
	}
	if x.reasons = nil; ctx.Err() != nil || x.life.Err() != nil {
		return false // such a call does not even connect
	}
	x.rounds++
	if only := x.only(ctx); only != nil {
		x.rest = []*endpoint{only}
	} else {
		x.rest = x.client.pool.choose(ctx, x.lane, x.asksMember(), x.Retries > 0)
	}
	return x.advance(x.rounds > 1)
}

// only returns the endpoint of a hedged renewal, and nil for any other call.
func (x *exchange) only(ctx context.Context) *endpoint {
	if x.Op != retry.Renew {
		return nil
	}
	if e, ok := callctx.OptionsOf(ctx).Only.(*endpoint); ok && slices.Contains(x.client.pool.snapshot(), e) {
		return e
	}
	return nil // a wrapper may have turned to this client from another
}

// advance moves to the next endpoint of the round.
func (x *exchange) advance(isRetry bool) bool {
	if len(x.rest) == 0 || x.bounded.Err() != nil {
		return false
	}
	x.at, x.rest, x.moveTo = x.rest[0], x.rest[1:], nil
	if m := x.client.cfg.Metrics; isRetry && m != nil && !x.Quiet {
		m.IncrRetry(string(x.Op))
	}
	return true
}

func (x *exchange) next(_ context.Context, f *failure.Failure) bool {
	if x.waitsOut(f) && !x.Policy.Lists(f.Code) { // this member answers; the next one may hang
		return false
	}
	x.rest = x.remaining(f)
	to := x.redirect(f)
	x.rest = append(to, slices.DeleteFunc(x.rest, func(e *endpoint) bool { return slices.Contains(to, e) })...)
	return x.advance(to == nil || x.moveTo != nil && x.moveTo != x.at)
}

// remaining returns the endpoints that a round tries next.
// A wait must claim its place again soon, so it must not dial a member that is down:
//
//   - After a long attempt, the old order is out of date. The endpoints are ranked again.
//   - After a short one, the round skips those that are not connected, if another round follows.
func (x *exchange) remaining(f *failure.Failure) []*endpoint {
	if x.moveTo == x.at {
		x.reasons = nil // nothing has failed, and such a round can last for hours
	}
	if f.Interrupted && x.moveTo == nil && x.took >= retry.ClaimWithin && len(x.rest) > 0 {
		x.reasons = nil // such a round can last for hours
		x.noteFailure(f)
		return x.client.pool.after(x.bounded, x.at, x.rest, x.lane)
	}
	if x.Wait > 0 && x.Unsure && x.WillRetry(f) {
		ready := slices.DeleteFunc(slices.Clone(x.rest), func(e *endpoint) bool { return !e.ready(x.lane) })
		if len(ready) == 0 || ready[0].health.at(x.Clock.Now()).condition != silent { // that only looks connected
			return ready
		}
	}
	return x.rest
}

// redirect is where a failure sends the call: nil to go on as before.
func (x *exchange) redirect(f *failure.Failure) []*endpoint {
	c, leader := x.client, f.Details["leader_address"]
	switch {
	case x.moveTo != nil && x.moveTo.isFull(x.lane):
		return c.pool.choose(x.bounded, x.lane, x.asksMember(), false)
	case x.moveTo != nil:
		return []*endpoint{x.moveTo}
	case f.Code != pb.ErrorCode_NOT_LEADER || leader == x.at.name || x.redirects >= maxRedirects:
		return nil
	}
	to := c.pool.at(leader)
	if to == nil {
		return nil
	}
	if x.redirects > 0 { // two members that point at each other
		c.clock.Sleep(x.bounded, x.Bounded(x.Policy.Pause(x.redirects-1)))
	}
	x.redirects++
	if c.cfg.Metrics != nil && !x.Quiet {
		c.cfg.Metrics.IncrLeaderRedirect()
	}
	return to
}

// endRound hurries the endpoints for the next round, or for the next call if there are no retries.
// After a last retry it does not: that would use up the next call's turn to hurry.
func (x *exchange) endRound(again bool) {
	if x.at, x.cutOff = nil, x.bounded.Err() != nil; x.cutOff {
		return
	}
	if x.HasPlace() { // the usual look-up would come too late to keep the place
		x.client.pool.lookUpBehind()
	}
	if again || x.Retries == 0 {
		x.client.pool.hurry()
	}
}

// noteFailure notes why an endpoint failed, and says once what several have in common.
func (x *exchange) noteFailure(f *failure.Failure) {
	s, why := &x.routeState, x.client.cfg.ReasonOf(f)
	if why == "" && f.Code == pb.ErrorCode_NO_LEADER {
		why = "no leader is known"
	}
	why = cmp.Or(why, f.Code.String())
	if i := slices.IndexFunc(s.reasons, func(r reason) bool { return r.why == why }); i >= 0 {
		s.reasons[i].where += ", " + s.at.String()
		return
	}
	s.reasons = append(s.reasons, reason{s.at.String(), why, f.Answered})
}

func (s *routeState) describeRound() string {
	said := make([]string, len(s.reasons))
	for i, r := range s.reasons {
		said[i] = r.where + ": " + r.why
	}
	return strings.Join(said, "; ")
}
