package schedule

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// Pause stops a job's scheduled runs and retries until [Resume] is called. A run in progress
// finishes, and [Trigger] still works. The pause survives deployments, and a paused job is not
// reported as overdue.
//
// Pause, Resume, [SkipMissed], Trigger and [Delete] work from any process. They return [ErrUnknownJob] or an
// error of the client. Under a policy, they need the "lock" and "look" permissions for name+"*".
func Pause(ctx context.Context, c client.RaftLockClient, name string) error {
	return steer("pause", c, name, func(s *store) error { return s.setPause(ctx, true, false) })
}

// Resume resumes a paused job. [WithCatchUp] determines which of the missed due times run.
func Resume(ctx context.Context, c client.RaftLockClient, name string) error {
	return steer("resume", c, name, func(s *store) error { return s.setPause(ctx, false, false) })
}

// SkipMissed skips all due times up to now, including their retries, and resumes the job if it is
// paused. It does not stop a run in progress, or one that [Trigger] has requested.
//
// After a restore, call it during the recovery pause, so that the job does not repeat what it has
// done since the backup.
func SkipMissed(ctx context.Context, c client.RaftLockClient, name string) error {
	return steer("resume", c, name, func(s *store) error { return s.setPause(ctx, false, true) })
}

// setPause also stores a skip in the pause, because a recovery pause refuses all other writes.
func (s *store) setPause(ctx context.Context, paused, skip bool) error {
	if err := s.read(ctx); err != nil || !paused && !skip && !s.known.IsPaused() {
		return err
	}
	last := s.known.Control(jobrecord.Pause)
	c := jobrecord.NewControl(jobrecord.Pause, last.Serial, clientenv.Clock(s.client).Date())
	c.Paused, c.Skipped = paused, last.Skipped
	if skip {
		c.Skipped = later(c.Skipped, c.Time)
	}
	return s.saveControl(ctx, jobrecord.NewControlLock(s.job, c.Kind), c)
}

// Delete removes a job's record and history, and any pause or pending request. It acquires the
// job's lock, and returns [ErrRunning] if a run is in progress. Under a policy, deleting what
// another identity has written requires the "force" permission.
//
// Any instance that is still calling [Run] registers the job again, and may repeat its last due
// time.
func Delete(ctx context.Context, c client.RaftLockClient, name string) error {
	return steer("delete", c, name, func(s *store) error {
		if locks, err := s.locks(ctx); len(locks) == 0 {
			return cmp.Or(err, errNoRecord)
		}
		err := client.Do(ctx, c, name, func(ctx context.Context, _ int64) error { return s.erase(ctx) }, client.NoWait())
		if errors.Is(err, client.ErrLockHeld) {
			return fmt.Errorf("%w: %w", ErrRunning, err)
		}
		return err
	})
}

// erase begins with the locks of other identities, so that a denial leaves the job whole.
// Otherwise the oldest go first, so that a failure does not bring an old state back.
func (s *store) erase(ctx context.Context) error {
	locks, err := s.locks(ctx)
	if err != nil {
		return err
	}
	slices.SortFunc(locks, func(a, b *client.LockInfo) int { return cmp.Compare(a.Version, b.Version) })
	for _, foreign := range []bool{true, false} {
		for _, l := range locks {
			if foreign != (l.OwnerID != recordOwner) {
				continue
			}
			_, err := s.client.Release(ctx, &client.ReleaseRequest{LockID: l.LockID, ClientID: l.OwnerID, Version: l.Version, Force: foreign, Reason: "the job is deleted"})
			if err != nil && !isNotOurs(err) {
				return fmt.Errorf("release %q: %w", l.LockID, err)
			}
		}
	}
	// Instances watch only controls. One that orders nothing wakes them.
	g, err := s.write(ctx, jobrecord.NewControlLock(s.job, jobrecord.Pause), jobrecord.NewControl(jobrecord.Pause, 0, time.Time{}).Metadata())
	if err == nil {
		s.release(ctx, g)
	}
	return err
}

// steer checks the arguments of a call about one job, and names the job in its error.
func steer(verb string, c client.RaftLockClient, name string, call func(*store) error) error {
	err := checkName(name)
	if c == nil {
		err = errors.New("the client must not be nil")
	}
	if err != nil {
		err = fmt.Errorf("%w: %w", client.ErrInvalidArgument, err)
	} else if err = call(&store{client: c, job: name, ttl: recordTTL}); errors.Is(err, errNoRecord) {
		err = ErrUnknownJob
	}
	if err != nil {
		return fmt.Errorf("%s job %q: %w", verb, name, err)
	}
	return nil
}
