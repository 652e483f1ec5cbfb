package schedule

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/testcluster"
)

func nothing(context.Context, time.Time, int64) error { return nil }

func TestBadJobIsRefusedWithoutACluster(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := f.Client()
		c.Cut()
		ctx, cancel := context.WithTimeout(f.Context(), time.Millisecond)
		defer cancel()
		for i, err := range []error{
			Run(ctx, nil, "a", "@daily", nothing),
			Run(ctx, c, "", "@daily", nothing),
			Run(ctx, c, "a*", "@daily", nothing),
			Run(ctx, c, strings.Repeat("a", 231), "@daily", nothing),
			Run(ctx, c, "a", "daily", nothing),
			Run(ctx, c, "a", "@daily", nil),
			Run(ctx, c, "a", "@daily", nothing, WithLocation(nil)),
			Run(ctx, c, "a", "@daily", nothing, WithCatchUp(3)),
			Run(ctx, c, "a", "@daily", nothing, WithDrain(-1)),
			Run(ctx, c, "a", "@daily", nothing, WithMaxAttempts(-1)),
			Run(ctx, c, "a", "@daily", nothing, WithLock(client.Shared())),
		} {
			if !errors.Is(err, client.ErrInvalidArgument) {
				f.Errorf("call %d: %v", i, err)
			}
		}
	})
}

func TestClosedClientEndsTheJob(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := f.Client()
		time.AfterFunc(time.Minute, func() { _ = c.Close() })
		if err := Run(f.Context(), c, strings.Repeat("a", 230), "@hourly", nothing); !errors.Is(err, client.ErrClientClosed) {
			f.Error(err)
		}
	})
}

func TestJobOutlastsAnOutage(t *testing.T) {
	for which, want := range caughtUp {
		inCluster(t, func(f *fixture) {
			f.start(f.Client(), "@hourly", nil, WithCatchUp(which))
			sleepTo(90 * time.Minute)
			for i := range 3 {
				f.Crash(i)
			}
			sleepTo(190 * time.Minute)
			for i := range 3 {
				f.Restart(i)
			}
			f.wantRuns(241*time.Minute, want+" 04:00")
		})
	}
}

func TestJobRunsSoonAfterASuspend(t *testing.T) {
	inCluster(t, func(f *fixture) {
		c := f.Client()
		f.start(c, "@hourly", nil)
		sleepTo(90 * time.Second)
		c.Pause()
		sleepTo(70 * time.Minute)
		c.Wake()
		f.wantRuns(72*time.Minute, "01:00")
	})
}

// faultHours is the time from one fault to the next.
const faultHours = 8

// ledger checks the runs of one job.
type ledger struct {
	mu          sync.Mutex // held during a run
	token       int64
	finished    []time.Time
	interrupted int
	manual      int
	runner      atomic.Int32 // the machine of the last run
}

func (l *ledger) work(t *testing.T, machine int) Func {
	return func(ctx context.Context, due time.Time, token int64) error {
		if !l.mu.TryLock() {
			t.Errorf("the run of %v overlaps another", due)
			return nil
		}
		defer l.mu.Unlock()
		if token <= l.token || time.Until(due) > 5*time.Second {
			t.Errorf("the run of %v starts at %v, with token %d after %d", due, time.Now(), token, l.token)
		}
		l.token = token
		l.runner.Store(int32(machine))
		if due.Minute() != 0 {
			l.manual++
			return lasting(20 * time.Second)(ctx)
		}
		if due.Hour()%(faultHours/2) == 0 {
			_ = lasting(20 * time.Second)(ctx) // it outlasts a lost lock, so a finished run can always be recorded
		}
		if ctx.Err() != nil {
			l.interrupted++
		} else {
			l.finished = append(l.finished, due)
		}
		return nil
	}
}

// skewed returns five machines whose clocks are 2 s apart from one to the next.
func (f *fixture) skewed() (machines []*testcluster.Client) {
	for i := range 5 {
		c := f.ClientOn(i % 3)
		c.SkewRate(float64(i-2) * 200_000)
		time.AfterFunc(10*time.Second, func() { c.SkewRate(0) })
		machines = append(machines, c)
	}
	time.Sleep(11 * time.Second)
	return machines
}

func TestShortRunWithSkewedClocks(t *testing.T) {
	inCluster(t, func(f *fixture) {
		for _, c := range f.skewed() {
			f.start(c, "@every 1m", nil)
		}
		f.wantRuns(59*time.Second, "00:01") // the fastest clock, after it has stood by
		f.wantRuns(200*time.Second, "00:01 00:02 00:03")
	})
}

func TestOneDayOfFaults(t *testing.T) {
	inCluster(t, func(f *fixture) { f.withFaults(1) })
}

func TestLongThirtyDaysOfFaults(t *testing.T) {
	testsize.LongOnly(t)
	inCluster(t, func(f *fixture) { f.withFaults(testsize.Pick(3, 30)) })
}

// withFaults runs an hourly and a daily job on five instances, with a fault near some due times.
// Between two faults, an operator deploys, pauses or runs a job.
func (f *fixture) withFaults(days int) {
	var hourly, daily ledger
	machines, stops := f.skewed(), make([]func(), 5)
	ttl := WithLock(client.WithTTL(10 * time.Second))
	boot := func(i int) {
		a := f.startJob(machines[i], "hourly", "@hourly", hourly.work(f.T, i), ttl, WithDrain(time.Minute))
		b := f.startJob(machines[i], "daily", "@daily", daily.work(f.T, i), ttl, WithDrain(time.Minute))
		stops[i] = func() { a(); b() }
	}
	for i := range machines {
		boot(i)
	}
	random := rand.New(rand.NewPCG(1, 2))
	for hour := faultHours; hour <= 24*days; hour += faultHours {
		f.operate(hour/faultHours%3, time.Duration(hour-faultHours/2)*time.Hour, &hourly, func(i int) { stops[i](); boot(i) })
		sleepTo(time.Duration(hour)*time.Hour + time.Duration(random.IntN(8)-5)*time.Second)
		i := min(random.IntN(10), 4) // the fastest clock runs most jobs
		switch (hour/faultHours - 1) % 5 {
		case 0: // a crash during a run: the instance releases nothing
			sleepTo(time.Duration(hour) * time.Hour)
			i = int(hourly.runner.Load())
			machines[i].Cut()
			stops[i]()
			time.Sleep(15 * time.Second)
			machines[i].Mend()
			boot(i)
		case 1:
			machines[i].Cut()
		case 2:
			machines[i].DropAnswers()
		case 3:
			leader := f.CrashLeader()
			time.Sleep(time.Second)
			f.Restart(leader)
		case 4:
			f.Isolate(f.Leader())
			time.Sleep(2 * time.Second)
			f.Heal()
		}
		time.Sleep(12 * time.Second)
		machines[i].Mend()
	}
	time.Sleep(30 * time.Minute)
	for _, stop := range stops {
		stop()
	}
	for period, l := range map[time.Duration]*ledger{time.Hour: &hourly, day: &daily} {
		for i, due := range l.finished {
			if want := epoch.Add(time.Duration(i+1) * period); !due.Equal(want) {
				f.Fatalf("every %v: run %d was due at %v, want %v", period, i, due, want)
			}
		}
		if want := days * int(day/period); len(l.finished) != want {
			f.Errorf("every %v: %d runs, want %d", period, len(l.finished), want)
		}
	}
	if hourly.manual != days {
		f.Errorf("%d manual runs, want %d", hourly.manual, days)
	}
	if f.Logf("%d hourly runs were interrupted", hourly.interrupted); hourly.interrupted == 0 {
		f.Error("no fault has hit a run")
	}
}

// operate does one of three things to the hourly job, around a due time.
func (f *fixture) operate(kind int, due time.Duration, l *ledger, replace func(machine int)) {
	ctx, c := f.Context(), f.Client()
	deploy := func() {
		first := int(l.runner.Load())
		for i := range 5 {
			replace((first + i) % 5)
		}
	}
	sleepTo(due - 10*time.Second)
	switch kind {
	case 0: // a deployment during the run
		sleepTo(due + 5*time.Second)
		deploy()
	case 1: // a pause over the due time and a deployment
		f.must(Pause(ctx, c, "hourly"))
		sleepTo(due + time.Minute)
		deploy()
		sleepTo(due + 10*time.Minute)
		f.must(Resume(ctx, c, "hourly"))
	case 2: // a manual run over the due time
		r, err := Trigger(ctx, c, "hourly", time.Time{})
		f.must(err)
		f.must(r.Wait(ctx))
	}
	sleepTo(due + 20*time.Minute)
	h, err := History(ctx, c, "hourly")
	f.must(err)
	if late := h[0].Started.Sub(h[0].Due) > 9*time.Minute; h[0].Result != Succeeded || h[1].Result != Succeeded || late != (kind == 1) {
		f.Errorf("after operation %d, the history begins with %+v", kind, h[:2])
	}
}

func TestJobLogsThroughEachKindOfClient(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		_ = Run(ctx, locks, "report", "* */48 * * *", func(context.Context, time.Time, int64) error { panic("boom") })
		wrappers.WantRecord(t, log, "job=report", "panic: boom")
		wrappers.WantRecord(t, log, "job=report", "may not mean what you expect")
	})
}
