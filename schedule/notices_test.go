package schedule

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestTwoExpressionsUnderOneNameAreReported(t *testing.T) {
	t.Parallel()
	inCluster(t, func(f *fixture) {
		lines, warn := warnings()
		var stops []func()
		for range 2 {
			f.start(f.Client(), "0 2 * * *", nil, warn)
			stops = append(stops, f.start(f.Client(), "@hourly", lasting(20*time.Minute), longTTL, warn))
			time.Sleep(17 * time.Second)
		}
		sleepTo(105 * time.Minute)
		s, text := f.status(), lines.String()
		for _, said := range []string{s.Schedule + s.OtherSchedule, text} {
			if !strings.Contains(said, "0 2 * * *") || !strings.Contains(said, "@hourly") || strings.Count(said, "\n") > 4 {
				f.Errorf("the status is %+v, and the warnings are\n%s", s, text)
			}
		}
		for _, stop := range stops {
			stop()
		}
		sleepTo(150 * time.Minute)
		if s := f.status(); s.OtherSchedule != "" {
			f.Errorf("after a renaming, the status is %+v", s)
		}
	})
}

func TestRolloutsAndRollbacksAreQuiet(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	for _, took := range []time.Duration{0, 100 * time.Minute} {
		inCluster(t, func(f *fixture) {
			lines, warn := warnings()
			work := lasting(took)
			f.start(f.Client(), "10 */3 * * *", work, longTTL, warn)
			for range 3 { // a canary, which may outlast a run, and is rolled back
				stop := f.start(f.Client(), "10 0-23/3 * * *", work, longTTL, warn)
				time.Sleep(45*time.Minute + took)
				if s := f.status(); s.OtherSchedule != "" || s.Skipped != 0 || lines.String() != "" {
					f.Fatalf("the status is %+v, and the warnings are %q", s, lines)
				}
				stop()
				time.Sleep(135*time.Minute - took + took*9/5)
			}
		})
	}
}

func TestOneNameTwiceInAClientIsReported(t *testing.T) {
	inCluster(t, func(f *fixture) {
		lines, warn := warnings()
		c := f.Client()
		first, second := f.start(c, "@daily", nil, warn), f.start(c, "@daily", nil, warn)
		f.start(f.Client(), "@daily", nil)
		sleepTo(3 * time.Hour)
		if n := strings.Count(lines.String(), "runs this name twice"); n < 1 || n > 2 || !f.status().Doubled {
			f.Errorf("the status is %+v, and the warnings are %q", f.status(), lines)
		}
		first()
		second()
		time.Sleep(time.Minute)
		f.start(f.Client(), "@daily", nil)
		if time.Sleep(time.Minute); f.status().Doubled {
			f.Error("the mark has outlasted the fix")
		}
	})
}

func TestReloadOfAJobIsQuiet(t *testing.T) {
	inCluster(t, func(f *fixture) {
		lines, warn := warnings()
		c := f.Client()
		slow := func(context.Context) error { time.Sleep(20 * time.Minute); return nil }
		stop := f.start(c, "@hourly", slow, WithLock(client.WithMaxHold(2*time.Minute)), warn)
		sleepTo(61 * time.Minute)
		f.start(c, "@hourly", nil, warn)
		time.Sleep(time.Second)
		go stop() // the old call waits for its work
		for time.Since(epoch) < 75*time.Minute {
			time.Sleep(time.Minute)
			f.must(Pause(f.Context(), c, "report")) // the new call takes a step
		}
		if lines.String() != "" || f.status().Doubled {
			f.Errorf("the status is %+v, and the warnings are %q", f.status(), lines)
		}
	})
}
