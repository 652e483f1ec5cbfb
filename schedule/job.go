package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// Func is the work of a job. due is the scheduled time, and is the same when a run is repeated.
// ctx and token are those of client.Do. Success means that it returns nil before ctx ends.
type Func func(ctx context.Context, due time.Time, token int64) error

// Run calls fn at the times of a cron expression, on one of the instances that call Run with
// this name. The expression has five fields, or is a word such as "@hourly" or "@every 5m".
//
//   - A new job runs nothing before its first due time.
//   - After downtime or a long run, the newest missed time runs once; see WithCatchUp.
//   - If an instance dies, stops or loses the lock during a run, another one repeats that run.
//   - A run that fails or panics is retried with backoff until the next is due; see OnError.
//
// Run holds the lock name during a run, and keeps the job's record in locks whose names begin
// with name+":job:". After 31 days without any instance, the job counts as new.
//
// Run returns ctx.Err() when ctx has ended and fn has returned. It outlasts outages. It returns
// sooner only for an error that would repeat: client.ErrInvalidArgument, such as for a bad
// expression, client.ErrInvalidTTL, client.ErrPermissionDenied, client.ErrClusterReplaced or
// client.ErrClientClosed.
func Run(ctx context.Context, c client.RaftLockClient, name, expression string, fn Func, opts ...Option) error {
	j := &job{options: options{location: time.UTC}, client: c, name: name, fn: fn, clock: clock.Of(c)}
	for _, opt := range opts {
		opt(&j.options)
	}
	if err := j.validate(); err != nil {
		return fmt.Errorf("job %q: %w: %w", name, client.ErrInvalidArgument, err)
	}
	times, err := parseExpression(expression, j.location)
	if err != nil {
		return fmt.Errorf("job %q: %w: expression %q: %w", name, client.ErrInvalidArgument, expression, err)
	}
	j.lastDue = j.now()
	j.planner = planner{times: times, catchUp: j.catchUp, upSince: j.lastDue}
	j.store = store{client: c, job: name, ttl: recordTTL}
	for err == nil {
		err = j.retry(ctx, j.step)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return fmt.Errorf("job %q: %w", name, err)
}

// job is one call of Run. Only that call's goroutine changes it.
type job struct {
	options
	client  client.RaftLockClient
	clock   clock.Clock
	name    string
	fn      Func
	planner planner
	store   store

	lastDue   time.Time // where the job begins if it has no record
	otherSeen time.Time // when the record last showed another expression
}

func (j *job) validate() error {
	switch {
	case j.fn == nil:
		return errors.New("the function must not be nil")
	case j.location == nil:
		return errors.New("the location must not be nil")
	case j.catchUp < Newest || j.catchUp > None:
		return errors.New("WithCatchUp takes Newest, All or None")
	case input.ID("name", j.name) != nil || len(j.name) > jobrecord.MaxName || strings.ContainsAny(j.name, "*?"):
		return fmt.Errorf("the name must be 1 to %d bytes of UTF-8, without control characters, * and ?", jobrecord.MaxName)
	}
	// With a context that has ended, Lead only checks its arguments.
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	if err := j.queue(ended); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// step reads the record, and then sleeps or queues for the lock. All instances queue for a run,
// so that one takes over as soon as the lock is free.
func (j *job) step(ctx context.Context) error {
	stored, err := j.load(ctx)
	if errors.Is(err, errNoRecord) {
		return j.queue(ctx)
	}
	if err != nil {
		return err
	}
	r, now := j.planner.adopt(stored), j.now()
	if _, r.Next = j.planner.plan(r, now); !r.Next.After(now) {
		return j.queue(ctx)
	}
	// Show a new expression, or that a time was skipped. That needs no lock: the revision
	// stays, so any record of a run is greater.
	if r.Schedule != stored.Schedule || !stored.Next.After(now) {
		if err := j.store.save(ctx, jobrecord.NewLock(j.name), r); err != nil {
			return err
		}
	}
	// During a deployment, look more often: an instance that is about to stop may write last.
	recheck := min(max(now.Sub(j.otherSeen), time.Minute), j.store.renewEvery())
	return j.sleepUntil(ctx, now.Add(min(r.Next.Sub(now), recheck)))
}

func (j *job) load(ctx context.Context) (jobrecord.Record, error) {
	r, err := j.store.load(ctx)
	if err == nil {
		j.lastDue = r.Due
		if r.Schedule != j.planner.times.text {
			j.otherSeen = j.now()
		}
	}
	return r, err
}

// queue waits for the lock, and runs the job if it is still due then.
func (j *job) queue(ctx context.Context) error {
	turn, end := context.WithCancel(ctx)
	defer end()
	var failure error
	err := client.Lead(turn, j.client, j.name, func(held context.Context, token int64) error {
		if failure = j.runIfDue(ctx, held, token); failure != nil && held.Err() != nil {
			failure = context.Cause(held)
			end() // Lead would queue again, without a report or a pause
		}
		return nil
	}, j.hold...)
	return cmp.Or(failure, err)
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
	logs, ok := j.client.(interface{ Logger() *slog.Logger })
	switch {
	case !ok || logs.Logger() == nil:
	case due.IsZero():
		logs.Logger().Warn("cannot use the record of a scheduled job; trying again", "job", j.name, "error", err)
	default:
		log := logs.Logger()
		if p, ok := err.(*PanicError); ok && p != nil { // errors.As would panic at a typed nil
			log = log.With("stack", string(p.Stack))
		}
		log.Warn("a run of a scheduled job has failed", "job", j.name, "due", due, "error", err)
	}
}

// now has no monotonic reading, because due times follow the wall clock.
func (j *job) now() time.Time { return j.clock.Date().Round(0) }

// sleepUntil reads the clock every minute: a timer misses a suspend, and a clock that is set.
func (j *job) sleepUntil(ctx context.Context, t time.Time) error {
	for ctx.Err() == nil && j.now().Before(t) {
		j.sleep(ctx, min(t.Sub(j.now()), time.Minute))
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
