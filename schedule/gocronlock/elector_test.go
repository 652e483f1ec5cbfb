package gocronlock

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/testcluster"
)

func TestElectorMovesTheJobsWhenTheLeaderIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		machines := []*testcluster.Client{cluster.Client(), cluster.Client()}
		var runs [2]atomic.Int32
		var electors sync.WaitGroup
		t.Cleanup(electors.Wait)
		for i, locks := range machines {
			elector := new(Elector)
			electors.Go(func() {
				if err := elector.Run(t.Context(), locks, "cron"); !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			})
			everyMinute(t, gocron.WithDistributedElector(elector), 0, 0, &runs[i])
			time.Sleep(time.Second)
		}
		time.Sleep(4 * time.Minute)
		machines[0].Cut()
		time.Sleep(6 * time.Minute)
		if first, second := runs[0].Load(), runs[1].Load(); first != 4 || second != 6 {
			t.Errorf("%d and %d runs, want 4 and 6", first, second)
		}
	})
}

func TestElectorRunsAJobThatStartsImmediatelyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		var runs atomic.Int32
		var electors sync.WaitGroup
		for i := range 3 {
			cluster.DelayDisk(i, 20*time.Millisecond, 0)
			elector, locks := new(Elector), cluster.ClientOn(i)
			electors.Go(func() {
				// The leaders leave one after the other. A successor must not repeat the tick.
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i+1)*2*time.Second)
				defer cancel()
				time.Sleep(time.Duration(i+1) * 100 * time.Millisecond)
				_ = elector.Run(ctx, locks, "cron")
			})
			scheduler, err := gocron.NewScheduler(gocron.WithDistributedElector(elector))
			if err == nil {
				_, err = scheduler.NewJob(gocron.DurationJob(time.Hour), gocron.NewTask(func() { runs.Add(1) }), gocron.WithStartAt(gocron.WithStartImmediately()))
			}
			if err != nil {
				t.Fatal(err)
			}
			scheduler.Start()
			defer scheduler.Shutdown()
		}
		if electors.Wait(); runs.Load() != 1 {
			t.Errorf("%d runs, want 1", runs.Load())
		}
	})
}

func TestElectorLogsAPermanentError(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		elector, begun := new(Elector), time.Now()
		err := elector.Run(t.Context(), locks, "cron", client.WithTTL(time.Millisecond))
		if !errors.Is(err, client.ErrInvalidTTL) || elector.IsLeader(t.Context()) != ErrNotLeader || time.Since(begun) > time.Second {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
		wrappers.WantRecord(t, log, "elector stopped", "invalid TTL")
	})
}

func TestElectorLogsATickThatAnOutageSkips(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, log := testcluster.New(t, 1, testcluster.WithGRPC()), new(testlog.Buffer)
		cfg := cluster.ClientConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
		elector, locks, begun := new(Elector), cluster.Dial(cfg), time.Now()
		locks.Cut()
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { _ = elector.Run(t.Context(), locks, "cron") })
		for range 2 {
			if err := elector.IsLeader(t.Context()); err != ErrNotLeader || time.Since(begun) != firstElection {
				t.Errorf("after %v: %v", time.Since(begun), err)
			}
		}
		wrappers.WantRecord(t, log, "no leader is known yet")
	})
}
