package join

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

// withSmallStore has an arbiter without rows for finished work, like a Lease.
func withSmallStore(t *testing.T, instances int, test func(*testing.T, *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testcluster.DeploymentConfig{Arbiter: true})
		clusterhooks.OfDeployment(s.Deployment).HidePrimary()
		start(s.Deployment, instances)
		s.remote = s.Dial()
		s.Settle()
		test(t, s)
	})
}

func onBothStores(t *testing.T, instances int, test func(*testing.T, *site)) {
	t.Run("rows", func(t *testing.T) { arbitrated(t, instances, test) })
	t.Run("a copy in the record", func(t *testing.T) { withSmallStore(t, instances, test) })
}

func (s *site) runsOnce(name string, remember time.Duration) bool {
	s.t.Helper()
	ran, err := client.Once(s.t.Context(), s.remote, name, remember, doNothing)
	check(s.t, err)
	return ran
}

// runAll calls Once for so many names, 50 at a time, and counts the runs.
func (s *site) runAll(names int) int {
	var next, runs atomic.Int64
	var all sync.WaitGroup
	for range 50 {
		all.Go(func() {
			for n := next.Add(1); n <= int64(names); n = next.Add(1) {
				ran, err := client.Once(s.t.Context(), s.remote, fmt.Sprint("invoice/", n), 24*time.Hour, doNothing)
				if err != nil {
					s.t.Error(err)
				} else if ran {
					runs.Add(1)
				}
			}
		})
	}
	all.Wait()
	return int(runs.Load())
}

func (s *site) forget(name string) {
	record, err := s.remote.GetLockInfo(s.t.Context(), &client.GetLockInfoRequest{LockID: name + ":done"})
	check(s.t, err)
	_, err = s.remote.Release(s.t.Context(), &client.ReleaseRequest{LockID: record.LockID, ClientID: record.OwnerID, Version: record.Version})
	check(s.t, err)
}

func (s *site) replaceAll(end func(...*testcluster.Instance)) {
	end(s.Instances()...)
	s.Start("")
	s.servesWithin(healTime)
}

func TestReportedWorkOutlivesACrashAtThatMoment(t *testing.T) {
	onBothStores(t, 3, func(t *testing.T, s *site) {
		s.Arbiter().Delay(200 * time.Millisecond)
		s.runsOnce("once", time.Hour)
		if s.replaceAll(s.Kill); s.runsOnce("once", time.Hour) {
			t.Error("the work has run again")
		}
	})
}

func TestMuchWorkOutlivesHandoversAndTakeovers(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	arbitrated(t, 2, func(t *testing.T, s *site) {
		names := testsize.Pick(1000, 5000)
		s.runAll(names)
		s.Replace(s.Settle()[0])
		s.forget("invoice/7")
		if s.replaceAll(s.Stop); s.runAll(names) != 1 {
			t.Error("after a graceful stop, other work than the released one has run")
		}
		before := s.Arbiter().Requests()
		if s.replaceAll(s.Kill); s.runAll(names) != 0 {
			t.Error("after a crash, work has run again")
		}
		if requests := s.Arbiter().Requests() - before; requests > 60+names/100 {
			t.Errorf("the takeover has made %d requests, so it has written unchanged work", requests)
		}
	})
}

// The start of a run does not wait for the arbiter. When it is written, a renewal or the save of a row hangs.
func TestGracefulStopSavesTheLastChanges(t *testing.T) {
	mostlyIdle(t)
	withoutJoin(t, 1, func(t *testing.T, s *site) {
		for n, downFor := range []time.Duration{0, mandate.RenewalInterval(arbiterGrace) + time.Second/2} {
			time.Sleep(5 * time.Second)
			s.Arbiter().Down()
			time.Sleep(downFor)
			started := &client.AcquireRequest{
				LockID: fmt.Sprint(n, ":done"), ClientID: input.JobOwner, TTL: time.Hour, Metadata: map[string]string{input.JobStateKey: input.JobStarted},
			}
			_, err := s.Instances()[0].Client().Acquire(t.Context(), started)
			check(t, err)
			synctest.Wait()
			s.Arbiter().Heal()
			s.replaceAll(s.Stop)
			s.beganBy(mandate.WasClosed)
			if record, err := s.remote.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: started.LockID}); err != nil || record.OwnerID == "" {
				t.Errorf("stop %d has lost the record: %v", n, err)
			}
		}
	})
}

// Otherwise it would wait for the next renewal of the arbiter's record.
func TestStartOfALongRunReachesTheArbiterSoon(t *testing.T) {
	onBothStores(t, 1, func(t *testing.T, s *site) {
		s.runsOnce("first", time.Hour)
		started := &client.AcquireRequest{
			LockID: "run:done", ClientID: input.JobOwner, TTL: time.Hour, Metadata: map[string]string{input.JobStateKey: input.JobStarted},
		}
		_, err := s.remote.Acquire(t.Context(), started)
		check(t, err)
		time.Sleep(500 * time.Millisecond)
		s.replaceAll(s.Kill)
		if record, err := s.remote.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: started.LockID}); err != nil || record.OwnerID == "" {
			t.Errorf("the crash has lost the record: %v", err)
		}
	})
}

func TestOnceWaitsOutAnOutageOfTheArbiter(t *testing.T) {
	mostlyIdle(t)
	onBothStores(t, 3, func(t *testing.T, s *site) {
		s.Arbiter().Down()
		time.AfterFunc(arbiterGrace/2, s.Arbiter().Heal)
		begun := time.Now()
		if !s.runsOnce("once", time.Hour) || time.Since(begun) < arbiterGrace/2 || time.Since(begun) > arbiterGrace/2+10*time.Second {
			t.Errorf("it has returned after %v", time.Since(begun))
		}
		if time.Sleep(5 * time.Second); s.runsOnce("once", time.Hour) {
			t.Error("the work has run again")
		}
	})
}

// An attempt that waited for the arbiter would lose its lock with the mandate, and count as failed.
func TestJobStartsDuringAnOutageOfTheArbiter(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		var runs atomic.Int64
		time.Sleep(time.Until(time.Now().Truncate(time.Hour).Add(4*time.Minute + 50*time.Second)))
		time.AfterFunc(5*time.Second, s.Arbiter().Down)
		time.AfterFunc(2*time.Minute, s.Arbiter().Heal)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
		defer cancel()
		_ = schedule.Run(ctx, s.remote, "job", "5 * * * *", func(context.Context, time.Time, int64) error { runs.Add(1); return nil }, schedule.WithMaxAttempts(1)) // until ctx ends
		if runs.Load() != 1 {
			t.Errorf("%d runs", runs.Load())
		}
	})
}

func TestSmallStoreRefusesWorkBeforeItRuns(t *testing.T) {
	mostlyIdle(t)
	withSmallStore(t, 1, func(t *testing.T, s *site) {
		var mu sync.Mutex
		var finished []string
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() {
				for {
					name := strings.Repeat(rand.Text(), 2) + rand.Text() + rand.Text() + rand.Text()
					ran, err := client.Once(t.Context(), s.remote, name, time.Hour, doNothing)
					if err != nil {
						if ran || !errors.Is(err, client.ErrRateLimit) || !strings.Contains(err.Error(), "its limit is 64 KiB") {
							t.Errorf("ran: %v; %v", ran, err)
						}
						return
					}
					mu.Lock()
					finished = append(finished, name)
					mu.Unlock()
				}
			})
		}
		all.Wait()
		s.replaceAll(s.Kill)
		for _, name := range finished {
			if s.runsOnce(name, time.Hour) {
				t.Fatal("reported work has run again")
			}
		}
		if len(finished) < 200 {
			t.Errorf("only %d pieces of work have fitted", len(finished))
		}
	})
}

func TestFiveHundredJobsOutliveAllInstances(t *testing.T) {
	testsize.FullOnly(t)
	mostlyIdle(t)
	onBothStores(t, 1, func(t *testing.T, s *site) {
		var runs atomic.Int64
		work := func(d time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			var all sync.WaitGroup
			for n := range 500 {
				all.Go(func() { // until ctx ends
					_ = schedule.Run(ctx, s.Instances()[0].Client(), fmt.Sprint("billing/tenant-", n, "/invoices"), "*/3 * * * *",
						func(context.Context, time.Time, int64) error { runs.Add(1); return nil })
				})
			}
			all.Wait()
		}
		time.Sleep(time.Until(time.Now().Truncate(3 * time.Minute).Add(160 * time.Second)))
		work(time.Minute)
		s.replaceAll(s.Kill)
		if work(20 * time.Second); runs.Load() != 500 {
			t.Errorf("%d runs", runs.Load())
		}
	})
}

func TestIdleClusterWritesNoWork(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.runAll(200)
		time.Sleep(10 * time.Second)
		before := s.Arbiter().Requests()
		time.Sleep(10 * mandate.RenewalInterval(arbiterGrace))
		record, _, err := s.Arbiter().Store().Load(t.Context())
		if requests := s.Arbiter().Requests() - before; err != nil || requests > 30 || len(record) > 1<<10 {
			t.Errorf("%d requests in ten renewals, and a record of %d bytes; %v", requests, len(record), err)
		}
	})
}

// The write after the restore goes to another row than the one that was lost.
func TestLeaderRepairsRowsThatWereRolledBack(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		s.runAll(200)
		restore := s.Arbiter().Backup()
		s.runsOnce("lost", time.Hour)
		restore()
		s.forget("invoice/1")
		time.Sleep(2 * mandate.RenewalInterval(arbiterGrace))
		if s.replaceAll(s.Kill); s.runsOnce("lost", time.Hour) {
			t.Error("the work has run again")
		}
	})
}

func TestTakeoverCountsTheTimeSinceARowWasWritten(t *testing.T) {
	mostlyIdle(t)
	arbitrated(t, 1, func(t *testing.T, s *site) {
		const period, remember = 10 * time.Minute, 9 * time.Minute
		s.runsOnce("once", period)
		time.Sleep(remember / 2)
		s.replaceAll(s.Kill)
		record, err := s.remote.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "once:done"})
		if check(t, err); (time.Until(record.ExpiresAt) - remember/2).Abs() > 15*time.Second {
			t.Errorf("after half of its TTL, it has %v left", time.Until(record.ExpiresAt))
		}
	})
}

func TestManualRecoveryKeepsTheWorkThatItsLogLacks(t *testing.T) {
	arbitrated(t, 3, func(t *testing.T, s *site) {
		voters := s.Settle()
		s.Partition(voters[2])
		_, err := client.Once(t.Context(), voters[0].Client(), "once", time.Hour, doNothing)
		check(t, err)
		s.Kill(voters[:2]...)
		time.Sleep(4 * time.Second)
		check(t, voters[2].Recover(t.Context(), 0, false, voters[:2]...))
		if s.servesWithin(10 * time.Second); s.runsOnce("once", time.Hour) {
			t.Error("the work has run again")
		}
	})
}
