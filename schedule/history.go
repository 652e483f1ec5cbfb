package schedule

import (
	"cmp"
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// Result says what has become of an attempt.
type Result string

// The results. GivenUp is a failure or interruption after which the due time has no further attempt.
const (
	Running     = Result(jobrecord.ResultRunning)
	Succeeded   = Result(jobrecord.ResultSucceeded)
	Failed      = Result(jobrecord.ResultFailed)
	Interrupted = Result(jobrecord.ResultInterrupted)
	GivenUp     = Result(jobrecord.ResultGivenUp)
)

// Attempt is one call of a job's function.
type Attempt struct {
	Due, Started time.Time
	// Instance is the ClientID that held the job's lock, cut to 100 bytes.
	Instance string
	// Duration is in whole milliseconds. It is 0 while the attempt runs, and after an interruption.
	Duration time.Duration
	Result   Result
	// Error is the beginning of the error's text.
	Error string
	// Manual says that Trigger asked for the attempt.
	Manual bool
}

// History returns the last ten attempts of a job, the newest first, or ErrUnknownJob.
// With a policy, it needs only "look" for name+"*".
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
