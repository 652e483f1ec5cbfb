package prommetrics_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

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
			if got := testutil.ToFloat64(jobs); got != want {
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
