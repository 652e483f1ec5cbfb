package schedule

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/owned"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// Func is a job's function. due is the scheduled time, and stays the same when a run is retried.
// ctx and the fencing token are as in [client.Do]. A run succeeds if the function returns nil
// before ctx is cancelled.
type Func func(ctx context.Context, due time.Time, token int64) error

// Run calls fn at the times of a cron expression, on one of the instances that call Run with
// this name. The expression has five fields, or six [WithSeconds], or is a word such as "@hourly" or "@every 5m".
//
//   - A new job does not run before its first due time.
//   - After downtime or a long run, the most recent missed due time runs once; see [WithCatchUp].
//     The others are counted as skipped; see [OnWarning].
//   - When ctx ends, a run in progress has 20 s to finish; see [WithDrain].
//   - If it needs longer, or its instance crashes or loses the lock, another instance repeats the run.
//   - If fn hangs, this instance does not run the job again until fn returns.
//   - A run that fails or panics is retried with backoff until the next run is due, preferably on
//     another instance; see [OnError], [WithMaxAttempts] and [Permanent].
//   - [Trigger], [Pause] and [Resume] control the job from any process. All jobs of a client share
//     one watch for these requests.
//
// Names are cluster-wide, so begin them with your service's name, as in "shop/report".
//
// Each run holds the lock with the given name. The job record is stored in locks whose names begin
// with name+":job". An unrelated lock with such a name does not affect the job. The record expires
// after about 30 days without any instance, and the job then counts as new.
//
// Run keeps retrying through outages. It returns ctx.Err() after ctx has ended and fn has returned.
// It returns earlier only on a permanent error: [client.ErrInvalidArgument], for example for an
// invalid expression, [client.ErrInvalidTTL], [client.ErrPermissionDenied],
// [client.ErrClusterReplaced] or [client.ErrClientClosed]. It also logs that error, even with [OnError],
// because go drops the result. For the same reason, it logs a warning if it ends at the deadline of ctx.
func Run(ctx context.Context, c client.RaftLockClient, name, expression string, fn Func, opts ...Option) error {
	owned.Strings(&name, &expression)
	j := newJob(c, name, fn, opts)
	ctx, j.log = clientenv.WithLog(ctx, c)
	return j.log.TellStop(ctx, "job", name, j.run(ctx, expression), client.ErrClientClosed)
}

// newJob keeps its large literal out of the frame of Run, and so out of the stack of an idle job.
//
//go:noinline
func newJob(c client.RaftLockClient, name string, fn Func, opts []Option) *job {
	return &job{options: optionsOf(opts), client: c, name: name, fn: fn, clock: clientenv.Clock(c), standby: newStandby(), wake: make(chan struct{}, 1)}
}

func (j *job) run(ctx context.Context, expression string) error {
	err := j.onOwnStack(func() error { return j.prepare(expression) })
	if err != nil {
		return fmt.Errorf("job %q: %w", j.name, err)
	}
	defer j.logWarnings() // if no step has
	var leave func()
	j.group, leave = joinGroup(ctx, j.client, j.name, j.wake)
	defer atEndOf(ctx, leave)() // a call that only drains is no double of its successor
	j.awaitTurn(ctx)
	defer j.endTurn()
	for err == nil {
		j.nap = nap{}
		if err = j.onOwnStack(func() error { return j.retry(ctx, j.step) }); err == nil && j.nap != (nap{}) {
			j.endTurn()
			err = j.takeNap(ctx)
		}
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("job %q: %w", j.name, err)
}

// prepare checks the arguments of Run, and sets the job up for its first step.
func (j *job) prepare(expression string) error {
	if err := j.validate(); err != nil {
		return fmt.Errorf("%w: %w", client.ErrInvalidArgument, err)
	}
	times, err := j.parse(expression)
	if err != nil {
		return err
	}
	j.warnings = times.warnings
	j.lastDue, j.started = j.now(), j.clock.Mark()
	j.planner = planner{times: times, catchUp: j.catchUp, upSince: j.lastDue, maxAttempts: int64(j.maxAttempts)}
	j.store = store{client: j.client, job: j.name, ttl: recordTTL}
	return nil
}

// atEndOf calls f once: when ctx ends, or else in finish, which returns after f. A sync.Once would
// wait for f with a mutex, and so stop the virtual time of a test.
func atEndOf(ctx context.Context, f func()) (finish func()) {
	done := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer close(done)
		f()
	})
	return func() {
		if stop() {
			f()
			return
		}
		<-done
	}
}

// job is one call of Run. Only that call's goroutine changes it, except in upkeepInQueue.
type job struct {
	options
	client  client.RaftLockClient
	clock   clock.Clock
	log     *clientenv.Log
	name    string
	fn      Func
	planner planner
	store   store
	standby standby
	skew    skew
	notices notices
	group   *group
	wake    chan struct{} // has a value if a control may have changed
	nap     nap           // that the last step has asked for
	turnEnd *clock.Timer  // ends the turn of awaitTurn; nil without one

	warnings  []string  // about the expression, until they are logged
	lastDue   time.Time // where the job begins if it has no record
	otherSeen time.Time // when the record last showed another expression
	reported  time.Time // the last time in a record that was reported as from the future

	// When Run was called, and when the record's revision was first read. Marks stay right when the wall clock is set.
	started, seen clock.Mark
}

// nap is the sleep of an idle job. It follows the step, whose frames would keep the stack large.
type nap struct{ planned, until time.Time }

func (j *job) validate() error {
	switch {
	case j.fn == nil:
		return errors.New("the function must not be nil")
	case j.drain < 0:
		return errors.New("the duration of WithDrain must not be negative")
	case j.maxAttempts < 0:
		return errors.New("the limit of WithMaxAttempts must not be negative")
	case j.catchUp < Newest || j.catchUp > None:
		return errors.New("WithCatchUp takes Newest, All or None")
	}
	if err := checkName(j.name); err != nil {
		return err
	}
	// With a context that has ended, Lead only checks its arguments.
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if err := client.Lead(callctx.Lead{ForJob: true}.In(ended), j.client, j.name, func(context.Context, int64) error { return nil }, j.hold...); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

func checkName(name string) error {
	if input.ID("name", name) != nil || len(name) > jobrecord.MaxName || strings.ContainsAny(name, "*?") {
		return fmt.Errorf("the name must be 1 to %d bytes of UTF-8, without control characters, * and ?", jobrecord.MaxName)
	}
	return nil
}

// step reads the job's state, and then waits or queues for the lock.
func (j *job) step(ctx context.Context) error {
	if wait := j.skew.wait(j.clock.Now()); wait > 0 {
		j.sleep(ctx, min(wait, measureEvery, j.store.renewEvery()))
	}
	stored, err := j.load(ctx, j.group.looks)
	j.logWarnings()
	j.noticeDouble()
	switch {
	case errors.Is(err, errNoRecord):
		return j.queue(ctx)
	case err != nil:
		return err
	case j.skew.wait(j.clock.Now()) > 0:
		return j.rewrite(ctx, j.group.looks, stored)
	case j.store.known.IsRunning():
		j.endTurn()
		return j.awaitRunner(ctx)
	case j.store.known.IsRequested():
		j.endTurn()
		return j.queue(ctx)
	case j.store.known.IsPaused():
		now := j.now()
		j.nap = nap{now, now.Add(j.store.renewEvery())}
		return nil
	}
	return j.awaitDue(ctx, stored)
}

// logWarnings follows a call, because behind some wrappers only that finds the client's logger.
func (j *job) logWarnings() {
	for _, warning := range j.warnings {
		j.log.Logger().Warn("the expression of a scheduled job may not mean what you expect", "job", j.name, "warning", warning)
	}
	j.warnings = nil
}

// awaitDue is the step of an idle job.
func (j *job) awaitDue(ctx context.Context, stored jobrecord.Record) error {
	now := j.now()
	r := j.planner.advance(j.planner.adopt(stored, now), now)
	var wake time.Time
	if r.Claim, wake = j.standby.plan(r, j.planner.times, now, j.skew.lag == 0); !wake.After(now) {
		j.endTurn()
		return j.queue(ctx)
	}
	// Show a claim, a new expression, a double, or that a time was skipped.
	news := r.Claim != stored.Claim || r.Schedule != stored.Schedule || r.Doubled != stored.Doubled ||
		!stored.Next.After(now) || r.Skips.Count != stored.Skips.Count || r.State != stored.State
	_, measure := j.skew.nextMeasurement(r, j.clock.Date())
	if r.Next.After(now) && (news || measure) {
		if err := j.rewrite(ctx, j.group.looks, r); err != nil {
			return err
		}
	}
	// During a deployment, look more often: an instance that is about to stop may write last.
	recheck := min(max(now.Sub(j.otherSeen), time.Minute), j.store.renewEvery())
	if after, needed := j.skew.nextMeasurement(r, j.clock.Date()); needed {
		recheck = min(recheck, after)
	}
	if !j.planner.uncounted(r).After(now) {
		recheck = min(recheck, lateStart)
	}
	if !j.notices.doubled.IsZero() && !j.planner.doubled {
		recheck = min(recheck, longestOverlap)
	}
	j.nap = nap{now, now.Add(min(wake.Sub(now), recheck))}
	return nil
}

func (j *job) load(ctx context.Context, calls slots) (r jobrecord.Record, err error) {
	err = calls.do(ctx, func() (err error) {
		r, err = j.store.load(ctx)
		return err
	})
	if err != nil {
		return r, err
	}
	j.reportIfAhead(r)
	if r.Revision != j.planner.revision || !r.Due.Equal(j.lastDue) || j.planner.seen.IsZero() {
		j.planner.revision, j.seen = r.Revision, j.clock.Mark()
	}
	j.planner.upSince, j.planner.seen = j.dateOf(j.started), j.dateOf(j.seen).Round(time.Second) // so that each step plans the same time
	j.lastDue, j.planner.resumed = r.Due, j.store.known.Resumed(j.clock.Date())
	j.planner.skipped = j.store.known.Control(jobrecord.Pause).Skipped
	if r.Schedule != j.planner.times.text {
		j.otherSeen = j.now()
	}
	return r, nil
}

// reportIfAhead reports a record from the future once. Setting it back could repeat a due time.
func (j *job) reportIfAhead(r jobrecord.Record) {
	until := later(r.Due, r.Changed)
	if r.Ahead(j.clock.Date()) == 0 || until.Equal(j.reported) {
		return
	}
	j.reported = until
	j.report(time.Time{}, fmt.Errorf("%w: the job's record is from the future, so nothing runs until %s; "+
		"if all clocks are right, raftlock job delete restarts the job, but due times that ran early then run again", ErrClock, until.Format(time.RFC3339)))
}

// rewrite saves a record with its revision unchanged. That needs no lock, because any record of
// a later run is greater. The new grant tells the leader's time.
func (j *job) rewrite(ctx context.Context, calls slots, r jobrecord.Record) error {
	sent := j.clock.Date()
	if err := j.write(ctx, calls, jobrecord.NewLock(j.name), r); err != nil {
		return err
	}
	if warning := j.skew.measure(sent, j.store.known.Record().Written, j.clock.Now()); warning != nil {
		j.report(time.Time{}, warning)
	}
	j.reportIfAhead(j.store.known.Record())
	return nil
}

// write saves a record. It keeps the skips that upkeep has counted since r was read.
func (j *job) write(ctx context.Context, calls slots, lock string, r jobrecord.Record) error {
	var before jobrecord.Skips
	if len(j.store.known.Records) > 0 {
		before = j.store.known.Record().Skips
	}
	if before.Count > r.Skips.Count {
		r.Skips = before
	}
	if err := calls.do(ctx, func() error { return j.store.save(ctx, lock, r) }); err != nil {
		return err
	}
	j.noticeWrite(before, r)
	return nil
}

// retry repeats a call until it succeeds, ctx ends, or its error would repeat.
func (j *job) retry(ctx context.Context, call func(context.Context) error) error {
	for failures := int64(0); ctx.Err() == nil; failures++ {
		err := call(ctx)
		if err == nil || ctx.Err() != nil || isPermanent(err) {
			return err
		}
		j.report(time.Time{}, err)
		pause := backoff(failures, 100*time.Millisecond, 15*time.Second)
		j.sleep(ctx, pause-rand.N(pause/2))
	}
	return ctx.Err()
}

func isPermanent(err error) bool {
	return errors.Is(err, client.ErrInvalidArgument) || errors.Is(err, client.ErrInvalidTTL) ||
		errors.Is(err, client.ErrPermissionDenied) || errors.Is(err, client.ErrClientClosed) || errors.Is(err, client.ErrClusterReplaced)
}

func (j *job) report(due time.Time, err error) {
	if j.onError != nil {
		j.onError(due, err)
		return
	}
	log, now, attrs := j.log.Logger(), j.clock.Now(), []any{"job", j.name, "due", due, "error", err}
	const failed = "a run of a scheduled job has failed"
	switch p, _ := failure.Find[*PanicError](err); {
	case p != nil:
		log.Warn(failed, append(attrs, "stack", string(p.Stack))...)
	case isGivenUp(err): // no retry will tell of it again
		log.Warn(failed, attrs...)
	case !due.IsZero():
		j.group.failures.Warn(log, now, failed, attrs...)
	case errors.Is(err, ErrClock):
		j.group.warnings.Warn(log, now, "clock skew delays a scheduled job", "job", j.name, "error", err)
	default:
		j.log.WarnOfOutage(context.Background(), "cannot read or write the record of a scheduled job; retrying", "job", j.name, "error", withoutDetails(err))
	}
}

// withoutDetails leaves out the code and the details of a client's error, which repeat its cause.
func withoutDetails(err error) string {
	if e, found := failure.Find[*client.ClientError](err); found && e.Err != nil {
		return strings.Replace(err.Error(), e.Error(), e.Err.Error(), 1)
	}
	return err.Error()
}

// now has no monotonic reading, because due times follow the wall clock.
func (j *job) now() time.Time { return j.clock.Date().Round(0).Add(-j.skew.lag) }

// dateOf returns the time of a mark by the wall clock as it is set now.
func (j *job) dateOf(m clock.Mark) time.Time { return j.clock.Date().Round(0).Add(-j.clock.Since(m)) }

// takeNap reads the clock every minute: a timer misses a suspend, and a clock that is set.
// It ends early if a control may have changed, or if the clock was set back since the sleep was planned.
func (j *job) takeNap(ctx context.Context) error {
	t := j.nap.until
	timer := j.clock.NewTimer(time.Minute)
	defer timer.Stop()
	for last, now := j.nap.planned, j.now(); ctx.Err() == nil && now.Before(t) && !now.Before(last); last, now = now, j.now() {
		timer.Reset(min(t.Sub(now), time.Minute))
		select {
		case <-timer.C:
		case <-ctx.Done():
		case <-j.wake:
			return nil
		}
	}
	return ctx.Err()
}

func (j *job) sleep(ctx context.Context, d time.Duration) {
	timer := j.clock.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
}
