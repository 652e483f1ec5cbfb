package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

const (
	// doneSuffix makes the name of the lock that records a job's success.
	doneSuffix = input.DoneSuffix
	// untilKey is the metadata of that lock that says when the job may run again.
	untilKey    = input.UntilKey
	untilLayout = "2006-01-02T15:04:05.000Z07:00" // RFC 3339 with milliseconds
	// shortestPeriod is also the shortest TTL of that lock.
	shortestPeriod = time.Second
	// dateSlack is by how much the dates of two attempts to record one success may differ.
	dateSlack = 10 * time.Millisecond
)

// Once runs a scheduled job on one instance. Call it on all instances, at about the same
// time. One of them runs fn. The others wait for it, and run fn only if it fails or dies.
// Use it if another scheduler starts the job. Otherwise use
// [github.com/raftlock/raftlock/schedule.Run], which also retries, and catches up on missed runs.
//
//	ran, err := client.Once(ctx, c, "nightly-report", 24*time.Hour, report)
//
// The period is the interval of your timer: a success suppresses further runs for nine tenths of it,
// counted from the call that has succeeded. The last tenth allows for the jitter of timers.
// If the name includes the due date, a late call cannot suppress the next one, so choose a
// longer period, such as 48 h. The period must be at least 1 s. If it exceeds the cluster's maximum
// TTL, Once returns [ErrInvalidTTL] instead of running fn.
//
// Give each job its own name: a success suppresses all calls with that name, whatever their periods. If
// the periods differ by more than a tenth, a skipped call logs a warning, once an hour for each name. To keep
// two jobs from running at the same time, give both the same [And].
//
// The results mean:
//
//	true, nil     fn ran here and succeeded
//	false, nil    it had succeeded before, or succeeded elsewhere during this call
//	true, error   fn ran here and failed, or its context ended, or its success was not recorded
//	false, error  fn was not called; with NoWait, ErrLockHeld means that another instance runs it
//
// fn gets a context and a fencing token, as in Do. Success means that fn returned nil
// before its context ended. So that a shutdown repeats no run, that context lasts 20 s longer if
// ctx is cancelled or the client closes. Close waits for the run, and the locks around it stay held.
// There is no such delay for a deadline, or if its lock or one around it is lost or released. Inside
// a job's run, it shares the time of that run.
//
// The job runs at least once, not exactly once: if the process dies right after fn returns, fn runs
// again. To prevent duplicates, store the date of the run in the same transaction as its result,
// and check it first. The period should exceed the job's duration plus any network delay. Otherwise
// the delayed record of an earlier success can make a waiting call skip its run.
//
// While fn runs, Once holds the lock with the given name. It takes the options of [Hold] for that
// lock, except [Shared] and [Permits]. It records a success by acquiring the lock name+":done" and
// letting it expire. To run the job again sooner, release that lock by force. If Once does not call
// fn, it returns at most 500 ms after the limit set by [WithWait].
func Once(ctx context.Context, c RaftLockClient, name string, period time.Duration, fn func(ctx context.Context, token int64) error, opts ...HoldOption) (ran bool, err error) {
	o, err := optionsOf(ctx, c, name, opts)
	switch {
	case err != nil:
		return false, err
	case fn == nil:
		return false, badArgument("Once", "fn", nil, "must not be nil")
	case o.req.Limit != 0:
		return false, badArgument("Once", "limit", o.req.Limit, "cannot be combined with Once, which needs an exclusive lock; remove Shared or Permits")
	case period < shortestPeriod:
		return false, badArgument("Once", "period", period, "must be at least 1s")
	case len(o.req.Metadata) >= input.MaxEntries:
		return false, badArgument("Once", "metadata", len(o.req.Metadata), "has too many entries: Once needs to add one")
	case slices.Contains(o.and, name+doneSuffix):
		return false, badArgument("Once", "and", name+doneSuffix, "must not be the lock that records the job's success: Once takes that itself")
	}
	j := &job{options: o, client: c, clock: clientenv.Clock(c), done: name + doneSuffix, period: period, shortest: shortestPeriod}
	j.called, j.start = j.clock.Date(), j.clock.Mark()
	if ran, err = j.run(ctx, fn); !ran && err == nil {
		j.tellOfOtherPeriod(ctx)
	}
	return ran, err
}

// job is one call of Once.
type job struct {
	options *holdOptions
	client  RaftLockClient
	clock   clock.Clock
	done    string // the lock that records a success
	period  time.Duration

	called   time.Time     // the date at which the call began
	start    clock.Mark    // the same moment; the period counts from it
	shortest time.Duration // the shortest TTL of the record; the cluster may raise it
	outdated int64         // the token of the last record that lookAgain has tried to release

	seen *LockInfo      // the record at the last look
	log  *clientenv.Log // of that look
}

func (j *job) run(ctx context.Context, fn func(context.Context, int64) error) (ran bool, err error) {
	begun := j.clock.Now()
	var before *LockInfo
	var done bool
	err = j.options.prepare(ctx, j.client, begun, func(ctx context.Context) (err error) {
		before, err = j.look(ctx)
		if done = err == nil && j.isDone(before); err != nil || done {
			return err
		}
		return j.checkPeriod(ctx) // it costs a log entry
	})
	if err != nil || done {
		return false, err
	}
	drain := callctx.DefaultDrain
	if callctx.OnceOf(ctx).NoDrain {
		drain = 0
	}
	run := callctx.NewRun(ctx, j.clock, drain)
	defer run.End()
	work, cancel := withDeadlineOf(ctx, run)
	defer cancel()
	j.options.forWork = true
	h, err := j.options.hold(ctx, work, j.client, begun, func(h *Held) error { return j.checkDue(h, before, begun) })
	if errors.Is(err, errNotNeeded) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	err, _ = workUnder(ctx, h, func(context.Context, int64) error {
		if ran = run.Begin(&h.ctx); !ran {
			return fmt.Errorf("did not run job %q: %w", j.options.req.LockID, cmp.Or(ctx.Err(), ErrClientClosed))
		}
		return j.attempt(run, h, fn)
	}, awaitCommit)
	return ran, err
}

// attempt calls fn, and records its success.
func (j *job) attempt(run *callctx.Run, h *Held, fn func(context.Context, int64) error) error {
	name := j.options.req.LockID
	if err := fn(&h.ctx, h.Token()); err != nil || h.Err() != nil {
		if run.TakeWarning() {
			j.log.Logger().Warn("a run of Once has not finished in its time to stop, so the next call repeats it", "lock", name)
		}
		return withLoss(withLoss(err, h.ctx.ended()), h.set.loss()) // nil may mean "stopped halfway"
	}
	if err := j.record(h); err != nil {
		return &failure.Unrecorded{Job: name, Err: err}
	}
	return nil
}

// withDeadlineOf gives a run the deadline of its caller: a time limit is no shutdown.
func withDeadlineOf(caller, run context.Context) (context.Context, context.CancelFunc) {
	if deadline, ok := caller.Deadline(); ok {
		return context.WithDeadline(run, deadline)
	}
	return run, func() {}
}

// checkPeriod finds out whether the cluster would take the period as a TTL. It renews a
// grant that does not exist: the cluster checks the TTL first.
func (j *job) checkPeriod(ctx context.Context) error {
	_, err := j.client.Renew(ctx, &RenewRequest{LockID: j.done, ClientID: NewClientID("once"), Version: 1, NewTTL: j.period})
	if isRefusal(err) {
		return nil
	}
	if limits := detailsOf(err); errors.Is(err, ErrInvalidTTL) && limits["max"] != "" {
		least, _ := time.ParseDuration(limits["min"]) // 0 unless the cluster names a bound
		why := fmt.Sprintf("must be within %v and %s, because the cluster limits TTLs", max(least, shortestPeriod), limits["max"])
		return NewClientError("Once", fmt.Errorf("%w: %w", ErrInvalidTTL, NewValidationError("period", j.period, why)), pb.ErrorCode_INVALID_TTL, limits)
	}
	return err
}

// look reads the lock that records a success. One that is not known is free.
func (j *job) look(ctx context.Context) (*LockInfo, error) {
	ctx, j.log = clientenv.WithLog(ctx, j.client)
	info, err := j.client.GetLockInfo(ctx, &GetLockInfoRequest{LockID: j.done})
	if errors.Is(err, ErrLockNotFound) || err == nil && info == nil {
		info, err = &LockInfo{LockID: j.done}, nil
	}
	j.seen = info
	return info, err
}

// isDone reports whether a success is recorded and its period is not over. The TTL alone
// cannot tell: it is paused while the cluster is down.
func (j *job) isDone(record *LockInfo) bool { return isDoneAt(record, j.clock.Date()) }

func isDoneAt(record *LockInfo, at time.Time) bool {
	until, err := time.Parse(time.RFC3339, record.Metadata[untilKey])
	return record.OwnerID != "" && (err != nil || at.Before(until))
}

// succeededSince reports whether a record has come since the first look, and counts for this call
// although its period is over. One whose period was over before the call has only arrived late.
// One that has ended shows no date, so it counts unless this call has found it outdated.
func (j *job) succeededSince(before, record *LockInfo) bool {
	return record.Version > max(before.Version, j.outdated) && (record.OwnerID == "" || isDoneAt(record, j.called))
}

// checkDue looks again, now that no other instance can run the job.
func (j *job) checkDue(h *Held, before *LockInfo, begun time.Time) error {
	var done bool
	err := j.options.persist(h.Context(), j.client, begun, func(ctx context.Context) (err error) {
		done, err = j.lookAgain(ctx, before)
		return err
	})
	if done {
		return errNotNeeded
	}
	if loss := h.set.loss(); loss != nil {
		err = loss // it has cancelled the read; the caller has not
	}
	if err = withLoss(err, h.ctx.ended()); err != nil {
		return fmt.Errorf("did not run job %q: %w", j.options.req.LockID, err)
	}
	return nil
}

// lookAgain reports whether the job is done, and releases a record whose period is over. After
// a refusal it looks again: the record may have ended, and a late one may have arrived. A
// record that stays belongs to another identity. Then no success could be recorded, and every
// instance would run the job.
func (j *job) lookAgain(ctx context.Context, before *LockInfo) (done bool, _ error) {
	var refusal error
	for {
		record, err := j.look(ctx)
		done = err == nil && (j.isDone(record) || j.succeededSince(before, record))
		if err != nil || done || record.OwnerID == "" {
			return done, err
		}
		if refusal != nil && record.Version == j.outdated {
			return false, fmt.Errorf("cannot release %q, which %s holds; give all instances the same identity, or release it by force: %w", j.done, record.OwnerID, refusal)
		}
		j.outdated = record.Version
		if refusal = j.release(ctx, record); !isRefusal(refusal) {
			return false, refusal
		}
	}
}

func (j *job) release(ctx context.Context, record *LockInfo) error {
	return asOwner(record, func(owner string) error {
		_, err := j.client.Release(ctx, &ReleaseRequest{LockID: j.done, ClientID: owner, Version: record.Version})
		return err
	})
}

// asOwner makes a call with the ClientID of a record. It may take two: this client does not
// know whether the owner is shown with an identity. A name that is too long is not the caller's.
func asOwner(record *LockInfo, call func(clientID string) error) error {
	tooLong := func(err error) bool { return detailsOf(err)["field"] == "client_id" }
	err := call(record.OwnerID)
	if own := input.WithoutIdentity(record.OwnerID); own != record.OwnerID && (errors.Is(err, ErrNotLockOwner) || tooLong(err)) {
		err = call(own)
	}
	if tooLong(err) {
		return NewClientError("Once", ErrNotLockOwner, pb.ErrorCode_NOT_LOCK_OWNER, nil)
	}
	return err
}

// record takes the lock that says that the job has succeeded. It repeats the call until the
// hold ends. It makes one attempt in any case.
func (j *job) record(h *Held) error {
	for begun := j.clock.Now(); ; {
		err := j.recordWithin(h, j.clock.Now().Sub(begun))
		least, _ := time.ParseDuration(detailsOf(err)["min"]) // 0 unless the cluster names a bound
		switch {
		case err == nil:
			return nil
		case errors.Is(err, ErrInvalidTTL) && least > j.shortest:
			j.shortest = least
			continue
		case isPermanent(err), outcomeOf(err) == failure.OutcomeNotAcquired:
			return err
		}
		if j.clock.Sleep(&h.ctx, holdPause); h.Err() != nil {
			return withLoss(withoutCancel(err), h.ctx.ended())
		}
	}
}

// recordWithin gives an attempt releaseLimit, and extra time while the hold lasts. An attempt
// has several calls. With a fixed limit, late answers could make all attempts fail.
func (j *job) recordWithin(h *Held, extra time.Duration) error {
	ctx, cancel := j.clock.WithTimeout(context.WithoutCancel(&h.ctx), releaseLimit+extra)
	defer cancel()
	overtime := j.clock.AfterFunc(releaseLimit, func() {
		select {
		case <-h.Done():
			cancel()
		case <-ctx.Done():
		}
	})
	defer overtime.Stop()
	return j.recordOnce(ctx, h)
}

// jitter is how early the next tick may come.
func (j *job) jitter() time.Duration { return j.period / 10 }

// left is the time until the next tick may come. It is negative after a long job.
func (j *job) left() time.Duration { return j.period - j.jitter() - j.clock.Since(j.start) }

// rest is how long a record that is sent now shall count. The cluster may need a longer TTL.
func (j *job) rest() time.Duration { return max(j.left(), min(j.jitter(), shortestPeriod)) }

// recordOnce makes one attempt. It may meet the late record of an earlier run, whose date would
// end the period too early. It replaces that, unless another instance could run the job meanwhile.
func (j *job) recordOnce(ctx context.Context, h *Held) error {
	end := j.clock.Date().Add(j.left() - dateSlack)
	late, err := j.acquireDone(ctx)
	if err != nil || isDoneAt(late, end) {
		return err
	}
	if loss := h.set.loss(); loss != nil {
		return loss
	}
	if err := j.release(ctx, late); err != nil && !isRefusal(err) {
		return err
	}
	record, err := j.acquireDone(ctx)
	if err != nil || isDoneAt(record, end) || record.Version == late.Version { // the record of another identity stays
		return err
	}
	return fmt.Errorf("a delayed success record of an earlier run is in the way: %w", ErrLockHeld)
}

// acquireDone sends no RequestID: a call with one would be withdrawn when it times out.
// Without one, a repeated call gets the same grant.
func (j *job) acquireDone(ctx context.Context) (*LockInfo, error) {
	rest := j.rest()
	metadata := map[string]string{}
	maps.Copy(metadata, j.options.req.Metadata)
	metadata[untilKey] = j.clock.Date().Add(rest).UTC().Format(untilLayout)
	if len(metadata) < input.MaxEntries { // it only serves a warning
		metadata[periodKey] = j.nominalPeriod(ctx).String()
	}
	res, err := j.client.Acquire(ctx, &AcquireRequest{LockID: j.done, ClientID: j.options.req.ClientID, TTL: max(rest, j.shortest), Metadata: metadata})
	if err == nil && res != nil && res.Acquired {
		lock := cmp.Or(res.Lock, &Lock{})
		return &LockInfo{OwnerID: j.options.req.ClientID, Version: lock.Version, Metadata: lock.Metadata}, nil
	}
	if err = refusalOr(err, res); errors.Is(err, ErrLockHeld) {
		return j.renewDone(ctx)
	}
	return nil, err
}

// renewDone renews the record of another instance. That instance may have given up before it
// heard of the grant, and then the cluster would end the record after 2 s.
func (j *job) renewDone(ctx context.Context) (*LockInfo, error) {
	seen, err := j.look(ctx)
	record := seen
	if err == nil && seen.OwnerID != "" {
		err = asOwner(seen, func(owner string) error {
			_, err := j.client.Renew(ctx, &RenewRequest{LockID: j.done, ClientID: owner, Version: seen.Version, NewTTL: max(j.rest(), j.shortest)})
			return err
		})
		if isRefusal(err) { // it has ended meanwhile, or it belongs to another identity
			record, err = j.look(ctx)
		}
	}
	if err == nil && (record.OwnerID == "" || record.Version != seen.Version) { // a new one needs a renewal, too
		return nil, fmt.Errorf("the success record of another instance has just expired or was released: %w", ErrLockNotFound)
	}
	return record, err
}
