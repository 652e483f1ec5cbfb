package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// shutdownGrace is how long Run tries to record a result after its context has ended.
const shutdownGrace = 5 * time.Second

// PanicError is the error of a run that has panicked, or has called runtime.Goexit.
type PanicError struct {
	// Value was passed to panic. It is nil after Goexit.
	Value any
	// Stack is the stack of the run's goroutine.
	Stack []byte
}

// Error shows the value, without the stack.
func (e *PanicError) Error() string { return fmt.Sprint("panic: ", e.Value) }

// runIfDue makes at most one attempt, under the job's lock. ctx is that of Run, and held also
// ends with the lock. It returns errors of the cluster, never those of the work.
func (j *job) runIfDue(ctx, held context.Context, token int64) error {
	r, err := j.load(held)
	if errors.Is(err, errNoRecord) {
		r, err = j.register(held)
	}
	if err != nil {
		return err
	}
	r, now := j.planner.adopt(r), j.now()
	due, at := j.planner.plan(r, now)
	if at.After(now) {
		return nil
	}
	r, due = j.planner.start(r, due), due.In(j.location)
	if err := cmp.Or(j.save(held, r), held.Err()); err != nil {
		return err
	}

	var work sync.WaitGroup
	defer work.Wait() // a hung run is recorded and reported first
	results := make(chan error, 1)
	work.Go(func() { j.call(held, due, token, results) })
	result := j.await(held, results)
	// An interrupted run stays started, so the next holder repeats it.
	if result == nil || held.Err() == nil || errors.Is(context.Cause(held), client.ErrMaxHold) {
		err = j.saveResult(ctx, j.planner.finish(r, result, j.now()))
	}
	if result != nil && ctx.Err() == nil {
		j.report(due, result)
	}
	return err
}

// register writes a job's first record, and reads it back. If a policy hid the record, every
// instance would take the job for new, and run it.
func (j *job) register(ctx context.Context) (jobrecord.Record, error) {
	since := j.lastDue
	if now := j.now(); now.Before(since) {
		since = now
	}
	if err := j.save(ctx, j.planner.first(since)); err != nil {
		return jobrecord.Record{}, err
	}
	r, err := j.load(ctx)
	if errors.Is(err, errNoRecord) {
		err = fmt.Errorf(`%w: the job's record is hidden; allow "look" for %q`, client.ErrPermissionDenied, j.name+"*")
	}
	return r, err
}

// call sends one result, however the work ends.
func (j *job) call(held context.Context, due time.Time, token int64, results chan<- error) {
	returned := false
	defer func() {
		if !returned {
			results <- &PanicError{Value: recover(), Stack: debug.Stack()}
		}
	}()
	err := j.fn(held, due, token)
	if held.Err() != nil {
		err = context.Cause(held) // nil may mean "stopped halfway"
	}
	returned = true
	results <- err
}

// await returns the result of the work, or why its context has ended. It renews the record
// meanwhile, because all other instances wait for the lock.
func (j *job) await(held context.Context, results <-chan error) error {
	renewal := j.clock.NewTicker(j.store.renewEvery())
	defer renewal.Stop()
	for {
		select {
		case result := <-results:
			return result
		case <-held.Done():
			if len(results) > 0 {
				return <-results
			}
			return context.Cause(held)
		case <-renewal.C:
			if _, err := j.store.load(held); err != nil && held.Err() == nil {
				j.report(time.Time{}, err)
			}
		}
	}
}

func (j *job) save(ctx context.Context, r jobrecord.Record) error {
	lock := jobrecord.NewLock(j.name)
	return j.retry(ctx, func(ctx context.Context) error { return j.store.save(ctx, lock, r) })
}

// saveResult goes on when the lock is lost. A late record is safe, and may prevent a repeat.
func (j *job) saveResult(ctx context.Context, r jobrecord.Record) error {
	saving, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		j.sleep(saving, shutdownGrace)
		cancel()
	})()
	return j.save(saving, r)
}
