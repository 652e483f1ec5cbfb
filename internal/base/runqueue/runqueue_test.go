package runqueue

import (
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestFullRunQueueIsMeasuredButNotInVirtualTime(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	var stop atomic.Bool
	var workers sync.WaitGroup
	defer workers.Wait()
	defer stop.Store(true)
	for range 40 {
		workers.Go(func() {
			for !stop.Load() {
			}
		})
	}
	for begun := time.Now(); Measure() < Busy || Delay() < Busy; runtime.Gosched() {
		if time.Since(begun) > time.Minute {
			t.Fatalf("the delay is %v", Delay())
		}
	}
	stop.Store(true)
	synctest.Test(t, func(t *testing.T) {
		if Delay() != 0 {
			t.Errorf("in a bubble, the delay is %v", Delay())
		}
	})
}

func TestAllowanceHasAThresholdAndABound(t *testing.T) {
	defer SetVirtualDelay(0)
	synctest.Test(t, func(t *testing.T) {
		for delay, want := range map[time.Duration]time.Duration{0: 0, harmless: 0, 300 * time.Millisecond: 4 * time.Second, math.MaxInt64: MaxAllowance} {
			if SetVirtualDelay(delay); Stretch(time.Second) != time.Second+want || Stretch(math.MaxInt64) != math.MaxInt64 {
				t.Errorf("at a delay of %v, a second becomes %v", delay, Stretch(time.Second))
			}
		}
	})
}

func TestGatherYieldsOnlyWhileThatIsCheap(t *testing.T) {
	defer func(usual *meter) { process = usual }(process)
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			known, cost  time.Duration
			grows, wants int
		}{{0, 0, 0, 2}, {0, 0, 5, 6}, {0, 0, 100, 17}, {0, time.Second, 100, 1}, {time.Second, time.Second, 100, 0}} {
			yields := 0
			process = &meter{yield: func() { yields++; time.Sleep(c.cost) }}
			SetVirtualDelay(c.known)
			if Gather(2, func() int { return min(yields, c.grows) }); yields != c.wants {
				t.Errorf("%+v: %d yields", c, yields)
			}
		}
	})
}
