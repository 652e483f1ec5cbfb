package schedule

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	longestBackoff = 10 * time.Minute
	// lateStart is how late a run may start with None. It covers an election or a dead holder.
	lateStart = time.Minute
	// maxInterruptions keeps a due time that kills its process from blocking all later ones.
	maxInterruptions = 3
)

// planner has the rules of a job, as pure functions of its record and the time.
type planner struct {
	times   *expression
	catchUp CatchUp
	upSince time.Time // when this instance called Run
	resumed time.Time // when the last pause ended
	skipped time.Time // up to when an operator has skipped the due times
	doubled bool      // this client runs the name twice
	// maxAttempts is 0 if there is no limit.
	maxAttempts int64
	// seen is when this instance first read the record of that revision.
	seen     time.Time
	revision int64
}

// plan returns the due time of the next run, and when to start it.
func (p planner) plan(r jobrecord.Record, now time.Time) (due, at time.Time) {
	r = p.clamp(r)
	next := p.times.next(later(r.Due, r.Changed))
	switch {
	case r.State == jobrecord.Started && (later(now, r.RetryAt).Before(next) || r.Interruptions < maxInterruptions):
		return r.Due, later(r.Due, r.RetryAt)
	case r.State == jobrecord.Failed && later(now, r.RetryAt).Before(next):
		return r.Due, r.RetryAt
	case now.Before(next) || p.catchUp == All:
		return next, next
	}
	due = p.times.newest(next, now)
	idleSince := later(later(p.upSince, p.resumed), later(r.SucceededAt, r.FailedAt))
	if p.catchUp == None && due.Before(later(idleSince, now.Add(-lateStart))) {
		due = p.times.next(now)
	}
	return due, due
}

// clamp corrects the end of a run that was recorded by a clock that was ahead: the run has ended
// before its record was seen. The due time stays, so none is repeated.
func (p planner) clamp(r jobrecord.Record) jobrecord.Record {
	if p.seen.IsZero() || r.Revision != p.revision {
		return r
	}
	atMost := func(t, limit time.Time) time.Time {
		if t.Sub(limit) > jobrecord.ClockTolerance {
			return limit
		}
		return t
	}
	ended := later(p.seen, r.Due)
	pause := backoff(max(0, r.Failures+r.Interruptions-1), time.Second, longestBackoff)
	r.SucceededAt, r.FailedAt, r.RetryAt = atMost(r.SucceededAt, ended), atMost(r.FailedAt, ended), atMost(r.RetryAt, ended.Add(pause))
	return r
}

// adopt returns the record with this instance's expression. A new expression has missed
// nothing before its deployment, unless the old one has.
func (p planner) adopt(r jobrecord.Record, now time.Time) jobrecord.Record {
	if r.Schedule != p.times.text {
		if r.Next.After(p.upSince) {
			r.Changed = later(r.Changed, p.upSince)
		} else {
			r.Skips.Until = later(r.Skips.Until, r.Next.Add(-time.Second))
		}
		r = r.Replace(p.times.text, now)
	}
	r.Doubled = p.doubled || r.Doubled && r.Written.After(p.upSince) // a later deployment may have fixed it
	return p.skipMissed(r)
}

// first returns the record of a new job, for which nothing is due up to since.
func (p planner) first(since time.Time) jobrecord.Record {
	return jobrecord.Record{Due: since, State: jobrecord.Done, Schedule: p.times.text, Next: p.times.next(since)}
}

// start returns the record of a run that begins.
func (p planner) start(r jobrecord.Record, a jobrecord.Attempt) jobrecord.Record {
	due := a.Due
	r = p.skipUntil(r, due.Add(-1))
	r.Claim, r.History, r.Doubled, r.Limited = "", r.History.Begin(a), p.doubled, p.maxAttempts > 0
	if !due.Equal(r.Due) {
		r.Failures, r.Interruptions = 0, 0
	} else if r.State == jobrecord.Started {
		r.Interruptions++
	}
	if r.Owed.IsZero() {
		r.Owed = due
	}
	r.Revision++
	r.Due, r.State, r.Next, r.RetryAt = due, jobrecord.Started, p.times.next(due), time.Time{}
	return r
}

// outcome is how an attempt has ended.
type outcome struct {
	err  error
	took time.Duration
}

// end returns a history with this outcome of its running attempt.
func (o outcome) end(h jobrecord.History) jobrecord.History {
	switch o.err {
	case nil:
		return h.End(jobrecord.ResultSucceeded, o.took, "")
	case errInterrupted:
		return h.End(jobrecord.ResultInterrupted, 0, o.text())
	case errStopped:
		return h.End(jobrecord.ResultInterrupted, max(o.took, time.Millisecond), o.text()) // see Attempt.WasStopped
	}
	return h.End(jobrecord.ResultFailed, o.took, o.text())
}

func (o outcome) text() string { return fmt.Sprint(o.err) } // Sprint survives a typed nil

// finish returns the record of a run that has ended. An interrupted one stays started, so that
// it is still repeated when the next is due.
func (p planner) finish(r jobrecord.Record, o outcome, now time.Time) jobrecord.Record {
	running, earlier := r.History, r.Failures+r.Interruptions
	r.History = o.end(running)
	r.Streak++
	switch {
	case o.err == nil:
		r.SucceededAt, r.TookMillis = now, o.took.Milliseconds()
		return p.settle(r, now)
	case failure.IsMarkedPermanent(o.err) || p.maxAttempts > 0 && earlier+1 >= p.maxAttempts:
		r.State, r.FailedAt, r.Error, r.GaveUp, r.Owed = jobrecord.Done, now, o.text(), r.Due, time.Time{}
		r.History = running.End(jobrecord.ResultGivenUp, o.took, o.text())
	case o.err == errStopped: // an attempt, but no failure
		r.Streak, r.RetryAt = r.Streak-1, later(now, r.Due)
	case o.err != errInterrupted:
		r.State, r.FailedAt, r.Error = jobrecord.Failed, now, o.text()
		r.RetryAt = now.Add(backoff(r.Failures, time.Second, longestBackoff))
		r.Failures++
	case r.Interruptions == 0:
		r.RetryAt = r.Due // at once
	default:
		r.RetryAt = now.Add(backoff(earlier-1, time.Second, longestBackoff))
	}
	r.Revision++
	_, r.Next = p.plan(r, now)
	return r
}

// settle returns the record after a success of its due time.
func (p planner) settle(r jobrecord.Record, now time.Time) jobrecord.Record {
	r.Revision++
	r.State, r.Streak, r.Claim = jobrecord.Done, 0, ""
	r.Owed, r.GaveUp, r.RetryAt = time.Time{}, time.Time{}, time.Time{}
	_, r.Next = p.plan(r, now)
	return r
}

// backoff is the pause after so many earlier failures in a row.
func backoff(failures int64, first, longest time.Duration) time.Duration {
	return min(first<<min(failures, 20), longest)
}

func later(a, b time.Time) time.Time { return jobrecord.Later(a, b) }
