package localclient

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/failure"
	"github.com/raftlock/raftlock/pb"
)

// claimWithin is how long a call that may be detached pauses at most: half of
// detachWindow.
const claimWithin = time.Second

// maxAttempt bounds a caller's number of an attempt, so that repeats cannot overflow it.
const maxAttempt = 1 << 30

// run proposes a command and repeats it as far as the policy allows. It returns
// the attempt that was answered, to be released by the caller, or the error and
// the outcome that its details tell.
func (c *localClient) run(ctx context.Context, op string, cmd *command.Command) (a *replica.Call, outcome string, err error) {
	return c.runWith(ctx, op, cmd, runOptions{})
}

// runOptions are what few commands need.
type runOptions struct {
	forced bool      // see replica.Call.Forced
	begun  time.Time // when the request timeout has begun; zero means now
}

func (c *localClient) runWith(ctx context.Context, op string, cmd *command.Command, opts runOptions) (a *replica.Call, outcome string, err error) {
	if c.closed.Load() {
		return nil, clientClosed.Outcome(), ErrorOf(op, clientClosed, nil)
	}
	if f := replica.CheckInput(cmd); f != nil {
		return nil, f.Outcome(), ErrorOf(op, f, nil)
	}
	m := c.member
	r := repeats{member: m, policy: c.policy.Load(), timeout: cmd.Timeout, first: cmd.Attempt, patience: m.loop.Patience(), begun: opts.begun}
	for {
		a = r.newAttempt(cmd)
		a.Forced = opts.forced
		before := m.loop.Slept()
		f, ctxErr := m.loop.Await(ctx, a)
		if f == nil && r.cutShort(&a.Reply.Result, cmd) {
			m.loop.Recycle(a)
			continue
		}
		if f == nil {
			a.Reply.Unsure = r.unsure
			m.countSuspends(&a.Reply, a.Reply.At, before)
			return a, "", nil
		}
		r.cutOff = r.queued && (leaderLost(f) || leaderStalls(f) && !callctx.IsRemote(ctx))
		f = r.note(f, a, cmd)
		if ctxErr == nil && r.again(f, cmd) {
			var inTime bool
			if inTime, ctxErr = r.rest(ctx, f, cmd); inTime && ctxErr == nil {
				continue
			}
		}
		return nil, f.Outcome(), ErrorOf(op, f, ctxErr)
	}
}

// repeats is what a call knows of its failed attempts.
type repeats struct {
	member   *Member
	policy   *client.RetryPolicy
	timeout  command.Span // the wait that the caller asked for
	first    int32        // the caller's number of the first attempt
	patience time.Duration
	begun    time.Time // of the first attempt
	tries    int
	unsure   bool // an attempt may have been applied
	queued   bool // an attempt has stood in the lock's queue
	cutOff   bool // the last attempt came to claim that place, and its leader was lost or stalled
}

// newAttempt makes the next attempt. A repeat gets only the rest of the request timeout. A wait
// that returns to its queue gets all of it: its time there may have been paused.
func (r *repeats) newAttempt(cmd *command.Command) *replica.Call {
	m := r.member
	a := m.loop.NewCall(r.patience)
	a.Cmd, a.Resumes = *cmd, r.queued
	a.Refusal = m.cfg.Limits.Check(cmd)
	if !r.begun.IsZero() && !r.queued {
		a.Spent = max(0, r.spent(cmd))
		a.Patience = min(a.Patience, m.cfg.RequestTimeout-a.Spent)
	}
	return a
}

// spent is how much of the request timeout the call has used. That does not count the wait,
// so it is negative while some of the wait is left.
func (r *repeats) spent(cmd *command.Command) time.Duration {
	spent := r.member.life.Clock.Now().Sub(r.begun)
	if cmd.Wait && r.timeout >= 0 {
		spent -= time.Duration(r.wanted())
	}
	return spent
}

// note takes a failure in, and returns what it means after those before it.
func (r *repeats) note(f *failure.Failure, a *replica.Call, cmd *command.Command) *failure.Failure {
	if r.begun.IsZero() {
		if r.begun = a.FirstArrival(); r.begun.IsZero() { // it did not get as far as the loop
			r.begun = r.member.life.Clock.Now()
		}
		r.begun = r.begun.Add(-a.Spent) // it may have waited for the first start
	}
	switch {
	case f.Outcome() == failure.OutcomeUnknown:
		// Only now may another attempt find the traces of an earlier one.
		r.unsure = true
		cmd.Attempt++
	case r.unsure && f.Outcome() == failure.OutcomeNotProposed:
		f = f.StillUnknown()
	}
	if r.member.life.Ctx.Err() != nil {
		f = f.AtClosing()
	}
	return f
}

func leaderLost(f *failure.Failure) bool {
	return f.Code == pb.ErrorCode_UNAVAILABLE && f.Outcome() == failure.OutcomeUnknown
}

// leaderStalls reports whether the leader has let the time of an attempt pass. The failure may
// be a copy from another member. A remote caller must hear of it: the fault may be this member's.
func leaderStalls(f *failure.Failure) bool {
	return f.Code == pb.ErrorCode_TIMEOUT && f.Outcome() == failure.OutcomeUnknown || f.Message == failure.NotProposed.Message
}

// again reports whether the call may be made again. One whose wait was
// interrupted always may: it keeps its place, and what is left of its wait.
// Its claim often goes to the old leader first, so a lost claim costs no retry either.
func (r *repeats) again(f *failure.Failure, cmd *command.Command) bool {
	spent, limit := r.spent(cmd), r.member.cfg.RequestTimeout
	if cmd.Wait && r.timeout >= 0 { // a negative one stays, and the leader refuses it
		cmd.Timeout = max(-command.Span(spent), replica.MinWait)
	}
	if r.queued = r.queued || f.Interrupted; r.queued {
		r.patience = time.Duration(cmd.Timeout) + limit
	}
	switch {
	case f.Closed:
		return false
	case f.Interrupted:
		r.tries = 0 // it had reached the queue, so its earlier failures are over
		return true
	case spent >= limit:
		return false
	case r.cutOff, crowdedOut(f, cmd):
		return true
	}
	return r.tries < r.policy.MaxRetries && slices.Contains(r.policy.RetryableErrors, f.Code)
}

// wanted is how long the caller wants to wait.
func (r *repeats) wanted() command.Span {
	return cmp.Or(r.timeout, command.Span(r.member.cfg.Limits.DefaultWait))
}

// cutShort reports whether a plain wait has timed out before its time, and gives cmd the
// rest. A repeat does not extend the waiter that it finds, which may be another call's.
func (r *repeats) cutShort(res *command.Result, cmd *command.Command) bool {
	if res.Code != pb.ErrorCode_TIMEOUT || cmd.Request != "" || !r.unsure || r.first > 1 {
		return false
	}
	cmd.Timeout = r.wanted() - command.Span(r.member.life.Clock.Now().Sub(r.begun))
	return cmd.Timeout > replica.MinWait
}

// crowdedOut reports whether a wait found no room when it returned to claim its place.
// After a leader change all waits return at once, and they may be more than Limits.Pending.
// A remote client's wait may have had its place through another member.
func crowdedOut(f *failure.Failure, cmd *command.Command) bool {
	return cmd.Wait && cmd.Attempt > 1 && f.Code == pb.ErrorCode_RATE_LIMITED
}

// rest pauses before the repeat after a failure. It reports false, at once, if the request
// timeout would end first. A wait that returns to its queue does not pause.
func (r *repeats) rest(ctx context.Context, f *failure.Failure, cmd *command.Command) (inTime bool, _ error) {
	if f.Interrupted || r.cutOff {
		return true, nil
	}
	pause := r.pause(f, cmd)
	if r.spent(cmd) >= r.member.cfg.RequestTimeout-pause {
		return false, nil
	}
	return true, r.member.life.Pause(ctx, pause)
}

// pause is how long to wait before the repeat after a failure; it counts the
// repeat. A call that may stand in a queue, unknown to its member, comes back
// while its place is kept, whatever the policy says.
func (r *repeats) pause(f *failure.Failure, cmd *command.Command) time.Duration {
	if crowdedOut(f, cmd) {
		return rand.N(claimWithin / 2) // at random, or all would return at once again
	}
	d := backoff(r.policy, r.tries)
	r.tries++
	if cmd.Kind == command.Renew && f.Code != pb.ErrorCode_RATE_LIMITED {
		return 0 // a leader that handed over may have held it back, and the TTL runs again
	}
	if cmd.Wait && f.Outcome() == failure.OutcomeUnknown {
		d = min(d, claimWithin)
	}
	return d
}

// countSuspends corrects a reply if the machine was suspended since loop.Slept was before, and
// reports that. Nobody knows then how old the reply is. It counts from an instant, less the suspends.
func (m *Member) countSuspends(rep *replica.Reply, from time.Time, before time.Duration) bool {
	slept := m.loop.Slept() - before
	if slept > 0 {
		rep.At, rep.Timed = from.Add(-slept), false
	}
	return slept > 0
}

// read makes a linearizable read, which may be repeated until the request timeout ends. After a
// suspend it begins anew, but only once: many suspends must not starve it.
// A listing that succeeds keeps its place: the caller must call endListing.
func (c *localClient) read(ctx context.Context, op string, kind replica.ReadKind, about *client.GetLockInfoRequest) (replica.Reply, error) {
	if c.closed.Load() {
		return replica.Reply{}, ErrorOf(op, clientClosed, nil)
	}
	m, policy := c.member, c.policy.Load()
	before, second := m.loop.Slept(), false
	begun, limit := m.life.Clock.Now(), m.cfg.RequestTimeout
	for tries := 0; ; {
		rep, f, ctxErr := m.readOnce(ctx, kind, about, m.life.Clock.Now().Sub(begun))
		if f == nil {
			if !m.countSuspends(&rep, rep.At, before) || second {
				return rep, nil
			}
			if isListing(kind, about) {
				m.endListing(ctx)
			}
			before, second, tries, begun = m.loop.Slept(), true, 0, m.life.Clock.Now()
			continue
		}
		if m.life.Ctx.Err() != nil {
			f = f.AtClosing()
		}
		if ctxErr != nil || !mayRepeatRead(kind, f) || tries >= policy.MaxRetries || !slices.Contains(policy.RetryableErrors, f.Code) {
			return replica.Reply{}, ErrorOf(op, f, ctxErr)
		}
		pause := backoff(policy, tries)
		if m.life.Clock.Now().Sub(begun) >= limit-pause {
			return replica.Reply{}, ErrorOf(op, f, nil)
		}
		if err := m.life.Pause(ctx, pause); err != nil {
			return replica.Reply{}, ErrorOf(op, f, err)
		}
		tries++
	}
}

// isListing reports whether a read needs a place among the listings.
func isListing(kind replica.ReadKind, about *client.GetLockInfoRequest) bool {
	return kind == replica.ReadTable || about.IncludeWaiters
}

// readOnce makes one attempt of a read, which has spent some of its request timeout.
// A listing waits for its place first, and gives it back if the attempt fails.
func (m *Member) readOnce(ctx context.Context, kind replica.ReadKind, about *client.GetLockInfoRequest, spent time.Duration) (replica.Reply, *failure.Failure, error) {
	patience := func() time.Duration { return min(m.loop.Patience(), m.cfg.RequestTimeout-spent) }
	if isListing(kind, about) {
		begun := m.life.Clock.Now()
		if f, err := m.beginListing(ctx, patience()); f != nil {
			return replica.Reply{}, f, err
		}
		spent += m.life.Clock.Now().Sub(begun)
	}
	a := m.loop.NewCall(patience())
	a.Read, a.Cmd.Lock, a.Cmd.Version, a.WithWaiters, a.Spent = kind, about.LockID, about.Version, about.IncludeWaiters, spent
	sent := m.life.Clock.Now()
	if f, err := m.loop.Await(ctx, a); f != nil {
		if isListing(kind, about) {
			m.endListing(ctx)
		}
		return replica.Reply{}, f, err
	}
	rep := a.Reply
	rep.At = sent
	m.loop.Recycle(a)
	return rep, nil, nil
}

// mayRepeatRead reports whether a read may be repeated after a failure. The end of a grant is not
// asked again of a member that is behind: the TTL is running, and the leader can tell the end.
func mayRepeatRead(kind replica.ReadKind, f *failure.Failure) bool {
	behind := f == failure.DiskHangs || f == failure.ReadTimedOut
	return !f.Closed && (kind != replica.ReadEnd || !behind)
}

// runningOn is the client for a further step of a call that is under way. Close does not
// end such a call.
func (c *localClient) runningOn() *localClient {
	open := &localClient{member: c.member}
	open.policy.Store(c.policy.Load())
	return open
}

// confirm asks once more how long a grant has left, when the answer could not
// say so: it had waited elsewhere, its leader was not serving, or this machine was
// suspended. A grant that cannot be confirmed, or is gone, counts as having nothing
// left. It reports whether the question was answered.
func (c *localClient) confirm(ctx context.Context, rep *replica.Reply) (answered bool) {
	if rep.Timed {
		return true
	}
	rep.Remaining = 0
	grant := &rep.Result.Lock
	now, err := c.runningOn().read(ctx, "Acquire", replica.ReadEnd, &client.GetLockInfoRequest{LockID: grant.ID, Version: grant.Version})
	if err != nil {
		return false
	}
	if now.Result.Lock.Version == grant.Version && now.Result.Lock.Held() {
		rep.At, rep.Remaining, rep.Timed = now.At, command.Span(max(0, now.Result.Lock.End-now.Now)), true
	}
	return true
}

// confirmGrant is confirm for an Acquire, which has a second way to ask.
func (c *localClient) confirmGrant(ctx context.Context, acquire *command.Command, rep *replica.Reply) {
	if rep.Timed {
		return
	}
	if asked := c.member.life.Clock.Now(); !c.confirm(ctx, rep) {
		c.confirmAgain(ctx, acquire, rep, asked)
	}
}

// confirmAgain is confirm where this member cannot read, as when its disk hangs:
// the same call, made once more without waiting, is answered with the grant that
// it has. It must not be made for a grant that is gone: it would take the lock anew.
// Its request timeout counts from asked, but it always gets time for one attempt.
func (c *localClient) confirmAgain(ctx context.Context, acquire *command.Command, rep *replica.Reply, asked time.Time) {
	m := c.member
	now := m.life.Clock.Now()
	spent := min(now.Sub(asked), m.cfg.RequestTimeout-m.loop.Patience())
	cmd := *acquire
	cmd.Wait, cmd.Timeout, cmd.Attempt = false, 0, max(cmd.Attempt, 1)+1
	a, _, err := c.runningOn().runWith(ctx, "Acquire", &cmd, runOptions{begun: now.Add(-spent)})
	if err != nil {
		return
	}
	defer c.member.loop.Recycle(a)
	if a.Reply.Timed && a.Reply.Result.Code == pb.ErrorCode_OK {
		*rep = a.Reply
	}
}

// backoff is the pause before the repeat after tries repeats.
func backoff(p *client.RetryPolicy, tries int) time.Duration {
	d := float64(p.InitialBackoff)
	for range tries {
		d *= p.BackoffMultiplier
	}
	longest := float64(p.MaxBackoff)
	d = min(d, longest) * (1 + p.JitterFactor*(2*rand.Float64()-1))
	if d >= longest {
		return p.MaxBackoff
	}
	return time.Duration(d)
}

func lostConnection(ctx context.Context) bool {
	return errors.Is(context.Cause(ctx), callctx.ErrConnectionLost)
}
