package schedule

import (
	"cmp"
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// Result is the outcome of an [Attempt].
type Result string

// The possible results. GivenUp means that the attempt failed or was interrupted, and will not be retried.
const (
	Running     = Result(jobrecord.ResultRunning)
	Succeeded   = Result(jobrecord.ResultSucceeded)
	Failed      = Result(jobrecord.ResultFailed)
	Interrupted = Result(jobrecord.ResultInterrupted)
	GivenUp     = Result(jobrecord.ResultGivenUp)
)

// Attempt is one call of a job's function.
type Attempt struct {
	// Due is the scheduled time, and Started is when the attempt began.
	Due, Started time.Time
	// Instance is the ClientID that held the job's lock, truncated to 100 bytes.
	Instance string
	// Duration is in whole milliseconds. It is 0 while the attempt runs, and after a crash or a lost lock.
	Duration time.Duration
	Result   Result
	// Error is the error message, which may be truncated.
	Error string
	// Manual reports whether the attempt was requested with Trigger.
	Manual bool
}

// History returns a job's last ten attempts, newest first, or [ErrUnknownJob]. Under a policy, it
// needs only the "look" permission for name+"*".
func History(ctx context.Context, c client.RaftLockClient, name string) (attempts []Attempt, _ error) {
	err := steer("read", c, name, func(*store) error {
		jobs, err := jobrecord.List(ctx, c, name)
		if len(jobs) == 0 {
			return cmp.Or(err, errNoRecord)
		}
		for _, a := range jobs[0].WithHistory().History {
			attempts = append(attempts, Attempt{
				Due: a.Due, Started: a.Started, Instance: a.Instance, Duration: time.Duration(a.Millis) * time.Millisecond,
				Result: Result(a.Result), Error: a.Error, Manual: a.Request != "",
			})
		}
		return nil
	})
	return attempts, err
}
