package blackbox_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func numberedLocks(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("article/%016d", i))
	}
	return names
}

// Each release and each withdrawal under way has a goroutine.
func TestLateReleaseOfALargeSetStaysWithinItsWidth(t *testing.T) {
	testsize.FullOnly(t)
	const width = 1024
	names := numberedLocks(5 * width)
	for name, leave := range map[string]func(t *testing.T, locks client.Client, hang func()){
		"after the work": func(t *testing.T, locks client.Client, hang func()) {
			held, err := client.Hold(t.Context(), locks, names[0], client.And(names...), client.WithTTL(time.Hour))
			equal(t, "Hold", err, nil)
			hang()
			for range 2 { // the second joins the first
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				equal(t, "a failure", held.Release(ctx) != nil, true)
				cancel()
			}
		},
		"before the last lock": func(t *testing.T, locks client.Client, hang func()) {
			_, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "z", ClientID: "other", TTL: 10 * time.Second})
			equal(t, "Acquire", err, nil)
			time.AfterFunc(time.Second, hang)
			_, err = client.Hold(t.Context(), locks, "z", client.And(names...), client.WithTTL(time.Hour), client.WithWait(2*time.Second))
			equal(t, "a timeout", errors.Is(err, client.ErrTimeout), true)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 1)
				node := c.Node(c.Leader())
				locks, before := node.Client(), runtime.NumGoroutine()
				leave(t, locks, func() { c.HangDisk(0) })
				for range 4 {
					time.Sleep(3 * time.Second)
					if more := runtime.NumGoroutine() - before; more > 2*width+50 {
						t.Fatalf("%d goroutines for %d locks", more, len(names))
					}
				}
				c.MendDisk(0)
				time.Sleep(20 * time.Second)
				equal(t, "held locks", node.Metrics(t.Context()).Locks.Held, 0)
			})
		})
	}
}

// BenchmarkMemoryOfAHeldLock includes the member's share: its table, and its log in memory.
func BenchmarkMemoryOfAHeldLock(b *testing.B) {
	names := numberedLocks(20_000)
	heap := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc)
	}
	for b.Loop() {
		c := testcluster.New(b, 1)
		locks := c.Node(c.Leader()).Client()
		before := heap()
		held, err := client.Hold(b.Context(), locks, names[0], client.And(names...), client.WithTTL(time.Hour))
		if err != nil {
			b.Fatal(err)
		}
		b.ReportMetric((heap()-before)/float64(len(names)), "B/lock")
		if err := held.Release(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
