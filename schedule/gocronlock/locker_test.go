package gocronlock

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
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

// everyMinute starts a real scheduler whose ticks come late by lag. Its job counts its runs.
func everyMinute(t *testing.T, option gocron.SchedulerOption, lag, length time.Duration, runs *atomic.Int32) {
	t.Helper()
	scheduler, err := gocron.NewScheduler(option)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := scheduler.Shutdown(); err != nil {
			t.Error(err)
		}
	})
	task := gocron.NewTask(func(ctx context.Context) {
		runs.Add(1)
		select {
		case <-time.After(length):
		case <-ctx.Done():
		}
	})
	first := gocron.WithStartDateTime(time.Now().Add(time.Minute + lag))
	if _, err := scheduler.NewJob(gocron.DurationJob(time.Minute), task, gocron.WithName("report"), gocron.WithStartAt(first)); err != nil {
		t.Fatal(err)
	}
	scheduler.Start()
}

func TestLockerRunsEachTickOnce(t *testing.T) {
	for _, c := range []struct {
		lag, length time.Duration
		want        int32
	}{
		{0, 0, 10},
		{50 * time.Millisecond, 0, 10},
		{7 * time.Second, 0, 10},
		{time.Second, 90 * time.Second, 5}, // every second tick finds the job running
	} {
		synctest.Test(t, func(t *testing.T) {
			cluster := testcluster.New(t, 3)
			cluster.RequireReleased()
			var runs atomic.Int32
			for i := range 3 {
				locker, err := NewLocker(cluster.ClientOn(i), "cron/", 30*time.Second)
				if err != nil {
					t.Fatal(err)
				}
				everyMinute(t, gocron.WithDistributedLocker(locker), time.Duration(i)*c.lag, c.length, &runs)
			}
			if time.Sleep(650 * time.Second); runs.Load() != c.want {
				t.Errorf("%+v: %d runs", c, runs.Load())
			}
		})
	}
}

func TestLockerGivesUpWithinItsWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Client()
		locker, err := NewLocker(locks, "", 2*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		locks.Cut()
		time.AfterFunc(2*time.Second, locks.Mend)
		if _, err := locker.Lock(t.Context(), "report"); !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

func TestLockerNeedsAWindow(t *testing.T) {
	if _, err := NewLocker(new(testcluster.Client), "", 0); !errors.Is(err, client.ErrInvalidArgument) {
		t.Error(err)
	}
}

func TestLockerTellsASharedNameFromAnotherScheduler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Client()
		ours, _ := NewLocker(locks, "", 30*time.Second)
		other, _ := NewLocker(locks, "", 30*time.Second)
		for range 2 {
			held, err := ours.Lock(t.Context(), "main.report")
			if err != nil || held.Unlock(t.Context()) != nil {
				t.Fatal(err)
			}
			for _, l := range []*Locker{ours, other} {
				if _, err := l.Lock(t.Context(), "main.report"); !errors.Is(err, client.ErrLockHeld) || errors.Is(err, ErrRepeatedTick) != (l == ours) {
					t.Errorf("the same locker: %t, error %v", l == ours, err)
				}
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestLockersShareALimitForTheLinesOfAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, log := testcluster.New(t, 3, testcluster.WithGRPC()), new(testlog.Buffer)
		cfg := cluster.ClientConfig()
		cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		locks := wrappers.Hide(cluster.Dial(cfg))
		cluster.Crash(0)
		cluster.Crash(1)
		var ticks sync.WaitGroup
		for n := range 30 {
			locker, _ := NewLocker(locks, "", time.Duration(n+1)*time.Second)
			ticks.Go(func() { _, _ = locker.Lock(t.Context(), fmt.Sprint("sync/", n)) })
		}
		ticks.Wait()
		if lines := strings.Count(log.String(), "tick skipped"); lines < 1 || lines > 3 {
			t.Errorf("30 ticks gave %d lines:\n%s", lines, log)
		}
	})
}

func TestLockerLogsEveryErrorButAHeldLock(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		tick := func(job string, window time.Duration) (gocron.Lock, error) {
			locker, _ := NewLocker(locks, "", window, client.WithMaxHold(time.Second))
			return locker.Lock(t.Context(), job)
		}
		held, err := tick("report", time.Minute)
		if _, second := tick("report", time.Minute); err != nil || !errors.Is(second, client.ErrLockHeld) || log.String() != "" {
			t.Fatalf("the errors are %v and %v, and the log is:\n%s", err, second, log)
		}
		_, _ = tick("archive", 1000*time.Hour)
		wrappers.WantRecord(t, log, "tick skipped", "job=archive", "invalid TTL")
		time.Sleep(2 * time.Second)
		_ = held.Unlock(t.Context())
		wrappers.WantRecord(t, log, "job=report", "lock lost")
	})
}
