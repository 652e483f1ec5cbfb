package schedule

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/jobrecord"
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

// clockFault is a wall clock that is off between two times after the epoch.
type clockFault struct{ off, from, until time.Duration }

func (c clockFault) shows(t time.Time) time.Time {
	if at := t.Sub(epoch); at >= c.from && at < c.until {
		return t.Add(c.off)
	}
	return t
}

// steppedClient dates each grant as a leader with a wrong clock does.
type steppedClient struct {
	client.RaftLockClient
	leader clockFault
	own    *clock.Warp
}

func (f *fixture) withClocks(leader, own clockFault) steppedClient {
	c := steppedClient{f.Client(), leader, clock.NewWarp()}
	time.AfterFunc(time.Until(epoch.Add(own.from)), func() { c.own.Step(own.off) })
	time.AfterFunc(time.Until(epoch.Add(own.until)), func() { c.own.Step(-own.off) })
	return c
}

func (c steppedClient) Clock() clock.Clock { return c.own.Clock() }

func (c steppedClient) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	res, err := c.RaftLockClient.Acquire(ctx, req)
	if err == nil && res.Lock != nil {
		res.Lock.AcquiredAt = c.leader.shows(res.Lock.AcquiredAt)
	}
	return res, err
}

func (c steppedClient) GetLockInfo(ctx context.Context, req *client.GetLockInfoRequest) (*client.LockInfo, error) {
	lock, err := c.RaftLockClient.GetLockInfo(ctx, req)
	if err == nil {
		lock.AcquiredAt = c.leader.shows(lock.AcquiredAt)
	}
	return lock, err
}

func (c steppedClient) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	res, err := c.RaftLockClient.GetLocks(ctx, req)
	if err == nil {
		for _, lock := range res.Locks {
			lock.AcquiredAt = c.leader.shows(lock.AcquiredAt)
		}
	}
	return res, err
}

func TestJobResumesWhenASlowLeaderIsCorrected(t *testing.T) {
	for _, from := range []time.Duration{0, 8 * time.Minute, 10 * time.Minute} {
		inCluster(t, func(f *fixture) {
			fault := clockFault{-time.Hour, from, 11 * time.Minute}
			f.start(f.withClocks(fault, clockFault{}), "*/10 * * * *", nil)
			f.wantRuns(fault.until-time.Second, "")
			f.wantRuns(fault.until+20*time.Second, "00:10")
			f.wantRuns(20*time.Minute+time.Second, "00:10 00:20")
		})
	}
}

func TestEarlyRunIsReportedWhenAFastLeaderIsCorrected(t *testing.T) {
	for _, alone := range []bool{true, false} {
		inCluster(t, func(f *fixture) {
			fault := clockFault{time.Hour, 5 * time.Minute, 12 * time.Minute}
			errs, report := failures()
			if alone {
				f.start(f.withClocks(fault, fault), "*/10 * * * *", nil, report)
			} else {
				f.start(f.withClocks(fault, clockFault{}), "*/10 * * * *", nil, report)
				time.AfterFunc(11*time.Minute, f.start(f.withClocks(fault, fault), "*/10 * * * *", nil))
			}
			f.wantRuns(fault.until+61*time.Second, "01:00 01:10")
			jobs, err := jobrecord.List(f.Context(), f.withClocks(fault, clockFault{}), "report")
			f.must(err)
			if jobs[0].Ahead == 0 || len(errs) != 1 || !errors.Is(<-errs, ErrClock) {
				f.Errorf("alone: %v; %d reports, status %+v", alone, len(errs), jobs[0])
			}
			f.wantRuns(81*time.Minute, "01:00 01:10 01:20")
			if len(errs) > 0 {
				f.Errorf("another report: %v", <-errs)
			}
		})
	}
}

func TestJobResumesIfAFastLeaderHasStartedNothingEarly(t *testing.T) {
	fault := clockFault{time.Hour, 70 * time.Second, 2 * time.Minute}
	t.Run("a run fails meanwhile", func(t *testing.T) {
		inCluster(t, func(f *fixture) {
			f.start(f.withClocks(fault, fault), "1 0 * * *", firstTime(func(context.Context) error {
				sleepTo(fault.until - time.Second/2)
				return errNoDisk
			}))
			f.wantRuns(3*time.Minute, "00:01 00:01")
		})
	})
	t.Run("a run succeeds meanwhile", func(t *testing.T) {
		inCluster(t, func(f *fixture) {
			f.start(f.withClocks(fault, fault), "1,4 0 * * *", lasting(30*time.Second), WithCatchUp(None))
			f.wantRuns(5*time.Minute, "00:01 00:04")
		})
	})
	t.Run("the instance restarts meanwhile", func(t *testing.T) {
		inCluster(t, func(f *fixture) {
			c := f.withClocks(fault, fault)
			stop := f.start(c, "1,4 0 * * *", nil, WithCatchUp(None))
			sleepTo(90 * time.Second)
			stop()
			f.start(c, "1,4 0 * * *", nil, WithCatchUp(None))
			f.wantRuns(5*time.Minute, "00:01 00:04")
		})
	})
}

func TestSlowInstanceRaisesNoAlarm(t *testing.T) {
	inCluster(t, func(f *fixture) {
		errs, report := failures()
		f.start(f.Client(), "*/2 * * * *", nil, report)
		f.start(f.withClocks(clockFault{}, clockFault{-time.Hour, 30 * time.Second, day}), "*/2 * * * *", nil, report)
		f.wantRuns(7*time.Minute, "00:02 00:04 00:06")
		if len(errs) > 0 {
			f.Error(<-errs)
		}
	})
}
