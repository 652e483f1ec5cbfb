package blackbox_test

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

func namesOf(n int) (names []string) {
	for i := range n {
		names = append(names, "article/"+strconv.Itoa(i))
	}
	return names
}

var setSizes = []int{2, 20, 1000, 10_000}

// BenchmarkSet shows what each lock of one Do costs, with the work of three members in memory.
func BenchmarkSet(b *testing.B) {
	for _, size := range setSizes {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			cluster, names := testcluster.New(b, 3), namesOf(size)
			c := cluster.Node(cluster.Leader()).Client()
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			for b.Loop() {
				if err := client.Do(b.Context(), c, names[0], workFor(0), client.And(names[1:]...)); err != nil {
					b.Fatal(err)
				}
			}
			runtime.ReadMemStats(&after)
			locks := float64(b.N * size)
			b.ReportMetric(float64(b.Elapsed().Microseconds())/locks, "µs/lock")
			b.ReportMetric(float64(after.TotalAlloc-before.TotalAlloc)/locks, "B/lock")
		})
	}
}

// BenchmarkSetErr shows what a look at the context of a set costs.
func BenchmarkSetErr(b *testing.B) {
	for _, size := range setSizes {
		b.Run(strconv.Itoa(size), func(b *testing.B) {
			names := namesOf(size)
			held, err := client.Hold(b.Context(), testcluster.New(b, 1).Node(0).Client(), names[0], client.And(names[1:]...))
			if err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				if err := held.Context().Err(); err != nil {
					b.Fatal(err)
				}
			}
			if err := held.Release(b.Context()); err != nil {
				b.Fatal(err)
			}
		})
	}
}
