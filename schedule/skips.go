package schedule

import (
	"context"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	// maxCounted bounds the work of one count. Millions of due times may have been missed.
	maxCounted = 100_000
	// upkeepEvery is how often an instance that runs or queues looks for due times that have passed.
	upkeepEvery = 10 * time.Second
)

// uncounted returns the first due time that was neither started nor counted as skipped.
func (p planner) uncounted(r jobrecord.Record) time.Time {
	return p.times.next(later(later(r.Due, r.Changed), r.Skips.Until))
}

// skipUntil counts the due times up to and including end as skipped.
func (p planner) skipUntil(r jobrecord.Record, end time.Time) jobrecord.Record {
	due := p.uncounted(r)
	if due.After(end) {
		return r
	}
	r.Skips.Last = p.times.newest(due, end)
	r.Skips.Until = r.Skips.Last
	for n := 0; n < maxCounted && !due.After(end); n++ {
		r.Skips.Count++
		due = p.times.next(due)
	}
	return r
}

// advance returns the record with its next run, and with the skips before that. A due time counts
// only after lateStart: until then, an instance that has been up for longer may still start it.
func (p planner) advance(r jobrecord.Record, now time.Time) jobrecord.Record {
	idle := r
	if r.IsRunning() { // plan as if it ended now
		idle.State, idle.SucceededAt, p.seen = jobrecord.Done, now, time.Time{}
	}
	due, at := p.plan(idle, now)
	if !at.Equal(r.Next) {
		r.Next, r.Claim = at, ""
	}
	if final := now.Add(-lateStart); final.Before(due) {
		due = final
	}
	return p.skipUntil(r, due.Add(-1))
}

// skipMissed obeys SkipMissed: no due time up to p.skipped starts again, not even as a retry.
func (p planner) skipMissed(r jobrecord.Record) jobrecord.Record {
	if r.Due.After(p.skipped) {
		return r
	}
	r = p.skipUntil(r, p.skipped)
	r.Changed = later(r.Changed, p.skipped)
	if !r.IsRunning() {
		r.State, r.Owed, r.RetryAt = jobrecord.Done, time.Time{}, time.Time{}
	}
	return r
}

// upkeep advances the record while this instance runs or queues, so that skipped due times are
// counted, and are not overdue. After an error, the next call tries again.
func (j *job) upkeep(ctx context.Context, holdsLock bool) {
	advanced := func() (r jobrecord.Record, changed bool) {
		if len(j.store.known.Records) == 0 {
			return r, false
		}
		stored, now := j.store.known.Record(), j.now()
		r = j.planner.advance(j.planner.adopt(stored, now), now)
		return r, r.Skips.Count != stored.Skips.Count || r.Next.After(stored.Next) && !stored.Next.After(now)
	}
	if _, changed := advanced(); !changed {
		return
	}
	if _, err := j.load(ctx, j.group.looks); err != nil || j.store.known.IsRunning() && !holdsLock {
		return
	}
	if r, changed := advanced(); changed {
		_ = j.rewrite(ctx, j.group.looks, r)
	}
}

// upkeepInQueue lends the job to another goroutine until stop has returned.
func (j *job) upkeepInQueue(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for j.clock.Sleep(ctx, upkeepEvery) {
			j.upkeep(ctx, false)
		}
	})
	return func() { cancel(); running.Wait() }
}
