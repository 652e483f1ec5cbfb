package schedule

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/testcluster"
)

func succeed(context.Context, time.Time, int64) error { return nil }

func (f *fixture) loggedClient() (client.Client, *testlog.Buffer) {
	log, cfg := new(testlog.Buffer), f.ClientConfig()
	cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelWarn}))
	return f.Dial(cfg), log
}

func TestOnlyACancellationEndsAJobInSilence(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		slow := func(ctx context.Context, _ time.Time, _ int64) error { return lasting(time.Hour)(ctx) }
		for cancelAfter, want := range map[time.Duration]int{5 * time.Second: 0, time.Minute: 1} {
			ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
			time.AfterFunc(cancelAfter, cancel)
			_ = Run(ctx, locks, fmt.Sprint("report", want), "@every 1s", slow, WithDrain(0))
			if got := log.String(); strings.Count(got, "at the deadline") != want {
				t.Errorf("cancelled after %v, it logs %q", cancelAfter, got)
			}
			log.Drain()
		}
	})
}

func TestOneOutageGivesAFewLinesAMinute(t *testing.T) {
	testsize.FullOnly(t)
	inCluster(t, func(f *fixture) {
		locks, log := f.loggedClient()
		for n := range 30 {
			f.startJob(wrappers.Hide(locks), fmt.Sprint("sync/", n), "* * * * *", succeed)
			go client.Lead(f.Context(), locks, fmt.Sprint("leader/", n), func(ctx context.Context, _ int64) error { return lasting(day)(ctx) })
		}
		sleepTo(50 * time.Second)
		f.Crash(0)
		f.Crash(1)
		sleepTo(2 * time.Minute) // the lost locks have a limit of their own
		log.Drain()
		sleepTo(5 * time.Minute)
		if lines := strings.Count(log.String(), "\n"); lines < 3 || lines > 12 {
			f.Errorf("three minutes gave %d lines:\n%s", lines, log)
		}
	}, testcluster.WithGRPC())
}

func TestOutageIsLoggedWithoutCodesAndDetails(t *testing.T) {
	inCluster(t, func(f *fixture) {
		locks, log := f.loggedClient()
		f.Crash(0)
		f.Crash(1)
		f.startJob(locks, "sync", "* * * * *", succeed)
		sleepTo(2 * time.Minute)
		if text := log.String(); !strings.Contains(text, "read the record: ") || strings.Contains(text, "(code: ") {
			f.Errorf("the log is:\n%s", text)
		}
	}, testcluster.WithGRPC())
}

func TestFailingRunsDoNotFloodTheLogOrHideAGivenUpTime(t *testing.T) {
	inCluster(t, func(f *fixture) {
		locks, log := f.loggedClient()
		for n := range 20 {
			f.startJob(locks, fmt.Sprint("sync/", n), "@hourly", func(context.Context, time.Time, int64) error { return errNoDisk })
		}
		f.startJob(locks, "last", "@hourly", func(context.Context, time.Time, int64) error {
			time.Sleep(30 * time.Second)
			return Permanent(errNoDisk)
		})
		sleepTo(time.Hour + 50*time.Second)
		if lines := strings.Count(log.String(), "has failed"); lines != 11 {
			f.Errorf("%d lines:\n%s", lines, log)
		}
		wrappers.WantRecord(f.T, log, "job=last", ErrGivenUp.Error())
	}, testcluster.WithGRPC())
}

func TestJobGivesUpAtTheMarkerOfALeader(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.start(f.Client(), "@hourly", func(context.Context) error { return client.Permanent(errNoDisk) })
		f.wantRuns(90*time.Minute, "01:00")
	})
}
