package prommetrics_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
	"github.com/raftlock/raftlock/prommetrics"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

func TestJobWithoutInstancesBecomesOverdue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Minute)
		defer cancel()
		cluster := testcluster.New(t, 3)
		err := schedule.Run(ctx, cluster.Client(), "report", "@hourly", func(context.Context, time.Time, int64) error { return nil })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		jobs := prommetrics.NewJobs(cluster.Node(0).Client())
		for _, want := range []float64{0, 1800} {
			if got := jobGauges(t, jobs)["overdue_seconds"]; got != want {
				t.Errorf("overdue by %v s, want %v", got, want)
			}
			time.Sleep(time.Hour)
		}
		cluster.Isolate(0)
		time.Sleep(5 * time.Second)
		if begun := time.Now(); testutil.CollectAndCount(jobs) != 0 || time.Since(begun) > time.Second {
			t.Error("a scrape without a leader waits, or shows a job")
		}
	})
}

// jobGauges returns the gauges of the only job, by the ends of their names.
func jobGauges(t *testing.T, jobs prometheus.Collector) map[string]float64 {
	registry, gauges := prometheus.NewPedanticRegistry(), map[string]float64{}
	registry.MustRegister(jobs)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		gauges[strings.TrimPrefix(f.GetName(), "raftlock_job_")] = f.GetMetric()[0].GetGauge().GetValue() + f.GetMetric()[0].GetCounter().GetValue()
	}
	return gauges
}

func TestJobShowsItsLastSuccessAndItsFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 210*time.Minute)
		defer cancel()
		locks, begun := testcluster.New(t, 1).Client(), time.Now()
		_ = schedule.Run(ctx, locks, "report", "@hourly", func(_ context.Context, due time.Time, _ int64) error {
			if time.Sleep(7 * time.Second); due.Hour() > 1 {
				return errors.New("no disk")
			}
			return nil
		}, schedule.WithMaxAttempts(2)) // it times out
		if err := schedule.Pause(t.Context(), locks, "report"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		want := map[string]float64{
			"overdue_seconds": 0, "consecutive_failures": 4, "paused_seconds": 3600, "gave_up_timestamp_seconds": float64(begun.Unix() + 3*3600),
			"last_success_timestamp_seconds": float64(begun.Unix() + 3607), "last_success_duration_seconds": 7, "skipped_total": 0,
		}
		if got := jobGauges(t, prommetrics.NewJobs(locks)); !maps.Equal(got, want) {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}

func TestHungJobShowsItsAgeAndItsSkips(t *testing.T) {
	for manual, want := range map[bool][2]float64{false: {150 * 60, 1}, true: {180 * 60, 2}} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			locks := testcluster.New(t, 1).Client()
			var running sync.WaitGroup
			defer running.Wait()
			defer cancel()
			running.Go(func() {
				_ = schedule.Run(ctx, locks, "report", "@hourly", func(ctx context.Context, _ time.Time, _ int64) error {
					<-ctx.Done()
					return nil
				}, schedule.WithLock(client.WithTTL(time.Hour))) // it is cancelled
			})
			if time.Sleep(30 * time.Minute); manual {
				if _, err := schedule.Trigger(ctx, locks, "report", time.Time{}); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(3*time.Hour + time.Second/2)
			if got := jobGauges(t, prommetrics.NewJobs(locks)); got["running_seconds"] != want[0] || got["skipped_total"] != want[1] {
				t.Errorf("got %v, want the age and skips %v", got, want)
			}
		})
	}
}

// BenchmarkScrapeWithJobs compares scrapes of 100 000 locks with and without 10 000 jobs. Each job
// has a full history.
func BenchmarkScrapeWithJobs(b *testing.B) {
	r := jobrecord.Record{State: jobrecord.Done, Revision: 20, Schedule: "@daily (UTC)", Due: time.Now(), Next: time.Now(), SucceededAt: time.Now(), TookMillis: 1000}
	for range 10 {
		r.History = r.History.Begin(jobrecord.Attempt{Due: r.Due, Started: r.Due, Instance: client.NewClientID("")}).End(jobrecord.ResultSucceeded, time.Second, "")
	}
	var handlers [2]http.Handler
	for i := range handlers {
		locks, registry := testcluster.New(b, 1).Node(0).Client(), prometheus.NewRegistry()
		fill(b, locks, 100_000, func(n int) string { return fmt.Sprintf("orders/%016d", n) }, nil)
		fill(b, locks, i*10_000, func(n int) string { return jobrecord.NewLock(fmt.Sprint("tenant-", n)) }, r.Metadata())
		registry.MustRegister(prommetrics.NewJobs(locks))
		handlers[i] = promhttp.HandlerFor(registry, promhttp.HandlerOpts{})
	}
	var took [2]time.Duration
	for b.Loop() {
		for i, handler := range handlers {
			answer, begun := httptest.NewRecorder(), time.Now()
			handler.ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/metrics", nil))
			took[i] += time.Since(begun)
			if n := bytes.Count(answer.Body.Bytes(), []byte("overdue_seconds{")); n != i*10_000 {
				b.Fatalf("the scrape has %d jobs", n)
			}
		}
	}
	b.ReportMetric(float64(took[1].Milliseconds())/float64(b.N), "ms-with")
	b.ReportMetric(float64(took[1])/float64(took[0]), "with/without")
}

func fill(b *testing.B, locks client.RaftLockClient, count int, name func(int) string, metadata map[string]string) {
	const writers = 200
	var writing sync.WaitGroup
	for first := range writers {
		writing.Go(func() {
			for n := first; n < count; n += writers {
				if _, err := locks.Acquire(b.Context(), &client.AcquireRequest{LockID: name(n), ClientID: "filler", TTL: time.Hour, Metadata: metadata}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	writing.Wait()
}
