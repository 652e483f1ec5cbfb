package logstate

import (
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// DueJobs names the scheduled jobs that have work waiting, in order.
type DueJobs struct {
	Missed    []string // a due time has passed without a success, and the job is not paused
	Requested []string // a manual run has not started
}

// DueJobs returns the jobs that would run as soon as a cluster with this state grants locks.
func (s *State) DueJobs(now time.Time) (due DueJobs) {
	jobs, view := map[string]jobrecord.Job{}, s.Table.View()
	query := fsm.Query{Filter: fsm.Filter{ID: jobrecord.Filter("*").LockIDPattern, OnlyHeld: true}, Uncounted: true}
	for more := true; more; {
		page := view.List(&query)
		for _, l := range page.Locks {
			name := jobrecord.JobOf(l.ID)
			job := jobs[name]
			_ = job.Add(&client.LockInfo{LockID: l.ID, OwnerID: l.Owner, Version: l.Version, Metadata: l.Metadata.ToMap()}) // a damaged job does not run
			jobs[name], query.StartAfter = job, l.ID
		}
		more = page.More
	}
	for _, name := range slices.Sorted(maps.Keys(jobs)) {
		job := jobs[name]
		if name == "" || len(job.Records) == 0 {
			continue
		}
		if r := job.Record(); !job.IsPaused() && (r.State != jobrecord.Done || !r.Next.After(now)) {
			due.Missed = append(due.Missed, name)
		}
		if job.IsRequested() {
			due.Requested = append(due.Requested, name)
		}
	}
	return due
}
