package jobrecord

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
)

// Status is a job as people see it. The command and the status page print it as JSON.
type Status struct {
	Name        string    `json:"name"`
	Schedule    string    `json:"schedule"`
	LastSuccess time.Time `json:"last_success,omitzero"`
	LastFailure time.Time `json:"last_failure,omitzero"`
	LastError   string    `json:"last_error,omitempty"`
	Next        time.Time `json:"next,omitzero"`
	RunningOn   string    `json:"running_on,omitempty"`
	// Overdue is how long a due time has been waiting for a success. A first attempt that is still
	// running has until the next due time, and the repeat of a moved one has as long.
	Overdue float64 `json:"overdue_seconds"`

	// LastDuration is how long the last success took.
	LastDuration   float64 `json:"last_duration_seconds,omitempty"`
	FailuresInARow int64   `json:"failures_in_a_row,omitempty"`
	// GaveUp is the last due time that was given up, until a run succeeds.
	GaveUp    time.Time `json:"gave_up,omitzero"`
	Paused    bool      `json:"paused,omitempty"`
	Requested bool      `json:"run_requested,omitempty"`
	// PausedFor is how long the pause has lasted.
	PausedFor float64 `json:"paused_seconds,omitempty"`
	// Ahead is how far the record is in the future.
	Ahead float64 `json:"ahead_seconds,omitempty"`
	// RunningFor is the age of the attempt on RunningOn.
	RunningFor float64 `json:"running_seconds,omitempty"`
	// Attempt counts the attempts for the due time that is running, from 2. It is 0 for a first one, and a manual run.
	Attempt int64 `json:"attempt,omitempty"`
	// Skipped counts the due times that were never started.
	Skipped     int64     `json:"skipped,omitempty"`
	LastSkipped time.Time `json:"last_skipped,omitzero"`
	// OtherSchedule and Doubled suggest that two jobs share this name: see Record.
	OtherSchedule string `json:"other_schedule,omitempty"`
	Doubled       bool   `json:"run_twice_by_a_client,omitempty"`
	// History is set by WithHistory.
	History []Attempt `json:"history,omitempty"`

	job *Job
}

// WithHistory returns the status with the last ten attempts, the newest first.
func (s Status) WithHistory() Status {
	all := s.job.attempts()
	s.History = all[:min(len(all), historyLength)]
	for i, a := range s.History {
		if a.Result == ResultRunning && s.RunningOn == "" {
			s.History[i].Result = ResultInterrupted
		}
	}
	return s
}

// LastManual returns the last manual attempt, or the zero value.
func (s Status) LastManual() Attempt { return s.job.Control(Manual).History.Newest() }

// List returns the jobs whose names match a pattern, sorted by name.
func List(ctx context.Context, c client.RaftLockClient, pattern string) ([]Status, error) {
	jobs, err := read(ctx, c, pattern)
	if err != nil {
		return nil, err
	}
	holders, err := runners(ctx, c, pattern, jobs)
	if err != nil {
		return nil, err
	}
	list, now := make([]Status, 0, len(jobs)), clientenv.Clock(c).Date()
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		list = append(list, jobs[name].status(name, holders[name], now))
	}
	return list, nil
}

// read returns the jobs that have a record.
func read(ctx context.Context, c client.RaftLockClient, pattern string) (map[string]*Job, error) {
	jobs, filter := map[string]*Job{}, Filter(pattern)
	if input.Pattern("", pattern) == nil && input.Pattern("", filter.LockIDPattern) != nil {
		return jobs, nil // it is longer than a job's name
	}
	for lock, err := range client.Locks(ctx, c, filter) {
		if err != nil {
			return nil, err
		}
		name := JobOf(lock.LockID)
		if jobs[name] == nil {
			jobs[name] = new(Job)
		}
		_ = jobs[name].Add(lock) // one odd lock must not hide all jobs
	}
	maps.DeleteFunc(jobs, func(name string, j *Job) bool { return name == "" || len(j.Records) == 0 })
	return jobs, nil
}

// runners returns the holders of the jobs that are started. A run takes its lock with client.Lead.
func runners(ctx context.Context, c client.RaftLockClient, pattern string, jobs map[string]*Job) (map[string]string, error) {
	holders := map[string]string{}
	for name, j := range jobs {
		if j.IsRunning() {
			holders[name] = ""
		}
	}
	if len(holders) == 0 {
		return holders, nil
	}
	filter := &client.LockFilter{LockIDPattern: pattern, OnlyHeld: true, MetadataFilter: map[string]string{input.LeadKey: "true"}}
	for lock, err := range client.Locks(ctx, c, filter) {
		if err != nil {
			return nil, err
		}
		if _, started := holders[lock.LockID]; started {
			holders[lock.LockID] = lock.OwnerID
		}
	}
	return holders, nil
}

func (j *Job) status(name, holder string, now time.Time) Status {
	r := j.Record()
	s := Status{
		Name: name, Schedule: r.Schedule, LastSuccess: r.SucceededAt, LastFailure: r.FailedAt, LastError: r.Error, RunningOn: holder,
		LastDuration: float64(r.TookMillis) / 1000, FailuresInARow: r.Streak, GaveUp: r.GaveUp,
		Paused: j.IsPaused(), Requested: j.IsRequested(), Ahead: r.Ahead(now).Truncate(time.Second).Seconds(), job: j,
		Skipped: r.Skips.Count, LastSkipped: r.Skips.Last, OtherSchedule: r.OtherSchedule(now), Doubled: r.Doubled,
	}
	if holder != "" {
		s.RunningFor = max(0, now.Sub(j.runningSince())).Truncate(time.Second).Seconds()
	}
	if earlier := r.Failures + r.Interruptions; holder != "" && r.IsRunning() && earlier > 0 {
		s.Attempt = earlier + 1
	}
	if j.Control(Manual).Serial != 0 {
		s.countManualRuns()
	}
	if s.Paused {
		s.PausedFor = max(0, now.Sub(j.Control(Pause).Time)).Truncate(time.Second).Seconds()
		return s
	}
	s.Next, s.Overdue = r.Next, max(0, now.Sub(Later(r.overdueFrom(holder != ""), j.Resumed(now)))).Truncate(time.Second).Seconds()
	return s
}

// A run that is still being moved after so many moves, and so long after its due time, is not in one rollout.
const (
	manyMoves   = 10
	longRollout = time.Hour
)

// overdueFrom is told whether somebody holds the job's lock.
func (r Record) overdueFrom(isHeld bool) time.Time {
	late := r.History.Newest().Started.Sub(r.Due)
	hasCrashed := r.IsRunning() && !isHeld
	switch {
	case r.State == Done:
		return r.Next
	case r.Failures > 0, hasCrashed, !r.Owed.Equal(r.Due):
		return r.Owed
	case r.IsRunning() && r.Interruptions == 0:
		return r.Next
	case r.Streak > 0, r.Interruptions >= manyMoves && late > longRollout:
		return r.Owed
	case r.IsRunning(): // a repeat after a move has as much time as a first attempt
		return r.Next.Add(max(0, late))
	}
	return r.Next
}

// countManualRuns adds them to what the record says of successes and failures.
func (s *Status) countManualRuns() {
	recordFailed, failures := s.LastFailure, int64(0)
	for _, a := range s.job.attempts() {
		switch {
		case a.Result == ResultRunning, a.WasStopped():
		case a.Result != ResultSucceeded:
			failures++
			if a.Request != "" && a.ended().After(s.LastFailure) {
				s.LastFailure, s.LastError = a.ended(), a.Error
			}
			if a.Request != "" && a.Started.After(s.LastSuccess) {
				s.FailuresInARow++
			}
		case a.Request != "" && a.ended().After(s.LastSuccess):
			s.LastSuccess, s.LastDuration, s.FailuresInARow = a.ended(), float64(a.Millis)/1000, failures
			if s.LastSuccess.After(recordFailed) {
				s.GaveUp = time.Time{}
			}
			return
		}
	}
}
