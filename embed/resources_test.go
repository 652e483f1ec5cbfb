package embed

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/metrics"

	"github.com/raftlock/raftlock/internal/testutil/testwait"
)

func TestShortagesAreReportedWhileTheyLast(t *testing.T) {
	var log strings.Builder
	r := newResources(&Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}, t.TempDir)
	for _, step := range []struct {
		what            string
		samples         int
		delay           time.Duration
		free            int64
		warnings, lines int
	}{
		{"one pause, unknown room", 1, time.Minute, -1, 0, 0},
		{"a busy host", delaySamples, runqueue.Busy, lowDisk, 1, 1},
		{"a full disk, too", delaySamples, runqueue.Busy, 0, 2, 2},
		{"both are over", delaySamples, time.Millisecond, lowDisk, 0, 2},
	} {
		for range step.samples {
			r.record(time.Now(), step.delay, step.free)
		}
		if got := r.warnings(); len(got) != step.warnings || strings.Count(log.String(), "\n") != step.lines {
			t.Errorf("%s: warnings %q, log:\n%s", step.what, got, &log)
		}
	}
}

func TestDiskWarningFitsTheVolumeAndNamesTheSetting(t *testing.T) {
	for _, c := range []struct {
		volume, free int64 // MiB
		warns        bool
	}{{64, 15, false}, {64, 12, true}, {10_000, 256, false}, {10_000, 255, true}, {-1, 255, true}} {
		r := &resources{low: lowDiskOf(c.volume << 20)}
		r.free.Store(c.free << 20)
		if got := r.diskWarning(); (got != "") != c.warns || c.warns && !strings.Contains(got, "RAFTLOCK_MEMORY") {
			t.Errorf("%d of %d MiB are free: the warning is %q", c.free, c.volume, got)
		}
	}
}

func TestFullDiskMakesASnapshotDue(t *testing.T) {
	t.Parallel()
	m, err := Start(t.Context(), Config{Name: "n1", DataDir: t.TempDir(), Standalone: true, Snapshots: raftlock.Snapshots{MinLogBytes: 1 << 30}})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	large := map[string]string{}
	for i := range 32 {
		large[fmt.Sprint(i)] = strings.Repeat("v", 256)
	}
	testwait.Until(t, time.Minute, time.Millisecond, "a snapshot", func() bool {
		m.host.free.Store(0) // until the next sample
		if err := client.Do(t.Context(), m.Client(), "job", func(context.Context, int64) error { return nil }, client.WithMetadata(large)); err != nil {
			t.Fatal(err)
		}
		return m.Metrics(t.Context()).Snapshots.Taken != metrics.Results{}
	})
}

func TestStatusAndMetricsTellOfABusyHost(t *testing.T) {
	t.Parallel()
	m, err := Start(t.Context(), Config{Name: "n1", DataDir: t.TempDir(), Standalone: true})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	testwait.Until(t, time.Minute, 10*time.Millisecond, "the member measures", func() bool {
		got := m.Metrics(t.Context())
		return got.SchedulingDelay > 0 && got.Disk.Free > 0
	})
	testwait.Until(t, time.Minute, 10*time.Millisecond, "the status warns", func() bool {
		m.host.delay.Store(int64(time.Second)) // until the next sample
		status, err := m.Client().GetStatus(t.Context(), &client.GetStatusRequest{IncludeMembers: true})
		return err == nil && strings.Contains(strings.Join(status.Members[0].Warnings, ""), "waits 1s for a processor")
	})
}

func TestShortageNamesNoEmptyMember(t *testing.T) {
	for name, want := range map[string]string{"": `RAFTLOCK_MEMORY)"`, "n1": "member=n1"} {
		var log strings.Builder
		r := newResources(&Config{Name: name, Logger: slog.New(slog.NewTextHandler(&log, nil))}, t.TempDir)
		if r.record(time.Now(), 0, 0); !strings.HasSuffix(log.String(), want+"\n") {
			t.Errorf("with the name %q, the log has %q", name, log.String())
		}
	}
}
