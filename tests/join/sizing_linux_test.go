package join

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

// BenchmarkSizing gives the figures of a small table in docs/reference/benchmarks.md. Each case runs once, whatever b.N.
// A lone caller makes an entry for each call, which takes more room than a batch does.
func BenchmarkSizing(b *testing.B) {
	const uses, steps = 600_000, 100
	for _, callers := range []int{128, 1} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			f := newFleet(b, 3)
			locks, begun := f.dial(), time.Now()
			var disk int64
			for step := 1; step <= steps; step++ {
				useLocks(b, locks, callers, uses/steps)
				disk = max(disk, f.largest(diskBytes))
				if step == steps/2 {
					b.ReportMetric(float64(f.largest(peakMemory)>>20), "halfway-memory-MiB")
				}
			}
			b.ReportMetric(float64(f.largest(peakMemory)>>20), "memory-MiB")
			b.ReportMetric(float64(disk>>20), "disk-MiB")
			b.ReportMetric(uses/time.Since(begun).Seconds(), "uses/s")
			b.ReportMetric(0, "ns/op")
		})
	}
}

// useLocks takes and releases locks of 1 000 names, so many times in all.
func useLocks(b *testing.B, locks client.Client, callers int, uses int64) {
	var next atomic.Int64
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for n := next.Add(1); n <= uses && !b.Failed(); n = next.Add(1) {
				if err := client.Do(b.Context(), locks, fmt.Sprint("orders/", n%1000), func(context.Context, int64) error { return nil }); err != nil {
					b.Error(err)
				}
			}
		})
	}
	all.Wait()
	if b.Failed() {
		b.FailNow()
	}
}

func (f *fleet) largest(measure func(*process) (int64, error)) (most int64) {
	for _, p := range f.running {
		bytes, err := measure(p)
		check(f.tb, err)
		most = max(most, bytes)
	}
	return most
}

// peakMemory is the most that the process has had resident.
func peakMemory(p *process) (bytes int64, err error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.Process.Pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(rest, &bytes)
	return bytes << 10, err
}

func diskBytes(p *process) (bytes int64, err error) {
	err = filepath.WalkDir(p.Dir, func(_ string, file fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if info, err := file.Info(); err == nil { // otherwise it has just been deleted
			bytes += info.Size()
		}
		return nil
	})
	return bytes, err
}
