package join

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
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

// See "A shared database" in docs/guides/databases.md.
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

// See "Manage a job" in docs/guides/jobs.md.
func TestResumedJobCatchesUpUnlessItSkipsMissedTimes(t *testing.T) {
	for _, c := range []struct {
		resume func(context.Context, client.RaftLockClient, string) error
		runs   int64
	}{{schedule.Resume, 1}, {schedule.SkipMissed, 0}} {
		withoutJoin(t, 1, func(t *testing.T, s *site) {
			old := s.Instances()[0]
			_, stop := s.runJob(old.Client(), "report")
			time.Sleep(15 * time.Second)
			check(t, schedule.Pause(t.Context(), old.Client(), "report"))
			stop()
			locks := s.Replace(old).Client() // the pause outlasts a deployment
			runs, stop := s.runJob(locks, "report")
			defer stop()
			time.Sleep(time.Until(time.Now().Truncate(10 * time.Second).Add(31 * time.Second))) // just after a due time
			if runs.Load() != 0 {
				t.Fatalf("the paused job has run %d times", runs.Load())
			}
			check(t, c.resume(t.Context(), locks, "report"))
			if time.Sleep(8 * time.Second); runs.Load() != c.runs {
				t.Errorf("it has run %d times before its next due time, want %d", runs.Load(), c.runs)
			}
			if time.Sleep(5 * time.Second); runs.Load() != c.runs+1 {
				t.Errorf("it has run %d times after its next due time, want %d", runs.Load(), c.runs+1)
			}
		})
	}
}

// See "How many instances" in docs/guides/deployment.md.
func TestFiveVotersWithAnArbiterTolerateTwoFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true, Voters: 5})
		for _, i := range start(s.Deployment, 5) {
			s.grantsWithin(15*time.Second, i.Client())
		}
		voters := s.Settle()
		if len(voters) != 5 {
			t.Fatalf("there are %d voters", len(voters))
		}
		held := s.hold(voters[4].Client(), "kept", usualTTL)
		s.Kill(voters[:2]...)
		s.grantsWithin(5*time.Second, voters[4].Client())
		s.keeps(held)
	})
}
