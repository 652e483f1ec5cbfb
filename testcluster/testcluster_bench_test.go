package testcluster_test

import (
	"fmt"
	"testing"

	"github.com/raftlock/raftlock/testcluster"
)

// BenchmarkNew is a cluster's start until it has a leader, in real time, and its end.
func BenchmarkNew(b *testing.B) {
	for _, size := range []int{1, 3, 5} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				b.StopTimer()
				r := &recorder{TB: b}
				b.StartTimer()
				testcluster.New(r, size)
				b.StopTimer()
				r.end()
				b.StartTimer()
			}
		})
	}
}
