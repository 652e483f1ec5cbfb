package stores_test

import (
	"context"
	"crypto/rand"
	"flag"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

var measuresWork = flag.Bool("arbiter.work", false, "run TestCostOfFinishedWork")

// TestCostOfFinishedWork counts what three instances in virtual time write to real databases, and to a fake bucket.
func TestCostOfFinishedWork(t *testing.T) {
	if !*measuresWork {
		t.Skip("is a measurement: make work-cost")
	}
	const day = 24 * time.Hour
	logOf := func(t *testing.T, driver, source, query string, rest int) {
		eachWorkload(t, func(t *testing.T, load func(*workload)) {
			pool := connect(t, driver, source)
			name := rand.Text()[:7]
			open := func() arbiter.Store { return arbiter.OpenSQL(driver, source, name) }
			bytes := growthIn(t, day, load, open, func() (position float64) {
				columns := []any{new(string), &position, new(string), new(string)}
				must(t, pool.QueryRow(query).Scan(columns[:2+rest]...))
				return position
			})
			t.Logf("%.2f GB a day", bytes/1e9)
		})
	}
	t.Run("WAL", func(t *testing.T) {
		source := startPostgreSQLAt(t, "", "5432", "--autovacuum=off", "--checkpoint_timeout=1h")
		logOf(t, "pgx", source, "SELECT '', (pg_current_wal_insert_lsn() - '0/0')::bigint", 0)
	})
	t.Run("binlog", func(t *testing.T) {
		logOf(t, "mysql", startMariaDBWith(t, "--log-bin=binlog", "--server-id=1", "--binlog-format=ROW"), "SHOW MASTER STATUS", 2)
	})
	t.Run("bucket", func(t *testing.T) {
		eachWorkload(t, func(t *testing.T, load func(*workload)) {
			var tenthsOfMicrodollars atomic.Int64
			bucket := new(s3test.Fake)
			bucket.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
				tenthsOfMicrodollars.Add(map[bool]int64{true: 50, false: 4}[r.Method == http.MethodPut])
				serve(w, r)
				return nil
			})
			t.Logf("$%.0f a month", growthIn(t, 30*day, load, recordIn(bucket), func() float64 { return float64(tenthsOfMicrodollars.Load()) / 1e7 }))
		})
	})
}

func eachWorkload(t *testing.T, test func(*testing.T, func(*workload))) {
	for _, load := range []struct {
		name  string
		start func(*workload)
	}{
		{"idle", func(*workload) {}},
		{"each second a job of 50", func(w *workload) { w.runOneJobOf(50) }},
		{"each second a job of 500", func(w *workload) { w.runOneJobOf(500) }},
		{"Once, 10 a second", (*workload).callOnce},
	} {
		t.Run(load.name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, load.start) }) })
	}
}

// growthIn extrapolates by how much a counter grows under a load.
func growthIn(t *testing.T, period time.Duration, load func(*workload), open func() arbiter.Store, read func() float64) float64 {
	const window = 30 * time.Second
	ctx, cancel := context.WithCancel(t.Context())
	w := &workload{t: t, ctx: ctx, Deployment: testcluster.NewDeployment(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})}
	defer w.calls.Wait()
	defer cancel()
	clusterhooks.OfDeployment(w.Deployment).UseStore(func() arbiter.PrimaryStore { return open().(arbiter.PrimaryStore) })
	for range 3 {
		w.Start("")
	}
	w.Settle()
	load(w)
	time.Sleep(10300 * time.Millisecond) // the window begins between two runs
	before := read()
	time.Sleep(window)
	return (read() - before) * float64(period/window)
}

type workload struct {
	*testcluster.Deployment
	t     *testing.T
	ctx   context.Context
	calls sync.WaitGroup
}

func (w *workload) client(n int) client.Client { return w.Instances()[n%3].Client() }

func (w *workload) start(call func() error) {
	w.calls.Go(func() {
		if err := call(); err != nil && w.ctx.Err() == nil {
			w.t.Error(err)
		}
	})
}

// runOneJobOf stores the records of so many jobs, each with a full history, and runs the first each second.
func (w *workload) runOneJobOf(jobs int) {
	for n := range jobs {
		r := jobrecord.Record{State: jobrecord.Done, Revision: 20, Schedule: "0 * * * * UTC", Claim: rand.Text()[:10]}
		for hours := 10; hours > 0; hours-- {
			r.Due = time.Now().Add(-time.Duration(hours) * time.Hour).Truncate(time.Hour)
			attempt := jobrecord.Attempt{Due: r.Due, Started: r.Due.Add(time.Duration(n) * time.Millisecond), Instance: "billing-" + rand.Text()[:8]}
			r.History = r.History.Begin(attempt).End(jobrecord.ResultSucceeded, time.Duration(n+hours)*time.Second, "")
		}
		w.start(func() error {
			time.Sleep(time.Duration(n/25) * time.Second / 2) // a bucket has no room for all at once
			_, err := w.client(n).Acquire(w.ctx, &client.AcquireRequest{LockID: jobrecord.NewLock(jobName(n)), ClientID: input.JobOwner, TTL: 31 * 24 * time.Hour, Metadata: r.Metadata()})
			return err
		})
	}
	w.calls.Wait()
	w.start(func() error {
		return schedule.Run(w.ctx, w.client(0), jobName(0), "@every 1s", func(context.Context, time.Time, int64) error { return nil })
	})
}

// callOnce has a new name for each call, and returns when records expire as fast as they come.
func (w *workload) callOnce() {
	const period = 30 * time.Second
	w.calls.Go(func() {
		for n := 0; w.ctx.Err() == nil; n++ {
			w.start(func() error {
				_, err := client.Once(w.ctx, w.client(n), "webhook/"+rand.Text()[:16], period, func(context.Context, int64) error { return nil })
				return err
			})
			time.Sleep(time.Duration(50+n*37%101) * time.Millisecond)
		}
	})
	time.Sleep(period)
}
