package embed

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

func TestMetricsReturnWhileTheFileSystemHangs(t *testing.T) {
	m, err := Start(t.Context(), Config{Name: "n1", DataDir: t.TempDir(), Standalone: true})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	before := m.Metrics(t.Context()).Disk.Bytes
	if before == 0 {
		t.Error("the log has no size")
	}

	hang, mend := context.WithTimeout(t.Context(), time.Minute)
	defer mend()
	var hanging atomic.Int32
	m.logSize.measure = func() int64 {
		hanging.Add(1)
		<-hang.Done()
		return 1
	}
	for range 3 {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		got := m.Metrics(ctx).Disk.Bytes
		cancel()
		if got != before || hanging.Load() > 1 {
			t.Fatalf("size %d, want the last one, %d; %d measurements hang", got, before, hanging.Load())
		}
	}
	mend()
	if got := m.Metrics(t.Context()).Disk.Bytes; got != 1 {
		t.Errorf("size %d after the file system has answered, want 1", got)
	}
}
