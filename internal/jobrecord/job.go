package jobrecord

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
)

// Job is all that is stored of one job, including what has been superseded.
type Job struct {
	Records  []Record
	Controls []Control
}

// Add decodes a lock of the job. It ignores a kind of control that a later release has added, and a
// lock that only has a fitting name.
func (j *Job) Add(lock *client.LockInfo) error {
	if err := j.decode(lock); err != nil && isWrittenByJob(lock) {
		return err
	}
	return nil
}

// StoresState reports whether a lock is a record or a control, perhaps a damaged one. Its name does not
// tell: a key of client.Once can make any name.
func StoresState(lock *client.LockInfo) bool {
	switch {
	case JobOf(lock.LockID) == "":
		return false
	case isWrittenByJob(lock):
		return true
	}
	var j Job
	return j.decode(lock) == nil && len(j.Records)+len(j.Controls) > 0
}

// isWrittenByJob says yes if no owner is known: to ignore a damaged record could repeat a run.
func isWrittenByJob(lock *client.LockInfo) bool {
	return lock.OwnerID == "" || input.IsJobOwner(lock.OwnerID) && len(lock.Metadata) > 0 && lock.Metadata[input.UntilKey] == ""
}

func (j *Job) decode(lock *client.LockInfo) error {
	switch kind, isControl := kindOf(lock.LockID); {
	case !isControl:
		r, err := Parse(lock)
		if err != nil {
			return err
		}
		j.Records = append(j.Records, r)
	case kind == Pause, kind == Request, kind == Manual:
		c, err := parseControl(lock, kind)
		if err != nil {
			return err
		}
		j.Controls = append(j.Controls, c)
	}
	return nil
}

// Record returns the record that counts. The job must have one.
func (j Job) Record() Record { return slices.MaxFunc(j.Records, Compare) }

// Control returns the control of a kind that counts.
func (j Job) Control(kind Kind) (newest Control) {
	for _, c := range j.Controls {
		if c.Kind == kind && (newest.Serial == 0 || c.Supersedes(newest)) {
			newest = c
		}
	}
	return newest
}

// IsPaused reports whether regular runs must not start.
func (j Job) IsPaused() bool { return j.Control(Pause).Paused }

// IsRequested reports whether a manual run waits for an instance.
func (j Job) IsRequested() bool { return j.Control(Request).Follows(j.Control(Manual)) }

// IsRunning reports whether a regular or manual run has begun, and nobody has recorded its end.
func (j Job) IsRunning() bool { return j.Record().IsRunning() || j.Control(Manual).IsRunning() }

// runningSince is when the running attempt began. The first release stores no attempts.
func (j Job) runningSince() time.Time {
	if c := j.Control(Manual); c.IsRunning() {
		return c.History.Newest().Started
	}
	if a := j.Record().History.Newest(); a.Result == ResultRunning {
		return a.Started
	}
	return j.Record().Written
}

// Resumed is when the last pause ended. It is zero if the writer's clock was ahead of now.
func (j Job) Resumed(now time.Time) time.Time {
	if c := j.Control(Pause); !c.Paused && c.Time.Sub(now) <= ClockTolerance {
		return c.Time
	}
	return time.Time{}
}

// attempts returns the last regular and manual attempts, the newest first.
func (j Job) attempts() []Attempt {
	all := append(j.Record().History.Attempts(), j.Control(Manual).History.Attempts()...)
	slices.SortStableFunc(all, func(a, b Attempt) int { return b.Started.Compare(a.Started) })
	return all
}
