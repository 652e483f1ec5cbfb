package schedule

import (
	"fmt"
	"time"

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
}

// plan returns the due time of the next run, and when to start it.
func (p planner) plan(r jobrecord.Record, now time.Time) (due, at time.Time) {
	next := p.times.next(later(r.Due, r.Changed))
	switch {
	case r.State == jobrecord.Started && (now.Before(next) || r.Interruptions < maxInterruptions):
		return r.Due, r.Due
	case r.State == jobrecord.Failed && later(now, r.RetryAt).Before(next):
		return r.Due, r.RetryAt
	case now.Before(next) || p.catchUp == All:
		return next, next
	}
	due = p.times.newest(next, now)
	idleSince := later(p.upSince, later(r.SucceededAt, r.FailedAt))
	if p.catchUp == None && due.Before(later(idleSince, now.Add(-lateStart))) {
		due = p.times.next(now)
	}
	return due, due
}

// adopt returns the record with this instance's expression. A new expression has missed
// nothing before its deployment, unless the old one has.
func (p planner) adopt(r jobrecord.Record) jobrecord.Record {
	if r.Schedule != p.times.text && r.Next.After(p.upSince) {
		r.Changed = later(r.Changed, p.upSince)
	}
	r.Schedule = p.times.text
	return r
}

// first returns the record of a new job, for which nothing is due up to since.
func (p planner) first(since time.Time) jobrecord.Record {
	return jobrecord.Record{Due: since, State: jobrecord.Done, Schedule: p.times.text, Next: p.times.next(since)}
}

// start returns the record of a run that begins.
func (p planner) start(r jobrecord.Record, due time.Time) jobrecord.Record {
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

// finish returns the record of a run that has ended with result.
func (p planner) finish(r jobrecord.Record, result error, now time.Time) jobrecord.Record {
	r.Revision++
	if result == nil {
		r.State, r.SucceededAt, r.Owed = jobrecord.Done, now, time.Time{}
	} else {
		r.State, r.FailedAt, r.Error = jobrecord.Failed, now, fmt.Sprint(result) // Sprint survives a typed nil
		r.RetryAt = now.Add(backoff(r.Failures, time.Second, longestBackoff))
		r.Failures++
	}
	_, r.Next = p.plan(r, now)
	return r
}

// backoff is the pause after so many earlier failures in a row.
func backoff(failures int64, first, longest time.Duration) time.Duration {
	return min(first<<min(failures, 20), longest)
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
