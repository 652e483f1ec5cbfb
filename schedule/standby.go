package schedule

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	// claimWindow is how long before a run an instance may claim it.
	claimWindow = time.Minute
	// standbyDelay is how long the others wait for that instance.
	standbyDelay = 2 * time.Second
)

// standby chooses the instance that starts a run. Each instance looks at the record at a random
// moment shortly before, and the first one claims the run. So runs spread evenly over the instances
// that are alive, and nobody needs a list of them. For a run without a claim, all instances queue.
//
// An instance on which a due time has failed may be broken. So it does not claim the retry, and lets
// the others go first, above all if the last attempt was its own.
type standby struct {
	id           string
	run, claimAt time.Time // claimAt was drawn for the start at run
	failedDue    time.Time // of this instance's last failed run
	failures     int64     // of that due time on all instances, up to that run
}

func newStandby() standby { return standby{id: strconv.FormatUint(rand.Uint64(), 36)} }

// plan returns whose claim the run at r.Next should have, and when this instance acts next.
func (s *standby) plan(r jobrecord.Record, times *expression, now time.Time, mayClaim bool) (claim string, wake time.Time) {
	half := times.next(r.Next).Sub(r.Next) / 2 // of the time to the run after it
	switch {
	case r.Claim != "" && r.Claim != s.id:
		return r.Claim, r.Next.Add(min(standbyDelay, half))
	case s.hasFailed(r) && r.Failures == s.failures: // the last attempt was here
		return r.Claim, r.Next.Add(min(standbyDelay, half))
	case s.hasFailed(r):
		return r.Claim, r.Next.Add(min(standbyDelay, half) / 2)
	case r.Claim == s.id || !mayClaim || !r.Next.After(now):
		return r.Claim, r.Next
	case !s.run.Equal(r.Next):
		window := max(1, min(claimWindow, half, r.Next.Sub(now)))
		s.run, s.claimAt = r.Next, r.Next.Add(rand.N(window)*3/4-window)
	}
	if now.Before(s.claimAt) {
		return "", s.claimAt
	}
	return s.id, r.Next
}

// hasFailed reports whether the next run is the retry of a due time that has failed on this instance.
func (s *standby) hasFailed(r jobrecord.Record) bool {
	return r.State == jobrecord.Failed && r.Next.Equal(r.RetryAt) && r.Due.Equal(s.failedDue)
}

// awaitRunner is the step of a job that another instance has started. It waits for the end of
// that hold outside the lock's queue, which would cost two writes for each instance.
func (j *job) awaitRunner(ctx context.Context) error {
	req := client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: j.name}, Limit: 1}
	var res *client.GetLocksResult
	err := j.group.looks.do(ctx, func() (err error) {
		res, err = j.client.GetLocks(ctx, &req)
		return err
	})
	if err != nil && !errors.Is(err, client.ErrPermissionDenied) { // the queue needs no right to look
		return fmt.Errorf("read the job's lock: %w", err)
	}
	if res == nil || len(res.Locks) == 0 || res.Locks[0].OwnerID == "" || res.Locks[0].Metadata[input.LeadKey] == "" {
		return j.queue(ctx)
	}
	j.log.TellHolder(ctx, j.name, j.name, res.Locks[0].OwnerID, res.Locks[0].ExpiresAt)
	select {
	case j.group.watches <- struct{}{}:
		defer func() { <-j.group.watches }()
		next, stop := iter.Pull2(changesOf(ctx, j.client, j.name, res.Revision))
		defer stop()
		if changes, _, _ := next(); changes != nil && changes.Since != 0 {
			return nil
		}
	default:
	}
	j.sleep(ctx, standbyDelay) // the next step reports an error that lasts
	return nil
}
