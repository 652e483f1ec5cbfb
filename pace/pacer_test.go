package pace

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// host is one processor with a run queue, in virtual time.
type host struct {
	*pacer
	cpu chan struct{}
}

func newHost() *host {
	h := &host{cpu: make(chan struct{}, 1)}
	h.pacer = &pacer{yield: func() { h.compute(time.Microsecond) }, isEmpty: func() bool { return len(h.cpu) == 0 }}
	return h
}

func (h *host) compute(d time.Duration) {
	h.cpu <- struct{}{}
	time.Sleep(d)
	<-h.cpu
}

// congest blocks the processor for d, and returns when new work has to wait.
func (h *host) congest(t *testing.T, d time.Duration) {
	go h.compute(d)
	synctest.Wait()
	if took := h.timeWait(t); took != 0 {
		t.Fatalf("the first call waited %v", took)
	}
	time.Sleep(tolerance)
}

func (h *host) timeWait(t *testing.T) time.Duration {
	begun := time.Now()
	if err := h.wait(t.Context(), begun); err != nil {
		t.Error(err)
	}
	return time.Since(begun)
}

func TestWaitersStartInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.congest(t, time.Second)
		started := make(chan int, 5)
		for i := range cap(started) {
			go func() { h.timeWait(t); started <- i }()
			synctest.Wait()
		}
		var order []int
		for h.startNext(time.Now()) {
			order = append(order, <-started)
		}
		if !slices.Equal(order, []int{0, 1, 2, 3, 4}) {
			t.Errorf("the order is %v", order)
		}
		time.Sleep(time.Minute)
	})
}

func TestWaiterLeavesWhenItsContextEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.congest(t, time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		begun := time.Now()
		if err := h.wait(ctx, begun); !errors.Is(err, context.DeadlineExceeded) || time.Since(begun) != time.Millisecond {
			t.Errorf("got %v after %v", err, time.Since(begun))
		}
		if h.startNext(begun) {
			t.Error("it is still in the queue")
		}
		time.Sleep(time.Minute)
	})
}

func TestWorkThatWaitsForIOStartsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHost()
		h.congest(t, time.Second)
		var all sync.WaitGroup
		for range 5000 {
			all.Go(func() {
				if took := h.timeWait(t); took > time.Second-tolerance+time.Millisecond {
					t.Errorf("it waited %v, although the processor was free", took)
				}
				time.Sleep(time.Hour)
			})
		}
		all.Wait()
	})
}

func TestLightTrafficHardlyWaitsBesideUnpacedWork(t *testing.T) {
	for workers, allowed := range map[int]int32{0: 0, 2: 0, 8: 0, 32: 100} {
		synctest.Test(t, func(t *testing.T) {
			h, end := newHost(), time.Now().Add(100*time.Second)
			var all sync.WaitGroup
			for range workers {
				all.Go(func() {
					for time.Now().Before(end) {
						h.compute(10 * time.Millisecond)
					}
				})
			}
			var delayed atomic.Int32
			for ; time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				all.Go(func() {
					if h.timeWait(t) > 0 {
						delayed.Add(1)
					}
				})
			}
			if all.Wait(); delayed.Load() > allowed {
				t.Errorf("beside %d workers, %d of 1000 calls waited", workers, delayed.Load())
			}
			time.Sleep(time.Minute)
		})
	}
}

func TestQueueThatNeverDrainsIsBypassedForAWhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const held = 2 * drainWindow
		h := &host{pacer: &pacer{yield: func() { time.Sleep(20 * time.Millisecond) }, isEmpty: func() bool { return false }, probing: true}}
		for range 2 {
			go h.drain()
			first := h.timeWait(t)
			time.Sleep((bypassFactor - 1) * held)
			if later := h.timeWait(t); first != held || later != 0 {
				t.Errorf("work was held for %v, and later for %v", first, later)
			}
			time.Sleep(held)
		}
	})
}

func TestQueueThatShrinksIsDrainedToItsEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		queue := 4 * time.Second
		p := &pacer{yield: func() { queue /= 2; time.Sleep(queue) }, isEmpty: func() bool { return queue < idleYield }}
		if held := p.drain(); queue > idleYield || !p.bypassUntil.IsZero() {
			t.Errorf("it gave up after %v, with a run queue of %v", held, queue)
		}
	})
}
