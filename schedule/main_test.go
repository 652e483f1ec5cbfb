package schedule

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	_ "time/tzdata" // the machine may have no zones

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func TestMain(m *testing.M) {
	testsize.InBubbles()
	goleak.VerifyTestMain(m)
}

const day = 24 * time.Hour

// epoch is when a bubble begins.
var epoch = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

func sleepTo(d time.Duration) { time.Sleep(time.Until(epoch.Add(d))) }

// fixture is a cluster in virtual time, and the due times with which the job "report" was called.
type fixture struct {
	*testing.T
	*testcluster.Cluster
	mu   sync.Mutex
	runs []time.Time
}

func inCluster(t *testing.T, test func(*fixture), opts ...testcluster.Option) {
	synctest.Test(t, func(t *testing.T) { test(&fixture{T: t, Cluster: testcluster.New(t, 3, opts...)}) })
}

// start runs an instance of the job "report". work may be nil.
func (f *fixture) start(c client.RaftLockClient, expression string, work func(context.Context) error, opts ...Option) (stop func()) {
	return f.startJob(c, "report", expression, func(ctx context.Context, due time.Time, _ int64) error {
		f.mu.Lock()
		f.runs = append(f.runs, due)
		f.mu.Unlock()
		if work == nil {
			return nil
		}
		return work(ctx)
	}, opts...)
}

func (f *fixture) startJob(c client.RaftLockClient, name, expression string, fn Func, opts ...Option) (stop func()) {
	ctx, cancel := context.WithCancel(f.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := Run(ctx, c, name, expression, fn, opts...); ctx.Err() == nil || !errors.Is(err, context.Canceled) {
			f.Errorf("Run has returned %v", err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	f.Cleanup(stop)
	return stop
}

func (f *fixture) dueTimes(layout string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	var times []string
	for _, due := range f.runs {
		times = append(times, due.Format(layout))
	}
	return strings.Join(times, " ")
}

func (f *fixture) wantRuns(by time.Duration, want string) {
	f.Helper()
	sleepTo(by)
	if got := f.dueTimes("15:04"); got != want {
		f.Errorf("after %v, the runs are %q, want %q", by, got, want)
	}
}

func (f *fixture) status() jobrecord.Status {
	f.Helper()
	jobs, err := jobrecord.List(f.Context(), f.Client(), "report")
	if err != nil || len(jobs) != 1 {
		f.Fatalf("jobs %v, error %v", jobs, err)
	}
	return jobs[0]
}

func (f *fixture) records(job string) []*client.LockInfo {
	f.Helper()
	res, err := f.Client().GetLocks(f.Context(), &client.GetLocksRequest{Filter: jobrecord.Filter(job)})
	if err != nil {
		f.Fatal(err)
	}
	return res.Locks
}

// lasting is work that takes d, or stops halfway without an error.
func lasting(d time.Duration) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
		return nil
	}
}

// firstTime does the work in the first run only.
func firstTime(work func(context.Context) error) func(context.Context) error {
	var used sync.Mutex
	return func(ctx context.Context) error {
		if used.TryLock() {
			return work(ctx)
		}
		return nil
	}
}

func failures() (chan error, Option) {
	errs := make(chan error, 100)
	return errs, OnError(func(_ time.Time, err error) { errs <- err })
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

// wantHistory compares the results of the attempts, the oldest first.
func (f *fixture) wantHistory(want ...Result) {
	f.Helper()
	attempts, err := History(f.Context(), f.Client(), "report")
	slices.Reverse(attempts)
	if err != nil || !slices.EqualFunc(attempts, want, func(a Attempt, r Result) bool { return a.Result == r }) {
		f.Errorf("the history is %+v, want %v; error %v", attempts, want, err)
	}
}

var errNoDisk = errors.New("no disk")

func failing(context.Context) error { return errNoDisk }

// setAhead takes one second.
func setAhead(c *testcluster.Client, d time.Duration) *testcluster.Client {
	c.SkewRate(d.Seconds() * 1e6)
	time.Sleep(time.Second)
	c.SkewRate(0)
	return c
}
