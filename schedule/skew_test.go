package schedule

import (
	"errors"
	"testing"
	"time"
)

func TestClockThatIsAheadForAWhileSilencesNothing(t *testing.T) {
	for _, ahead := range []time.Duration{8 * time.Hour, 30 * day} {
		inCluster(t, func(f *fixture) {
			errs, report := failures()
			f.start(f.Client(), "*/5 * * * *", nil)
			stop := f.start(setAhead(f.Client(), ahead), "*/5 * * * *", nil, report)
			sleepTo(5 * time.Minute)
			stop()
			f.wantRuns(16*time.Minute, "00:05 00:10 00:15")
			if len(errs) != 1 || !errors.Is(<-errs, ErrClock) {
				f.Error("the instance has not warned once")
			}
		})
	}
}

// An instance cannot tell whose clock is wrong.
func TestSlowLeaderDelaysEachStartByAtMostFiveMinutes(t *testing.T) {
	for ahead, start := range map[time.Duration]time.Duration{time.Minute: 59 * time.Minute, 3 * time.Minute: time.Hour, day: 65 * time.Minute} {
		inCluster(t, func(f *fixture) {
			f.start(setAhead(f.Client(), ahead), "0-2 1 * * *", nil, WithCatchUp(None))
			f.wantRuns(start-time.Second, "")
			f.wantRuns(start+121*time.Second, "01:00 01:01 01:02")
		})
	}
}

func TestDelayEndsWhenTheClockIsRight(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := setAhead(f.Client(), 3*time.Minute)
		f.start(c, "@hourly", nil)
		c.SkewRate(-500_000)
		time.Sleep(6 * time.Minute)
		c.SkewRate(0)
		f.wantRuns(2*time.Hour+time.Second, "01:00 02:00")
	})
}

func TestRecordFromTheFutureIsReportedAndDeleteMendsIt(t *testing.T) {
	inCluster(t, func(f *fixture) {
		errs, report := failures()
		f.start(f.Client(), "@hourly", nil, report)
		stop := f.start(setAhead(f.Client(), 30*day), "@hourly", nil)
		sleepTo(10 * time.Minute)
		stop()
		f.wantRuns(90*time.Minute, "00:00")
		if s := f.status(); s.Ahead < (29*day).Seconds() || len(errs) != 1 || !errors.Is(<-errs, ErrClock) {
			f.Errorf("%d reports, status %+v", len(errs), s)
		}
		f.must(Delete(f.Context(), f.Client(), "report"))
		f.wantRuns(121*time.Minute, "00:00 02:00")
	})
}
