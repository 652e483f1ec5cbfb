package overview_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/testcluster"
)

// metered counts listings, and the locks in them.
type metered struct {
	overview.Source
	calls, locks atomic.Int64
}

func (m *metered) GetLocks(ctx context.Context, req *client.GetLocksRequest) (*client.GetLocksResult, error) {
	result, err := m.Source.GetLocks(ctx, req)
	m.calls.Add(1)
	m.locks.Add(int64(len(result.Locks)))
	return result, err
}

func TestViewReadsNoMoreForLocksThatNobodyWaitsFor(t *testing.T) {
	inScene(t, func(s scene) {
		s.hold("stuck", "web-1", time.Hour, 1)
		var costs [2][2]int64
		for round, n := range []int{100, 1100} {
			for i := range n {
				s.hold(fmt.Sprint("device-", round, i), "fleet", time.Hour, 0)
			}
			from := &metered{Source: s.Node(s.viewer).Client()}
			overview.Read(s.Context(), from, "")
			costs[round] = [2]int64{from.calls.Load(), from.locks.Load()}
		}
		if costs[0] != costs[1] {
			s.Errorf("the listings and their locks have grown: %v", costs)
		}
	})
}

func TestViewerOfManyQueuesListsThemLessOften(t *testing.T) {
	inScene(t, func(s scene) {
		const queues, seconds = 1500, 6
		for i := range queues {
			s.hold(fmt.Sprint("device-", i), "fleet", time.Hour, 1)
		}
		from, views := &metered{Source: s.Node(s.viewer).Client()}, 0
		ctx, cancel := context.WithTimeout(s.Context(), seconds*time.Second)
		defer cancel()
		for range overview.Follow(ctx, from, "") {
			views++
		}
		if listings := from.locks.Load() / queues; listings < 3 || listings > 5 {
			s.Errorf("%d listings of all queues in %d s", listings, seconds)
		}
		if views < 2*seconds {
			s.Errorf("%d views in %d s: the members are read too rarely", views, seconds)
		}
	})
}

func BenchmarkView(b *testing.B) {
	for _, held := range []int{0, 100, 3000, 100_000} {
		b.Run(fmt.Sprint(held, " held"), func(b *testing.B) {
			locks := testcluster.New(b, 1).Client()
			const callers = 100
			var filling sync.WaitGroup
			for first := range callers {
				filling.Go(func() {
					for i := first; i < held && !b.Failed(); i += callers {
						if _, err := locks.Acquire(b.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "fleet", TTL: time.Hour}); err != nil {
							b.Error(err)
						}
					}
				})
			}
			filling.Wait()
			b.ReportAllocs()
			from := &metered{Source: locks}
			for b.Loop() {
				overview.Read(b.Context(), from, "")
			}
			b.ReportMetric(float64(from.calls.Load())/float64(b.N), "listings/op")
		})
	}
}
