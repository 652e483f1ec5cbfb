package group

import (
	"fmt"
	"maps"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

func processorTime() time.Duration {
	var used syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &used) // it cannot fail with these arguments
	return time.Duration(used.Utime.Nano() + used.Stime.Nano())
}

func memoryInUse() float64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc + stats.StackInuse)
}

// BenchmarkSpread starts all instances at once, in real time. The idle cost and the memory are those
// of the whole process, with its three members. Run it with -benchtime 1x.
func BenchmarkSpread(b *testing.B) {
	for _, size := range [][2]int{{1000, 10}, {1000, 100}, {10_000, 10}} {
		for _, placement := range []string{"sticky", "balance"} {
			b.Run(fmt.Sprintf("%s/items=%d/instances=%d", placement, size[0], size[1]), func(b *testing.B) {
				benchmarkSpread(b, placement, numbered("item-", size[0]), numbered("pod-", size[1]))
			})
		}
	}
}

func benchmarkSpread(b *testing.B, placement string, items, ids []string) {
	f := newFixture(b)
	f.Leader()
	settle := func(ids []string) {
		want := Balance(items, instances(ids...))
		isSettled := func() bool {
			if placement == "sticky" {
				return f.isEven(len(items), ids...)
			}
			f.mu.Lock()
			defer f.mu.Unlock()
			return maps.Equal(f.owners, want)
		}
		for begun := time.Now(); !isSettled(); time.Sleep(10 * time.Millisecond) {
			if time.Since(begun) > time.Minute {
				b.Fatal("the items are not spread")
			}
		}
	}
	clients := map[string]client.RaftLockClient{}
	for _, id := range ids {
		clients[id] = f.Client()
	}
	var stop func()
	begun := time.Now()
	for _, id := range ids {
		stop = f.spread(clients[id], id, items, placements[placement])
	}
	settle(ids)
	b.ReportMetric(time.Since(begun).Seconds(), "s-to-settle")
	if placement == "sticky" {
		time.Sleep(stickyDelay)
	}
	b.ReportMetric(memoryInUse()/1e6, "MB")
	before := processorTime()
	time.Sleep(defaultTTL)
	b.ReportMetric(100*(processorTime()-before).Seconds()/defaultTTL.Seconds(), "%-of-a-core")
	begun = time.Now()
	stop()
	settle(ids[:len(ids)-1])
	b.ReportMetric(time.Since(begun).Seconds(), "s-after-a-stop")
	b.ReportMetric(0, "ns/op")
}
