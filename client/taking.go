package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/pb"
)

// How Hold and Do get their lock, and what they say when they do not.

const (
	// early is how long before the end of a wait the cluster is asked to answer; for a
	// short wait it is a quarter of that.
	early = 250 * time.Millisecond
	// holdPause is the pause after a failure of the cluster, while there is time.
	holdPause = 100 * time.Millisecond
)

// take takes one lock. With WithWait it tries until that time has passed since begun,
// whatever keeps the cluster from answering.
func (o *holdOptions) take(ctx context.Context, c RaftLockClient, begun time.Time) (*lease, error) {
	if o.req.WaitTimeout != 0 {
		return o.takeWithin(ctx, c, begun)
	}
	own, unknown := clock.Of(c), false
	l, err := o.takeBefore(ctx, c)
	// The cluster limits a wait, 24 h by default. After a recovery it takes none for a while.
	// A wrapper may give each call a timeout.
	for (waitIsOver(err) || o.req.Wait && (isPaused(err) || missedGrant(err) || metDeadline(err))) && ctx.Err() == nil {
		unknown = unknown || isPaused(err) && errors.Is(err, ErrOutcomeUnknown) // no withdrawal ends a recovered grant
		if pause(ctx, own, holdPause); ctx.Err() != nil {
			err = endedAfter(ctx, err)
			break
		}
		l, err = o.takeBefore(ctx, c)
	}
	if unknown {
		err = stillUnknown(ctx, err)
	}
	return l, o.explain(err, own.Now().Sub(begun))
}

// takeWithin is take with WithWait. It keeps its claim while that may have a wait or a grant.
func (o *holdOptions) takeWithin(ctx context.Context, c RaftLockClient, begun time.Time) (*lease, error) {
	own := clock.Of(c)
	within := o.req.WaitTimeout
	caller := ctx
	callers, _ := ctx.Deadline()
	ctx, cancel := own.WithTimeout(ctx, within-own.Now().Sub(begun))
	defer cancel()
	ctx = context.WithValue(ctx, inTimeKey{}, true)
	deadline, _ := ctx.Deadline() // the caller's may be earlier
	left, _ := own.Left(ctx)
	longest := min(within, own.Now().Add(left).Sub(begun))
	k, unknown, holder := newClaim(c, &o.req), false, ""
	for {
		k.req.WaitTimeout = waitBefore(caller, own, within-own.Now().Sub(begun))
		l, err := k.acquire(ctx)
		if err == nil {
			return l, nil
		}
		spent := isSpent(ctx, own, err)
		if spent && endsSoon(ctx, own) { // the answer to so short a repeat may come too late
			holder = detailsOf(err)["owner_id"]
		}
		unknown = !spent && (unknown || errors.Is(err, ErrOutcomeUnknown))
		k = o.claimAfter(ctx, k, err, spent)
		if spent || deservesRepeat(ctx, err) {
			if pause(ctx, own, holdPause); ctx.Err() == nil {
				continue
			}
			err = endedAfter(ctx, err)
		}
		err = asTimeout(ctx, err)
		k.giveUp(ctx)
		if unknown {
			err = stillUnknown(ctx, err)
		}
		if deadline.Equal(callers) {
			err = atDeadline(ctx, own, err)
		}
		if !waitIsOver(err) { // the cluster ends a wait a little early, on purpose
			longest = min(longest, own.Now().Sub(begun))
		}
		return nil, o.explain(naming(holder, err), longest)
	}
}

// waitBefore is the wait to ask for if rest is left of WithWait. The deadline of ctx may be sooner.
func waitBefore(ctx context.Context, own clock.Clock, rest time.Duration) time.Duration {
	if left, _ := own.Left(ctx); left > 0 {
		rest = min(rest, left)
	}
	return shortOf(rest)
}

// isSpent reports whether a request has left the queue too soon. A wrapper may give each
// call a timeout. The cluster is then asked for a shorter wait.
func isSpent(ctx context.Context, own clock.Clock, err error) bool {
	left, _ := own.Left(ctx)
	return missedGrant(err) || waitIsOver(err) && left > early
}

// deservesRepeat reports whether an Acquire has failed for a reason that may pass.
func deservesRepeat(ctx context.Context, err error) bool {
	return hasExpired(err) || mayPass(err) || timedOut(err) && !wasEndedBy(ctx, err)
}

// claimAfter returns the claim for a repeat after err: k, or a new one if k is of no use any more.
func (o *holdOptions) claimAfter(ctx context.Context, k *claim, err error, spent bool) *claim {
	if errors.Is(err, ErrOutcomeUnknown) {
		k.req.Attempt = 2 // or more: what matters is that there was another
	}
	// A client may withdraw a call that a wrapper has cancelled. That could end the grant of a repeat.
	if spent || wasCancelled(err) || k.isOver() {
		k.giveUp(ctx)
		return newClaim(k.client, &o.req)
	}
	return k
}

// stillUnknown is the error of a call after one that may have left a grant. A client in process
// tells only of the later call, and may say that nothing was proposed.
func stillUnknown(ctx context.Context, err error) error {
	e, ok := errors.AsType[*ClientError](err)
	if !ok || e.Details[detailOutcome] != outcomeNotProposed {
		return err
	}
	f := &failure{code: e.Code, cause: e.Err}
	if wasEndedBy(ctx, err) {
		f = endedBy(ctx.Err()) // ErrLeaderUnavailable must go: it says that nothing was proposed
	} else if errors.Is(e, ErrLeaderUnavailable) {
		f = &failure{code: e.Code, message: reasonOf(e)}
	}
	f.details = e.Details
	return f.as(outcomeUnknown).err(e.Op)
}

// takeBefore takes the lock in the time that ctx leaves.
func (o *holdOptions) takeBefore(ctx context.Context, c RaftLockClient) (*lease, error) {
	req := o.req
	left, ok := clock.Of(c).Left(ctx)
	if !req.Wait || !ok || left <= 0 || left >= longestWait {
		return o.takeUnhurried(ctx, c)
	}
	req.WaitTimeout = shortOf(left)
	l, err := newClaim(c, &req).acquireOnce(context.WithValue(ctx, inTimeKey{}, true))
	if _, tooLong := longestAllowed(err); tooLong {
		return o.takeUnhurried(ctx, c)
	}
	return l, atDeadline(ctx, clock.Of(c), err)
}

// atDeadline is for a wait that the cluster has ended just before the caller's deadline. It waits
// for that deadline, and adds it to the error.
func atDeadline(ctx context.Context, own clock.Clock, err error) error {
	// The deadline stands still while the machine sleeps. If it is still far, take waits again.
	e, ok := errors.AsType[*ClientError](err)
	if !ok || !waitIsOver(err) || !endsSoon(ctx, own) || wasEndedBy(ctx, err) {
		return err
	}
	<-ctx.Done() // in a moment
	return NewClientError(e.Op, fmt.Errorf("%w: %w", e.Err, ctx.Err()), e.Code, e.Details)
}

// endsSoon reports whether the deadline of ctx is too near for another wait.
func endsSoon(ctx context.Context, own clock.Clock) bool {
	left, _ := own.Left(ctx)
	return left <= 2*early
}

// takeUnhurried takes the lock with the longest wait that the cluster allows. The cluster
// does not count time without a leader, so the client may give that wait up first. Then
// takeUnhurried begins another.
func (o *holdOptions) takeUnhurried(ctx context.Context, c RaftLockClient) (*lease, error) {
	own := clock.Of(c)
	for {
		k, asked := newClaim(c, &o.req), own.Now()
		l, err := k.acquireOnce(ctx)
		if !k.req.Wait || !gaveUp(err) || ctx.Err() != nil || own.Now().Sub(asked) < k.req.WaitTimeout {
			return l, err
		}
	}
}

// gaveUp reports whether a call has timed out without an answer.
func gaveUp(err error) bool {
	return errors.Is(err, ErrTimeout) && errors.Is(err, ErrOutcomeUnknown)
}

// metDeadline reports whether a deadline has ended a call that may have been in the queue.
// A call that reached no member is an outage.
func metDeadline(err error) bool { return gaveUp(err) && errors.Is(err, context.DeadlineExceeded) }

// timedOut reports whether an Acquire has timed out without an answer. Any other ErrTimeout
// ends the wait.
func timedOut(err error) bool {
	unsent := detailsOf(err)[detailOutcome] == outcomeNotProposed
	return gaveUp(err) || errors.Is(err, ErrTimeout) && unsent
}

// wasCancelled reports whether some context has ended a call.
func wasCancelled(err error) bool {
	return errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
}

// hasExpired reports whether a grant has expired, and another may last.
func hasExpired(err error) bool { return errors.Is(err, errExpired) && !wouldRepeat(err) }

// missedGrant reports whether a grant came and went while its answers were lost. The table
// refuses its RequestID from then on, so a wait needs a new one.
func missedGrant(err error) bool { return errors.Is(err, ErrNotWaiting) }

// waitIsOver reports whether the cluster has answered that a wait has timed out.
func waitIsOver(err error) bool {
	return errors.Is(err, ErrTimeout) && detailsOf(err)[detailOutcome] == outcomeNotAcquired
}

// isPaused reports whether a recovered cluster has refused a call. An earlier attempt may have
// had an unknown outcome, but no wait survives a recovery.
func isPaused(err error) bool { return detailsOf(err)["recovery"] != "" }

// prepare is persist for a call without which there is no lock. Its error says that.
func (o *holdOptions) prepare(ctx context.Context, c RaftLockClient, begun time.Time, call func(context.Context) error) error {
	err := o.persist(ctx, c, begun, call)
	passed := clock.Of(c).Now().Sub(begun)
	return o.explain(err, min(passed, cmp.Or(o.req.WaitTimeout, passed)))
}

// persist makes a call that must succeed before the work can start. With WithWait it
// repeats the call, as take does, until that time has passed since begun.
func (o *holdOptions) persist(ctx context.Context, c RaftLockClient, begun time.Time, call func(context.Context) error) error {
	own := clock.Of(c)
	within := o.req.WaitTimeout
	if within == 0 {
		return call(ctx)
	}
	ctx, cancel := own.WithTimeout(ctx, within-own.Now().Sub(begun))
	defer cancel()
	for {
		err := call(ctx)
		broke := errors.Is(err, codeError(pb.ErrorCode_INTERNAL_ERROR)) // only of a write is that ErrUnavailable, too
		if errors.Is(err, ErrLockLost) || !mayPass(err) && !errors.Is(err, ErrTimeout) && !broke {
			return asTimeout(ctx, err)
		}
		if pause(ctx, own, holdPause); ctx.Err() != nil {
			return endedAfter(ctx, err)
		}
	}
}

// endedAfter is the error of attempts that went on until ctx ended. The last one failed
// with err.
func endedAfter(ctx context.Context, err error) error {
	ended := endedError("Acquire", ctx)
	ended.Err, ended.Details = fmt.Errorf("%w: %w", ended.Err, err), detailsOf(err)
	return ended
}

// asTimeout adds ErrTimeout if the deadline of ctx has passed between two retries of a
// rate-limited call. The client then tells only why the last attempt failed.
func asTimeout(ctx context.Context, err error) error {
	if errors.Is(err, ErrRateLimit) && wasEndedBy(ctx, err) && errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, ErrTimeout) {
		return endedAfter(ctx, err)
	}
	return err
}

// shortOf is the wait that the cluster is asked for when d is left: its answer has to
// arrive, and says who has the lock.
func shortOf(d time.Duration) time.Duration { return max(d-min(d/4, early), minWait) }

// inTimeKey marks the context of an Acquire that wants its answer before the deadline.
// The client over the network may have to connect first, and then asks for less.
type inTimeKey struct{}

// mayPass reports whether a cluster that failed so may answer a little later.
func mayPass(err error) bool {
	return !wouldRepeat(err) && (errors.Is(err, ErrLeaderUnavailable) || errors.Is(err, ErrUnavailable))
}

// wouldRepeat reports whether the same call would fail in the same way again.
func wouldRepeat(err error) bool {
	return errors.Is(err, ErrClientClosed) || errors.Is(err, ErrInvalidArgument) || errors.Is(err, ErrInvalidTTL) ||
		errors.Is(err, ErrPermissionDenied)
}

func detailsOf(err error) map[string]string {
	if e, ok := errors.AsType[*ClientError](err); ok {
		return e.Details
	}
	return nil
}

// notTakenError is why there is no lock, in words for people. For programs it is the
// error around which it is.
type notTakenError struct {
	text string
	err  error
	held bool // the cluster has answered that the wait ended while another held the lock
}

func (e *notTakenError) Error() string { return e.text }
func (e *notTakenError) Unwrap() error { return e.err }

// Is lets a caller tell a wait for a held lock from an outage. Both are ErrTimeout.
func (e *notTakenError) Is(target error) bool { return e.held && target == ErrLockHeld }

// explain says which lock was not acquired, in what time, and why.
func (o *holdOptions) explain(err error, within time.Duration) error {
	if err == nil {
		return nil
	}
	text := fmt.Sprintf("did not get lock %q", o.req.LockID)
	details := detailsOf(err)
	late := errors.Is(err, ErrTimeout) && !errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded)
	if late {
		text += fmt.Sprintf(" within %v", max(within, 0).Round(time.Millisecond)) // the deadline may have passed before the call
	}
	switch owner := details["owner_id"]; {
	case owner != "" && (late || errors.Is(err, ErrLockHeld)):
		text += ": held by " + owner
	case details["upgrade"] != "":
		text += ": shared locks need a newer build on all members; upgrade or start " + details["upgrade"]
	case details["recovery"] != "":
		text += ": the cluster was recovered, and grants nothing for another " + details["recovery"]
	case errors.Is(err, ErrRateLimit): // also if it was repeated until the deadline
		text += ": " + reasonOf(err)
	case late && details[detailOutcome] == outcomeNotAcquired:
		text += ": held by another client"
	case late && errors.Is(err, ErrLeaderUnavailable):
		text += ": the cluster has no leader"
	case late:
		text += ": no answer from the cluster"
	default:
		text += ": " + reasonOf(err)
	}
	return &notTakenError{text: text, err: err, held: waitIsOver(err) || late && details["owner_id"] != ""}
}

// reasonOf is an error without the name of the call and its codes.
func reasonOf(err error) string {
	if e, ok := errors.AsType[*ClientError](err); ok && e.Err != nil {
		return e.Err.Error()
	}
	return err.Error()
}
