package client_test

import (
	"runtime"
	"strconv"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// BenchmarkHeldMemory shows the heap of one held lock, with its entry in one member's table.
func BenchmarkHeldMemory(b *testing.B) {
	c := testcluster.New(b, 1).Node(0).Client()
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	holds := make([]*client.Held, b.N)
	before := heap()
	for i := range holds {
		var err error
		if holds[i], err = client.Hold(b.Context(), c, strconv.Itoa(i), client.WithTTL(time.Hour)); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportMetric((heap()-before)/float64(b.N), "B/lock")
	for _, h := range holds {
		if err := h.Release(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
