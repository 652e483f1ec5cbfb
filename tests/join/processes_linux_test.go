package join

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// underLoad runs change while a remote program holds a lock, and two others contend for one.
func underLoad(t *testing.T, size int, change func(*fleet)) {
	testsize.LongOnly(t)
	f, recorder := newFleet(t, size), history.New()
	held, err := client.Hold(t.Context(), recorder.Client(f.dial(), "holder"), "kept", client.WithTTL(20*time.Second))
	check(t, err)
	ctx, stop := context.WithCancel(t.Context())
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop()
	for _, name := range []string{"a", "b"} {
		locks := recorder.Client(f.dial(), name)
		workers.Go(func() {
			if _, err := work(ctx, locks, "contended", 50*time.Millisecond); err != nil {
				t.Errorf("remote program %s: %v", name, err)
			}
		})
	}
	change(f)
	f.settle()
	stop()
	workers.Wait()
	check(t, held.Err())
	check(t, held.Release(t.Context())) // the cluster accepts only the first token
	check(t, recorder.History().Check(history.Bounds{Late: time.Hour}).Err())
}

func TestLongProcessesAreReplacedInTurn(t *testing.T) {
	for _, kill := range []bool{false, true} {
		t.Run(fmt.Sprint("kill=", kill), func(t *testing.T) {
			underLoad(t, 5, func(f *fleet) {
				for range 5 * number("RAFTLOCK_JOIN_ROUNDS", 1) {
					f.replaceOldest(kill)
				}
			})
		})
	}
}

func TestLongProcessesScaleUpAndDown(t *testing.T) {
	underLoad(t, 3, func(f *fleet) {
		more := testsize.Pick(5, 17) // the race detector makes each process ten times as costly
		for _, atOnce := range []int{1, more} {
			f.start(more)
			for f.settle(); len(f.running) > 3; {
				f.end(false, f.running[:atOnce]...)
			}
		}
	})
}

// BenchmarkRollingUpdate reports the longest pair of acquire and release of a remote program.
func BenchmarkRollingUpdate(b *testing.B) {
	f := newFleet(b, 5)
	ctx, stop := context.WithCancel(b.Context())
	defer stop()
	locks, result := f.dial(), make(chan error, 1)
	var longest time.Duration
	go func() {
		var err error
		longest, err = work(ctx, locks, "a", 5*time.Millisecond)
		result <- err
	}()
	for b.Loop() {
		f.replaceOldest(false)
	}
	stop()
	check(b, <-result)
	b.ReportMetric(float64(longest.Milliseconds()), "ms-longest-pause")
}

// BenchmarkDeadVoter reports the longest time from a leader's death to three voters, less the grace period.
func BenchmarkDeadVoter(b *testing.B) {
	f := newFleet(b, 4)
	var longest time.Duration
	for b.Loop() {
		f.start(1)
		leader, begun := f.settle(), time.Now()
		f.end(true, leader)
		f.settle()
		longest = max(longest, time.Since(begun))
	}
	b.ReportMetric((longest - grace).Seconds(), "s-beyond-grace")
}
