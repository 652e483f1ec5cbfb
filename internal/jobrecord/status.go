package jobrecord

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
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
	// Overdue is how long a due time has been waiting for a success. A first attempt that
	// is still running has until the next due time.
	Overdue float64 `json:"overdue_seconds"`
}

// List returns the jobs whose names match a pattern, sorted by name.
func List(ctx context.Context, c client.RaftLockClient, pattern string) ([]Status, error) {
	records, err := newest(ctx, c, pattern)
	if err != nil {
		return nil, err
	}
	holders, err := runners(ctx, c, pattern, records)
	if err != nil {
		return nil, err
	}
	jobs, now := []Status{}, clock.Of(c).Date()
	for _, name := range slices.Sorted(maps.Keys(records)) {
		jobs = append(jobs, records[name].status(name, holders[name], now))
	}
	return jobs, nil
}

// newest returns the record that counts for each job.
func newest(ctx context.Context, c client.RaftLockClient, pattern string) (map[string]Record, error) {
	records, filter := map[string]Record{}, Filter(pattern)
	if input.Pattern("", pattern) == nil && input.Pattern("", filter.LockIDPattern) != nil {
		return records, nil // it is longer than a job's name
	}
	for lock, err := range client.Locks(ctx, c, filter) {
		if err != nil {
			return nil, err
		}
		r, err := Parse(lock)
		if err != nil || !IsRecord(r.Lock) {
			continue // one odd lock must not hide all jobs
		}
		name := JobOf(r.Lock)
		if other, ok := records[name]; !ok || Compare(r, other) > 0 {
			records[name] = r
		}
	}
	return records, nil
}

// runners returns the holders of the jobs that are started. A run takes its lock with client.Lead.
func runners(ctx context.Context, c client.RaftLockClient, pattern string, records map[string]Record) (map[string]string, error) {
	holders := map[string]string{}
	for name, r := range records {
		if r.State == Started {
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

func (r Record) status(name, holder string, now time.Time) Status {
	s := Status{Name: name, Schedule: r.Schedule, LastSuccess: r.SucceededAt, LastFailure: r.FailedAt, LastError: r.Error, Next: r.Next, RunningOn: holder}
	since := r.Owed
	firstAttempt := r.Owed.Equal(r.Due) && r.Failures+r.Interruptions == 0
	if r.State == Done || holder != "" && firstAttempt {
		since = r.Next
	}
	s.Overdue = max(0, now.Sub(since)).Truncate(time.Second).Seconds()
	return s
}
