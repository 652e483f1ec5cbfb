package schedule

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
)

// warnings collects one line for each warning of the instances that get its option.
func warnings() (*testlog.Buffer, Option) {
	lines := new(testlog.Buffer)
	return lines, OnWarning(func(text string) { _, _ = lines.Write([]byte(text + "\n")) })
}

var longTTL = WithLock(client.WithTTL(time.Hour)) // fewer renewals make a test faster

func (f *fixture) wantSkips(count int64, last time.Duration) {
	f.Helper()
	if s := f.status(); s.Skipped != count || count > 0 && !s.LastSkipped.Equal(epoch.Add(last)) {
		f.Errorf("%d due times are skipped, the last at %v; want %d, and %v", s.Skipped, s.LastSkipped, count, last)
	}
}

// mostOverdue samples the job until a time.
func (f *fixture) mostOverdue(until time.Duration) (most time.Duration) {
	synctest.Wait() // a job that was just started has its record
	for ; time.Since(epoch) < until; time.Sleep(23 * time.Second) {
		most = max(most, time.Duration(f.status().Overdue)*time.Second)
	}
	return most
}

func TestSkipsOfADowntimeAreCounted(t *testing.T) {
	for which, want := range map[CatchUp]int64{Newest: 2, All: 0, None: 3} {
		inCluster(t, func(f *fixture) {
			stop := f.start(f.Client(), "@hourly", nil, WithCatchUp(which))
			sleepTo(90 * time.Minute)
			stop()
			sleepTo(4*time.Hour + time.Second)
			if s := f.status(); s.Overdue != 7201 {
				f.Errorf("a job without instances must be overdue: %+v", s)
			}
			c := &loggingClient{RaftLockClient: f.Client()}
			f.start(c, "@hourly", nil, WithCatchUp(which), OnError(func(_ time.Time, err error) { f.Error(err) }))
			sleepTo(4*time.Hour + 2*time.Minute)
			f.wantSkips(want, time.Duration(want+1)*time.Hour)
			if log := c.log.String(); strings.Contains(log, "has skipped due times") != (want > 0) {
				f.Errorf("the log is %q", log)
			}
		})
	}
}

func TestOverrunCountsEachSkipOnceAndLogsLittle(t *testing.T) {
	t.Parallel()
	for which, limit := range map[CatchUp]time.Duration{Newest: time.Minute + upkeepEvery, None: upkeepEvery} {
		inCluster(t, func(f *fixture) {
			lines, warn := warnings()
			for range 2 {
				f.start(f.Client(), "* * * * *", lasting(450*time.Second), WithCatchUp(which), longTTL, warn)
			}
			if most := f.mostOverdue(55 * time.Minute); most > limit {
				f.Errorf("rule %d: overdue by %v", which, most)
			}
			s, runs := f.status(), int64(len(strings.Fields(f.dueTimes("04"))))
			if passed := int64(s.LastSkipped.Minute()); passed < 53 || s.Skipped+runs != passed {
				f.Errorf("rule %d: %d runs, and the status %+v", which, runs, s)
			}
			if n := strings.Count(lines.String(), "\n"); n < 1 || n > 2 {
				f.Errorf("the warnings are\n%s", lines)
			}
		})
	}
}

func TestSkipsBehindASharedLockAreCountedAndNotOverdue(t *testing.T) {
	t.Parallel()
	for which, want := range map[CatchUp]struct {
		skips   int64
		overdue time.Duration
	}{Newest: {4, 5*time.Minute + upkeepEvery}, None: {5, lateStart + upkeepEvery}} {
		inCluster(t, func(f *fixture) {
			for range 2 {
				f.start(f.Client(), "*/5 * * * *", nil, WithCatchUp(which), WithLock(client.And("db")))
			}
			sleepTo(time.Minute)
			f.must(client.Do(f.Context(), f.Client(), "db", func(context.Context, int64) error {
				if most := f.mostOverdue(28 * time.Minute); most > want.overdue {
					f.Errorf("rule %d: overdue by %v", which, most)
				}
				f.wantSkips(want.skips, time.Duration(want.skips)*5*time.Minute)
				return nil
			}))
			sleepTo(31 * time.Minute)
			f.wantSkips(want.skips, time.Duration(want.skips)*5*time.Minute)
		})
	}
}

// An instance that starts just after a due time would skip it, but an older one still runs it.
func TestLateStartInARolloutIsNoSkip(t *testing.T) {
	inCluster(t, func(f *fixture) {
		lines, warn := warnings()
		opts := []Option{WithCatchUp(None), WithLock(client.And("db")), warn}
		f.start(f.Client(), "@hourly", nil, opts...)
		sleepTo(time.Hour - time.Second)
		f.must(client.Do(f.Context(), f.Client(), "db", func(context.Context, int64) error {
			time.Sleep(5 * time.Second)
			f.start(f.Client(), "@hourly", nil, opts...)
			time.Sleep(30 * time.Second)
			return nil
		}))
		f.wantRuns(65*time.Minute, "01:00")
		if f.wantSkips(0, 0); lines.String() != "" {
			f.Error(lines)
		}
	})
}

func TestNewExpressionHasSkippedNothingBeforeTheOldOneWasDue(t *testing.T) {
	inCluster(t, func(f *fixture) {
		stop := f.start(f.Client(), "@hourly", nil)
		sleepTo(119 * time.Minute)
		stop()
		sleepTo(2*time.Hour + 5*time.Second)
		f.start(f.Client(), "* * * * *", nil)
		f.wantRuns(2*time.Hour+90*time.Second, "01:00 02:00 02:01")
		f.wantSkips(0, 0)
	})
}

func TestCountOfSkipsIsBounded(t *testing.T) {
	p, end := planner{times: mustParse(t, "@every 1s", "UTC")}, epoch.AddDate(200, 0, 0)
	if s := p.skipUntil(jobrecord.Record{Due: epoch}, end).Skips; s.Count != maxCounted || !s.Last.Equal(end) {
		t.Errorf("%+v", s)
	}
}
