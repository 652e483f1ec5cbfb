package pace

import (
	"container/list"
	"context"
	"runtime/metrics"
	"sync"
	"time"
)

const (
	// probeInterval is the least time between the starts of two probes.
	probeInterval = 10 * time.Millisecond
	// tolerance is how long the run queue may be before new work waits.
	tolerance = 100 * time.Millisecond
	// Waiting work is started in time slices of minSlice to maxSlice.
	minSlice, maxSlice = 4 * time.Millisecond, 50 * time.Millisecond
	// A yield that returns within idleYield has found no work for its processor.
	idleYield = 200 * time.Microsecond
	// A run queue that does not shrink from one drainWindow to the next is filled by unpaced goroutines.
	drainWindow = 500 * time.Millisecond
	// If holding work back has not helped, all work passes for bypassFactor times as long as it was held.
	bypassFactor = 30
	maxBypass    = time.Minute
)

// pacer measures the run queue with a probe: a goroutine that yields the processor. Work passes
// unless the probe is overdue. The probe then serves the backlog in cycles: it starts work for a
// time slice, and lets the run queue drain. It ends when nobody waits.
type pacer struct {
	yield   func()
	isEmpty func() bool

	mu          sync.Mutex
	waiters     list.List // of chan time.Time, which gets the end of the slice
	probing     bool
	probed      time.Time // when the last probe began
	bypassUntil time.Time
}

func (p *pacer) wait(ctx context.Context, now time.Time) error {
	p.mu.Lock()
	if !p.probing && now.Sub(p.probed) >= probeInterval {
		p.probing, p.probed = true, now
		go p.probe(now)
	}
	if p.waiters.Len() == 0 && (now.Sub(p.probed) < tolerance || now.Before(p.bypassUntil)) {
		p.mu.Unlock()
		return nil
	}
	turn := make(chan time.Time, 1)
	waiter := p.waiters.PushBack(turn)
	p.mu.Unlock()

	select {
	case end := <-turn:
		// The next one runs when a processor is free. So a slice starts few pieces that compute,
		// and thousands that wait for I/O.
		if time.Now().Before(end) {
			p.startNext(end)
		}
		return nil
	case <-ctx.Done():
		p.mu.Lock()
		defer p.mu.Unlock()
		p.waiters.Remove(waiter)
		return ctx.Err()
	}
}

// startNext wakes the first waiter, and reports whether there was one.
func (p *pacer) startNext(sliceEnd time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	first := p.waiters.Front()
	if first == nil {
		return false
	}
	p.waiters.Remove(first).(chan time.Time) <- sliceEnd
	if p.waiters.Len() == 0 {
		p.probed = time.Now() // the backlog is gone, so newcomers pass again
	}
	return true
}

func (p *pacer) probe(begun time.Time) {
	p.yield()
	if p.endIfIdle() {
		return
	}
	held := max(0, time.Since(begun)-tolerance)
	if p.serve(held) { // so little work has not filled the run queue
		p.bypass(held)
	}
	for !p.endIfIdle() {
		p.serve(p.drain())
	}
}

func (p *pacer) endIfIdle() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.probing = p.waiters.Len() > 0
	return !p.probing
}

// serve starts waiters for one slice, and reports whether that has cleared the backlog. The slice
// grows with the time for which they were held, because unpaced goroutines may have used that time.
func (p *pacer) serve(held time.Duration) (cleared bool) {
	begun := time.Now()
	end := begun.Add(min(minSlice+held/2, maxSlice))
	for p.startNext(end) {
		if p.yield(); !time.Now().Before(end) {
			break
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.probed.Before(begun)
}

// drain waits until the run queue is empty or stops shrinking, and returns how long that took.
func (p *pacer) drain() time.Duration {
	begun := time.Now()
	for queue := p.measure(); queue > 0; {
		before := queue
		if queue = p.measure(); queue > before-before/10 {
			p.bypass(time.Since(begun))
			break
		}
	}
	return time.Since(begun)
}

// measure returns the mean length of the run queue over a drainWindow, or 0 as soon as it is empty.
func (p *pacer) measure() time.Duration {
	begun := time.Now()
	for yields := 1; !p.isEmpty(); yields++ {
		before := time.Now()
		if p.yield(); time.Since(before) < idleYield && !p.isEmpty() {
			<-time.After(idleYield / 4) // this processor takes work from another only if it has none
		}
		if passed := time.Since(begun); passed >= drainWindow {
			return passed / time.Duration(yields)
		}
	}
	return 0
}

// bypass lets all work pass for a while. Holding it back would only give its CPU time to unpaced goroutines.
func (p *pacer) bypass(held time.Duration) {
	p.mu.Lock()
	p.bypassUntil = time.Now().Add(min(bypassFactor*held, maxBypass))
	p.mu.Unlock()
	for p.startNext(time.Time{}) {
	}
}

func isRunQueueEmpty() bool {
	sample := []metrics.Sample{{Name: "/sched/goroutines/runnable:goroutines"}}
	metrics.Read(sample)
	return sample[0].Value.Kind() != metrics.KindUint64 || sample[0].Value.Uint64() == 0
}
