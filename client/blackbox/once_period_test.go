package blackbox_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/testutil/testlog"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
)

func callOnce(ctx context.Context, t *testing.T, c client.Client, name string, period time.Duration, wantRun bool, opts ...client.HoldOption) {
	t.Helper()
	if ran, err := client.Once(ctx, c, name, period, func(context.Context, int64) error { return nil }, opts...); ran != wantRun || err != nil {
		t.Fatalf("Once of %s with %v returns %t, %v", name, period, ran, err)
	}
}

func TestOnceTellsOfAnotherPeriodOnceAnHour(t *testing.T) {
	testsize.FullOnly(t)
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		callOnce(t.Context(), t, locks, "stats", 24*time.Hour, true)
		for i := range 180 {
			callOnce(t.Context(), t, locks, "stats", time.Minute+time.Duration(i), false)
			time.Sleep(time.Minute)
		}
		equal(t, "the lines in three hours", strings.Count(log.String(), "\n"), 3)
		wrappers.WantRecord(t, log, "level=WARN", "job=stats", "period=1m0s", "recorded_period=24h0m0s", "own name", "record=stats:done")

		for i := range 100 { // a nightly job may be the one that is skipped
			callOnce(t.Context(), t, locks, fmt.Sprint(i), time.Minute, true)
			callOnce(t.Context(), t, locks, fmt.Sprint(i), 24*time.Hour, false)
		}
		equal(t, "the lines after many names", strings.Count(log.String(), "\n"), 13)
	})
}

func TestOnceIsSilentAboutTheSamePeriod(t *testing.T) {
	wrappers.Each(t, func(t *testing.T, locks client.Client, log *testlog.Buffer) {
		callOnce(t.Context(), t, locks, "computed", 24*time.Hour-time.Second, true)
		callOnce(t.Context(), t, locks, "computed", 24*time.Hour-time.Minute, false)

		afterOutage := callctx.Once{Period: time.Hour}.In(t.Context())
		callOnce(afterOutage, t, locks, "late", 10*time.Minute, true)
		callOnce(t.Context(), t, locks, "late", time.Hour, false)

		full := map[string]string{}
		for i := range 31 {
			full[fmt.Sprint(i)] = "v"
		}
		callOnce(t.Context(), t, locks, "full", time.Hour, true, client.WithMetadata(full))
		callOnce(t.Context(), t, locks, "full", time.Hour, false)
		equal(t, "the log", log.String(), "")
		callOnce(t.Context(), t, locks, "computed", time.Hour, false)
	})
}
