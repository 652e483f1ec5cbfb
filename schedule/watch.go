package schedule

import (
	"context"
	"iter"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// watchInterval is the least time between two looks at the controls.
const watchInterval = 100 * time.Millisecond

// watchControls calls wake with each job whose controls may have changed, until ctx ends.
func watchControls(ctx context.Context, c client.RaftLockClient, jobs string, wake func(job string)) {
	own, held := clientenv.Clock(c), heldControls{}
	for ; ctx.Err() == nil; own.Sleep(ctx, time.Minute) {
		for res, err := range changesOf(ctx, c, jobrecord.ControlPattern(jobs), 0) {
			switch {
			case isPermanent(err):
				wake("*") // each job meets the error itself, and returns it
			case err == nil:
				held.update(res, wake)
				own.Sleep(ctx, watchInterval)
			}
		}
	}
}

// heldControls has the names of the controls that a watch has seen held.
type heldControls map[string]bool

// update takes in an answer, which has either the changes or all controls.
func (h *heldControls) update(res *client.GetLocksResult, wake func(job string)) {
	var before heldControls
	if res.Since == 0 {
		before, *h = *h, heldControls{}
	}
	for _, lock := range res.Locks {
		if !before[lock.LockID] {
			wake(jobrecord.JobOf(lock.LockID))
		}
		if delete(*h, lock.LockID); lock.OwnerID != "" {
			(*h)[lock.LockID] = true
		}
	}
	for lock := range before {
		if !(*h)[lock] {
			wake(jobrecord.JobOf(lock))
		}
	}
}

// changesOf asks for long waits. One call every 10 s would make a month of a job too slow for a test.
func changesOf(ctx context.Context, c client.RaftLockClient, pattern string, after int64) iter.Seq2[*client.GetLocksResult, error] {
	return client.Changes(ctx, c, client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: pattern}, After: after, Wait: input.MaxWatch})
}
