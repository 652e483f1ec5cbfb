package clock

import (
	"sync/atomic"
	"time"
)

// suspendMeter tells how long the machine has been suspended, mostly without a system call.
//
// time.Now reads the wall clock and the monotonic clock. Only the first goes on in a suspend.
// So the kernel's last answer is still true while both have advanced by the same amount.
type suspendMeter struct {
	last atomic.Pointer[suspendReading]
}

type suspendReading struct {
	at    time.Time // before the kernel was asked
	wall  int64     // of at, in nanoseconds
	slept time.Duration
}

const (
	// maxDivergence is how far the two clocks may drift apart without a new reading.
	maxDivergence = SleepNoise / 5
	// maxReadingAge bounds the error if somebody sets the wall clock back by just the length of a suspend.
	maxReadingAge = 10 * time.Millisecond
)

var suspends suspendMeter

// slept returns the time suspended until now, when the wall clock shows wall.
func (m *suspendMeter) slept(now time.Time, wall int64, askKernel func() time.Duration) time.Duration {
	if last := m.last.Load(); last != nil {
		age := now.Sub(last.at)
		if age.Abs() < maxReadingAge && (time.Duration(wall-last.wall)-age).Abs() < maxDivergence {
			return last.slept
		}
	}
	reading := &suspendReading{at: now, wall: wall, slept: askKernel()}
	m.last.Store(reading)
	return reading.slept
}
