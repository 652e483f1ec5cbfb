package schedule

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// Request is a manual run that Trigger has asked for.
type Request struct {
	client  client.RaftLockClient
	job     string
	control jobrecord.Control
}

// Trigger asks for one run of a job, and returns when that is stored. One instance starts it
// under the job's lock: within 5 s if the job is idle or paused, and otherwise after the current run.
// A newer request replaces one that has not started.
//
// The run gets due as its due time, in whole seconds. Zero means now, and the future is refused.
// It has one attempt, and moves no regular due time. If it succeeds for the due time that is
// being retried, those retries end.
func Trigger(ctx context.Context, c client.RaftLockClient, name string, due time.Time) (*Request, error) {
	r := &Request{client: c, job: name}
	err := steer("run", c, name, func(s *store) error {
		if now := clientenv.Clock(c).Date(); due.IsZero() {
			due = now
		} else if due.After(now) || due.Unix() < 0 {
			return fmt.Errorf("%w: the due time %s must be in the past, from 1970 on", client.ErrInvalidArgument, due.Format(time.RFC3339))
		}
		if err := s.read(ctx); err != nil {
			return err
		}
		last := max(s.known.Control(jobrecord.Request).Serial, s.known.Control(jobrecord.Manual).Serial)
		r.control = jobrecord.NewControl(jobrecord.Request, last, due.Truncate(time.Second))
		return s.saveControl(ctx, jobrecord.NewControlLock(name, jobrecord.Request), r.control)
	})
	if err != nil {
		return nil, err
	}
	return r, nil
}

// Wait returns nil when the run has succeeded, or ErrRunFailed with the reason. An interrupted run may
// have finished, so its error is also client.ErrOutcomeUnknown. Wait also waits through
// an outage, and while the job has no instance. The end of ctx does not take the request back.
func (r *Request) Wait(ctx context.Context) error {
	return steer("run", r.client, r.job, func(s *store) error {
		for looks := int64(0); clientenv.Clock(r.client).Sleep(ctx, backoff(looks, 50*time.Millisecond, time.Second)); looks++ {
			err := s.read(ctx)
			if isPermanent(err) || errors.Is(err, errNoRecord) {
				return err
			}
			if ended, result := r.resultIn(s.known); err == nil && ended {
				return result
			}
		}
		return ctx.Err()
	})
}

func (r *Request) resultIn(job jobrecord.Job) (ended bool, _ error) {
	manual := job.Control(jobrecord.Manual)
	for _, a := range manual.History.Attempts() {
		switch {
		case a.Request != r.control.ID:
		case a.Result == jobrecord.ResultRunning:
			return false, nil
		case a.Result == jobrecord.ResultSucceeded:
			return true, nil
		case a.Result == jobrecord.ResultInterrupted:
			return true, interruptedError{a}
		default:
			return true, fmt.Errorf("%w on %s: %s", ErrRunFailed, a.Instance, a.Error)
		}
	}
	// A newer request alone proves nothing: an instance may be starting this one.
	if manual.Follows(r.control) || r.control.Follows(job.Control(jobrecord.Request)) {
		return true, fmt.Errorf("%w: its request was replaced by a newer one, or deleted", ErrRunFailed)
	}
	return false, nil
}

// interruptedError does not deny a success: an instance that is cut off records its result later.
type interruptedError struct{ jobrecord.Attempt }

func (e interruptedError) Error() string {
	return fmt.Sprintf("the result of the run on %s is unknown: %s; the job's history may show it later", e.Instance, e.Attempt.Error)
}

func (interruptedError) Unwrap() []error { return []error{ErrRunFailed, client.ErrOutcomeUnknown} }
