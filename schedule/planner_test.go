package schedule

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/testcluster"
)

func TestNewJobWaitsForItsFirstDueTime(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.RequireReleased()
		sleepTo(90 * time.Minute)
		for _, c := range []client.RaftLockClient{f.Client(), f.Node(0).Client(), f.Dial(f.ClientConfig())} {
			f.start(c, "@hourly", nil, WithCatchUp(All))
		}
		f.wantRuns(2*time.Hour-1, "")
		f.wantRuns(2*time.Hour+time.Second, "02:00")
	}, testcluster.WithGRPC())
}

var caughtUp = map[CatchUp]string{Newest: "01:00 03:00", All: "01:00 02:00 03:00", None: "01:00"}

func TestCatchUpAfterDowntime(t *testing.T) {
	for which, want := range caughtUp {
		inCluster(t, func(f *fixture) {
			stop := f.start(f.Client(), "@hourly", nil, WithCatchUp(which))
			sleepTo(90 * time.Minute)
			stop()
			sleepTo(3*time.Hour + time.Second)
			f.start(f.Client(), "@hourly", nil, WithCatchUp(which))
			f.wantRuns(239*time.Minute, want)
			if s := f.status(); s.Overdue != 0 {
				f.Errorf("status %+v", s)
			}
			f.wantRuns(241*time.Minute, want+" 04:00")
		})
	}
}

func TestCatchUpAfterALongRun(t *testing.T) {
	t.Parallel()
	for which, want := range caughtUp {
		inCluster(t, func(f *fixture) {
			work := firstTime(lasting(2*time.Hour + time.Second))
			for range 2 {
				f.start(f.Client(), "@hourly", work, WithCatchUp(which), WithLock(client.WithTTL(time.Hour)))
			}
			f.wantRuns(3*time.Hour, "01:00")
			f.wantRuns(241*time.Minute, want+" 04:00")
		})
	}
}

func TestFailedRunIsRetriedUntilTheNextIsDue(t *testing.T) {
	inCluster(t, func(f *fixture) {
		errs, report := failures()
		broken := errors.New("no\ndisk \xff" + strings.Repeat("ä", 300))
		for range 3 {
			f.start(f.Client(), "* * * * *", func(context.Context) error { return broken }, report)
		}
		f.wantRuns(120500*time.Millisecond, strings.Repeat("00:01 ", 6)+"00:02") // after 0, 1, 3, 7, 15 and 31 s
		if s := f.status(); len(errs) != 7 || !errors.Is(<-errs, broken) || !strings.HasPrefix(s.LastError, "no disk") || s.Overdue != 60 {
			f.Errorf("%d reports, status %+v", len(errs), s)
		}
	})
}

func TestChangedExpressionRepeatsNoDueTime(t *testing.T) {
	inCluster(t, func(f *fixture) {
		stop := f.start(f.Client(), "0,10 * * * *", nil)
		sleepTo(40 * time.Minute)
		f.start(f.Client(), "0,30 * * * *", nil) // 00:30 was never due
		sleepTo(71 * time.Minute)
		stop()
		sleepTo(89 * time.Minute)
		if s := f.status(); s.Schedule != "0,30 * * * * (UTC)" || s.Next.Minute() != 30 {
			f.Errorf("status %+v", s)
		}
		f.wantRuns(135*time.Minute, "00:10 01:00 01:10 01:30 02:00")
	})
}

func TestDailyJobWhenSummerTimeBegins(t *testing.T) {
	inCluster(t, func(f *fixture) {
		sleepTo(84 * day) // 25 March
		f.start(f.Client(), "30 2 * * *", nil, WithLocation(mustParse(f.T, "@daily", "Europe/Berlin").location))
		f.wantRuns(87*day, "02:30 03:00 02:30")
	})
}

func TestRunThatKillsItsProcessIsGivenUp(t *testing.T) {
	p := planner{times: mustParse(t, "@hourly", "UTC")}
	r := p.start(p.first(epoch), jobrecord.Attempt{Due: epoch.Add(time.Hour)})
	for _, want := range []int{1, 1, 1, 5, 5, 5, 5, 5} {
		due, _ := p.plan(r, epoch.Add(5*time.Hour))
		if r = p.start(r, jobrecord.Attempt{Due: due}); due.Hour() != want {
			t.Fatalf("got %v, want hour %d", due, want)
		}
	}
}

func TestFailingDueTimeIsGivenUp(t *testing.T) {
	for result, history := range map[error][]Result{errNoDisk: {Failed, Failed, GivenUp}, fmt.Errorf("write: %w", Permanent(errNoDisk)): {GivenUp}} {
		inCluster(t, func(f *fixture) {
			errs, report := failures()
			for range 2 {
				f.start(f.Client(), "@hourly", func(context.Context) error {
					if time.Since(epoch) < 2*time.Hour {
						return result
					}
					return Permanent(nil)
				}, WithMaxAttempts(3), report)
			}
			sleepTo(110 * time.Minute)
			f.wantHistory(history...)
			for _, result := range history {
				if err := <-errs; !errors.Is(err, errNoDisk) || errors.Is(err, ErrGivenUp) != (result == GivenUp) {
					f.Errorf("%s is reported as %v", result, err)
				}
			}
			if s := f.status(); s.GaveUp.Hour() != 1 || s.FailuresInARow != int64(len(history)) || f.records("report")[0].Metadata["state"] != "done" {
				f.Errorf("status %+v", s)
			}
			sleepTo(121 * time.Minute)
			if s := f.status(); !s.GaveUp.IsZero() || s.FailuresInARow != 0 {
				f.Errorf("after a success, the status is %+v", s)
			}
		})
	}
}

func TestRunThatKillsItsProcessBacksOff(t *testing.T) {
	for limit, want := range map[int]int{0: 15, 3: 3} {
		inCluster(t, func(f *fixture) {
			hour, cancel := context.WithTimeout(f.Context(), time.Hour)
			defer cancel()
			deaths := 0
			for hour.Err() == nil {
				c := f.Client()
				life, die := context.WithCancel(hour)
				_ = Run(life, c, "report", "1 0 * * *", func(context.Context, time.Time, int64) error {
					deaths++
					defer die()
					return c.Close() // it can neither release nor record anything now
				}, WithMaxAttempts(limit))
				die()
			}
			if s := f.status(); deaths != want || s.GaveUp.IsZero() != (limit == 0) {
				f.Errorf("limit %d: %d deaths, want %d; status %+v", limit, deaths, want, s)
			}
		})
	}
}

func TestTypedNilIsAnOrdinaryFailure(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.start(f.Client(), "* * * * *", firstTime(func(context.Context) error { return (*fs.PathError)(nil) }))
		f.wantRuns(90*time.Second, "00:01 00:01")
	})
}
