package embed_test

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
)

// Three members and a holder share one processor with goroutines that never block.
func BenchmarkBusyHost(b *testing.B) {
	for _, busy := range []int{1, 2, 4, 8, 16, 30} {
		b.Run(fmt.Sprint(busy), func(b *testing.B) {
			defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
			s := newSite(b, names(3)...)
			s.adjust = func(cfg *embed.Config) { cfg.TickInterval = 0 }
			m := s.start(names(3)...)["n1"]
			before, lost := m.Metrics(b.Context()), 0
			for b.Loop() {
				if client.Do(b.Context(), m.Client(), "job", func(ctx context.Context, _ int64) error {
					spin(ctx, busy, 15*time.Second)
					return nil
				}, client.WithTTL(10*time.Second)) != nil {
					lost++
				}
			}
			after := m.Metrics(b.Context())
			b.ReportMetric(float64(after.SchedulingDelay.Milliseconds()), "delay-ms")
			b.ReportMetric(float64(after.Raft.Term-before.Raft.Term), "elections")
			b.ReportMetric(float64(lost), "lost")
		})
	}
}

func spin(ctx context.Context, goroutines int, d time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	var all sync.WaitGroup
	for range goroutines {
		all.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	all.Wait()
}
