package join

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/schedule"
)

// These tests follow recipes of the manual that have no code block, with an arbiter and no other setting.

// runJob runs a job each 10 s, until stop is called.
func (s *site) runJob(c client.Client, name string) (runs *atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	runs = new(atomic.Int64)
	var job sync.WaitGroup
	job.Go(func() {
		_ = schedule.Run(ctx, c, name, "@every 10s", func(context.Context, time.Time, int64) error { // the runs show a failure
			runs.Add(1)
			return nil
		})
	})
	return runs, func() { cancel(); job.Wait() }
}

// See "A shared database" in docs/guides/arbiter.md.
func TestDevelopersMachineLeadsAndRunsJobsWithoutAVote(t *testing.T) {
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		laptop := s.Start("")
		laptop.Leave()
		runs, stop := s.runJob(laptop.Client(), "report")
		defer stop()
		check(t, client.Lead(t.Context(), laptop.Client(), "outbox", func(ctx context.Context, _ int64) error {
			time.Sleep(25 * time.Second)
			return client.Permanent(ctx.Err())
		}))
		if runs.Load() < 2 || laptop.Role() != "client" {
			t.Errorf("it has run the job %d times, and is a %s", runs.Load(), laptop.Role())
		}
	})
}

// See "Manage a job" in docs/guides/jobs.md.
func TestRollbackOfARenamedJobCatchesUpUnlessItsRecordIsDeleted(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		withoutJoin(t, 1, func(t *testing.T, s *site) {
			locks := s.Instances()[0].Client()
			time.Sleep(time.Until(time.Now().Truncate(10 * time.Second).Add(11 * time.Second))) // just after a due time
			for _, name := range []string{"report", "daily"} {
				_, stop := s.runJob(locks, name)
				time.Sleep(10 * time.Second)
				stop()
			}
			if deleted {
				check(t, schedule.Delete(t.Context(), locks, "report"))
			}
			runs, stop := s.runJob(locks, "report")
			defer stop()
			if time.Sleep(5 * time.Second); (runs.Load() == 0) != deleted {
				t.Errorf("deleted: %v; the old name has run %d times", deleted, runs.Load())
			}
		})
	}
}
