package runqueue

import (
	"slices"
	"sync/atomic"
	"time"
)

const (
	// probeInterval is the least time between two probes.
	probeInterval = 50 * time.Millisecond
	// A sample counts for memory, plus its own length up to memory.
	memory = 2 * time.Second
)

// meter times probes. A probe is a goroutine that yields once and ends, so a process that asks
// nothing has neither a goroutine nor a timer.
type meter struct {
	yield func()
	state atomic.Pointer[reading]

	virtual atomic.Int64 // see SetVirtualDelay
}

// reading never changes.
type reading struct {
	probing bool
	since   time.Time // the start of the running probe, or the end of the last one
	samples []sample  // each is newer and shorter than the one before
}

type sample struct {
	delay time.Duration
	until time.Time
}

// read starts a probe if one is due. A probe that is still waiting counts with its age, so a spike
// shows before anything has come through the run queue.
func (m *meter) read(now time.Time) (latest, peak time.Duration) {
	r := m.state.Load()
	if r == nil {
		m.state.CompareAndSwap(nil, new(reading))
		r = m.state.Load()
	}
	for _, s := range r.samples {
		if now.Before(s.until) {
			latest, peak = s.delay, max(peak, s.delay)
		}
	}
	age := now.Sub(r.since)
	if r.probing {
		return max(latest, age), max(peak, age)
	}
	if age >= probeInterval && m.state.CompareAndSwap(r, &reading{true, now, r.samples}) {
		go m.probe(r.samples)
	}
	return latest, peak
}

func (m *meter) probe(earlier []sample) {
	begun := time.Now()
	m.yield()
	now := time.Now()
	delay := now.Sub(begun)
	kept := slices.DeleteFunc(slices.Clone(earlier), func(s sample) bool { return s.delay <= delay || !now.Before(s.until) })
	m.state.Store(&reading{false, now, append(kept, sample{delay, now.Add(memory + min(delay, memory))})})
}
