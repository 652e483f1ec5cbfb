// Package runqueue measures how long goroutines wait for a processor, so that a slow process
// does not blame its peers. The idea is the local health multiplier of Lifeguard (Dadgar et al., 2018).
//
// A goroutine that a timer wakes runs next, but one that the network wakes goes to the end of the
// run queue. So in a busy process, timeouts fire on time while the answers are still waiting.
// The timeouts that detect a failed peer therefore get the same allowance:
//
//	ctx, cancel := context.WithTimeout(ctx, runqueue.Stretch(time.Second))
//
// Never stretch a lease, cluster time, or a caller's deadline.
//
// There is no allowance in virtual time, or while the delay is under 50 ms. Only the duration of a
// yield is measured. So a slow disk or network causes none, and a pause only if it hits that yield.
package runqueue

import (
	"runtime"
	"time"
)

const (
	// MaxAllowance is the most that is added to a timeout.
	MaxAllowance = 10 * time.Second
	// Busy is the delay from which a process is reported as busy.
	Busy = 200 * time.Millisecond

	// harmless is the delay that all timeouts tolerate by themselves.
	harmless = 50 * time.Millisecond
	// waitsPerAnswer bounds how often a call and its answer wait in the run queues of a cluster.
	waitsPerAnswer = 16
	// cheapYield is how long Gather may take.
	cheapYield = 10 * time.Millisecond
)

// process is shared by all members and clients, as the run queue is.
var process = &meter{yield: runtime.Gosched}

// Delay is the longest wait for a processor in the last few seconds. It never blocks. The run
// queue is measured only on demand, so the first call after a long silence returns 0.
func Delay() time.Duration {
	_, peak := read(time.Now())
	return peak
}

// Measure is like Delay, but after a long silence it waits for a processor once to find out.
func Measure() time.Duration {
	begun := time.Now()
	if _, peak := read(begun); peak > 0 || isVirtual(begun) {
		return peak
	}
	process.yield()
	return time.Since(begun)
}

// isVirtual relies on the fact that only the time in a synctest bubble lacks a monotonic reading.
func isVirtual(now time.Time) bool { return now == now.Round(0) }

// Latest is like Delay, but returns the most recent wait.
func Latest() time.Duration {
	latest, _ := read(time.Now())
	return latest
}

func read(now time.Time) (latest, peak time.Duration) {
	if isVirtual(now) {
		delay := time.Duration(process.virtual.Load())
		return delay, delay
	}
	return process.read(now)
}

// SetVirtualDelay is for tests. It sets the delay in all synctest bubbles, so no other test may run meanwhile.
func SetVirtualDelay(delay time.Duration) { process.virtual.Store(int64(delay)) }

// Allowance is what a delay adds to a timeout.
func Allowance(delay time.Duration) time.Duration {
	return waitsPerAnswer * min(max(0, delay-harmless), MaxAllowance/waitsPerAnswer)
}

// Stretch adds this process's allowance to a timeout.
func Stretch(timeout time.Duration) time.Duration {
	return max(timeout, timeout+Allowance(Delay())) // the sum may overflow
}

// Gather yields the processor, so that other goroutines can add to a batch: least times, and then
// as long as the batch grows. Each yield costs the whole run queue, so it does so only while that is short.
func Gather(least int, size func() int) {
	const most = 16
	begun := time.Now()
	if latest, _ := read(begun); latest > cheapYield {
		return
	}
	for yields, before := 1, size(); yields < least+most; yields++ {
		process.yield()
		now := size()
		if now == before && yields >= least || time.Since(begun) > cheapYield {
			return
		}
		before = now
	}
}
