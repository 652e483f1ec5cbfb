package schedule

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

func TestPauseSurvivesDeploymentsAndResumeCatchesUp(t *testing.T) {
	for which, want := range caughtUp {
		inCluster(t, func(f *fixture) {
			stop := f.start(f.Client(), "@hourly", lasting(2*time.Minute), WithCatchUp(which))
			sleepTo(61 * time.Minute)
			f.must(Pause(f.Context(), f.as("ada"), "report"))
			sleepTo(90 * time.Minute)
			stop()
			f.start(f.as("next"), "@hourly", nil, WithCatchUp(which))
			f.wantRuns(3*time.Hour+10*time.Second, "01:00")
			f.wantHistory(Succeeded)
			if s := f.status(); !s.Paused || s.Overdue != 0 {
				f.Errorf("status %+v", s)
			}
			f.must(Resume(f.Context(), f.as("bob"), "report"))
			f.wantRuns(3*time.Hour+15*time.Second, want)
			f.wantRuns(241*time.Minute, want+" 04:00")
		})
	}
}

func TestInstancesRenewTheControls(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.start(f.Client(), "*/15 * * * *", nil)
		sleepTo(time.Minute)
		f.must(Pause(f.Context(), f.as("ada"), "report"))
		f.trigger(time.Time{})
		f.wantRuns(25*time.Minute, "00:01")
		f.wantHistory(Succeeded)
	}, shortTTLs)
}

// as returns a client that can neither renew nor release the locks of others.
func (f *fixture) as(identity string) client.RaftLockClient {
	return spy{f.Client(), identity, func(any) {}}
}

func TestPauseStopsAnInstanceThatWaitsForTheLock(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.start(f.Client(), "* * * * *", nil)
		sleepTo(time.Second)
		f.must(client.Do(f.Context(), f.Client(), "report", func(ctx context.Context, _ int64) error {
			sleepTo(70 * time.Second)
			return Pause(ctx, f.Client(), "report")
		}))
		f.wantRuns(5*time.Minute, "")
	})
}

func TestDeleteRemovesARetiredJob(t *testing.T) {
	inCluster(t, func(f *fixture) {
		ctx, c, name := f.Context(), f.Client(), strings.Repeat("a", jobrecord.MaxName)
		stop := f.startJob(c, name, "@hourly", func(ctx context.Context, _ time.Time, _ int64) error { return lasting(day)(ctx) })
		sleepTo(time.Second)
		f.must(Pause(ctx, f.as("ada"), name))
		_, err := Trigger(ctx, c, name, time.Time{})
		f.must(err)
		sleepTo(time.Minute)
		if err := Delete(ctx, c, name); !errors.Is(err, ErrRunning) {
			f.Errorf("during a run: %v", err)
		}
		stop()
		f.must(Delete(ctx, c, name))
		for name, want := range map[string]error{name: ErrUnknownJob, "*": client.ErrInvalidArgument} {
			_, trigger := Trigger(ctx, c, name, time.Time{})
			_, history := History(ctx, c, name)
			for i, err := range []error{trigger, history, Pause(ctx, c, name), Resume(ctx, c, name), Delete(ctx, c, name)} {
				if !errors.Is(err, want) {
					f.Errorf("call %d: %v", i, err)
				}
			}
		}
		if left := f.records(name); len(left) > 0 {
			f.Errorf("%s is left", left[0].LockID)
		}
	})
}

func TestSkipMissedRunsNoEarlierDueTime(t *testing.T) {
	for which := range caughtUp {
		for _, paused := range []bool{true, false} {
			inCluster(t, func(f *fixture) {
				stop := f.start(f.Client(), "@hourly", nil, WithCatchUp(which))
				sleepTo(90 * time.Minute)
				if paused {
					f.must(Pause(f.Context(), f.Client(), "report"))
				} else {
					stop()
				}
				sleepTo(210 * time.Minute)
				for _, change := range []func(context.Context, client.RaftLockClient, string) error{SkipMissed, Pause, Resume} {
					f.must(change(f.Context(), f.Client(), "report"))
				}
				f.start(f.Client(), "@hourly", nil, WithCatchUp(which))
				f.wantRuns(239*time.Minute, "01:00")
				if f.wantSkips(2, 3*time.Hour); f.status().Overdue != 0 {
					f.Errorf("status %+v", f.status())
				}
				f.wantRuns(241*time.Minute, "01:00 04:00")
			})
		}
	}
}

// A backup may be from the middle of a run, or from between two attempts.
func TestSkipMissedEndsAnUnfinishedDueTime(t *testing.T) {
	for _, work := range []func(context.Context) error{lasting(day), failing} {
		inCluster(t, func(f *fixture) {
			stop := f.start(f.Client(), "@hourly", work)
			sleepTo(time.Hour + time.Second/2)
			stop()
			f.must(SkipMissed(f.Context(), f.Client(), "report"))
			f.start(f.Client(), "@hourly", nil)
			f.wantRuns(119*time.Minute, "01:00")
			if s := f.status(); s.Overdue != 0 {
				f.Errorf("status %+v", s)
			}
			f.wantRuns(121*time.Minute, "01:00 02:00")
		})
	}
}

func TestSkipMissedByAFastClockSkipsNoFutureRun(t *testing.T) {
	inCluster(t, func(f *fixture) {
		f.start(f.Client(), "@hourly", nil)
		f.must(SkipMissed(f.Context(), setAhead(f.Client(), day), "report"))
		f.wantRuns(61*time.Minute, "01:00")
	})
}
