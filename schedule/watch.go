package schedule

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	// olderMaxWatch is input.MaxWatch at members of the first release.
	olderMaxWatch = time.Minute
	// watchPatience is how late an answer may be before it counts as lost.
	watchPatience = 5 * time.Second
	// watchInterval is the least time between two calls. After a failure, it is watchRetry.
	watchInterval = 100 * time.Millisecond
	watchRetry    = 2 * time.Second
)

// watchControls calls wake with each job whose controls may have changed, until ctx ends. It is not
// client.Watch, which asks every 10 s. That would make a month of a job too slow for a test.
func watchControls(ctx context.Context, c client.RaftLockClient, jobs string, wake func(job string)) {
	own, held := clock.Of(c), heldControls{}
	var revision, scope int64
	for ctx.Err() == nil {
		asked, pause := own.Now(), watchRetry
		res, err := awaitChanges(ctx, c, jobrecord.ControlPattern(jobs), revision)
		switch {
		case isPermanent(err):
			wake("*") // each job meets the error itself, and returns it
			pause = time.Minute
		case err != nil:
		case res.Since != 0 && res.Scope != scope: // the client may now see other locks
			revision = 0
		default:
			held.update(res, wake)
			if revision, scope = res.Revision, res.Scope; revision != 0 {
				pause = watchInterval
			}
		}
		if pause -= own.Now().Sub(asked); pause > 0 {
			own.Sleep(ctx, pause)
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

// awaitChanges waits until a lock that matches is granted or freed after a revision. For
// revision 0, it lists them all.
func awaitChanges(ctx context.Context, c client.RaftLockClient, pattern string, revision int64) (res *client.GetLocksResult, err error) {
	for _, wait := range []time.Duration{input.MaxWatch, olderMaxWatch} {
		call, cancel := clock.Of(c).WithTimeout(ctx, wait+watchPatience)
		res, err = c.GetLocks(call, &client.GetLocksRequest{Filter: &client.LockFilter{LockIDPattern: pattern}, After: revision, Wait: wait})
		if cancel(); !errors.Is(err, client.ErrInvalidArgument) {
			break
		}
	}
	return cmp.Or(res, new(client.GetLocksResult)), err
}
