package schedule

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func TestPanicOfOnErrorIsLoggedWithItsStack(t *testing.T) {
	inCluster(t, func(f *fixture) {
		var log strings.Builder
		defer func() {
			if recover() == nil || !strings.Contains(log.String(), "schedule.brokenReport") {
				f.Errorf("the log does not say where the panic began: %q", log.String())
			}
		}()
		c := withLogger{f.Client(), slog.New(slog.NewTextHandler(&log, nil))}
		fail := func(context.Context, time.Time, int64) error { return errors.New("no") }
		_ = Run(f.Context(), c, "report", "@every 1s", fail, OnError(brokenReport))
	})
}

func brokenReport(time.Time, error) { panic("broken") }

func TestPanicOfOnErrorReachesTheCallerOfRun(t *testing.T) {
	inCluster(t, func(f *fixture) {
		defer func() {
			if got := recover(); got != "in OnError" {
				f.Errorf("recovered %v", got)
			}
		}()
		fail := func(context.Context, time.Time, int64) error { return errors.New("no") }
		err := Run(f.Context(), f.Node(0).Client(), "report", "@every 1s", fail, OnError(func(time.Time, error) { panic("in OnError") }))
		f.Errorf("Run has returned %v", err)
	})
}

// Turns that lasted for the runs would let only maxRuns of them begin in each second.
func TestMissedRunsBeginTogetherAfterARestart(t *testing.T) {
	inCluster(t, func(f *fixture) {
		const jobs = 2 * maxRuns
		c := f.Node(0).Client()
		var begun atomic.Int32
		runFor := func(d time.Duration) int32 {
			ctx, cancel := context.WithCancel(f.Context())
			var all sync.WaitGroup
			defer all.Wait()
			defer cancel()
			for i := range jobs {
				all.Go(func() {
					_ = Run(ctx, c, fmt.Sprint("tenant-", i), "1 0 * * *", func(ctx context.Context, _ time.Time, _ int64) error {
						begun.Add(1)
						<-ctx.Done()
						return nil
					}, WithDrain(0))
				})
			}
			time.Sleep(d)
			return begun.Load()
		}
		runFor(100 * time.Millisecond)
		sleepTo(70 * time.Second)
		if n := runFor(500 * time.Millisecond); n != jobs {
			f.Errorf("%d of %d runs have begun", n, jobs)
		}
	})
}
