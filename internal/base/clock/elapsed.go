package clock

import "time"

// Mark is an instant from which a holder counts how long it has held.
type Mark struct {
	at    time.Time
	slept time.Duration // how long the machine had slept by then, from anywhere
}

// Mark returns the present instant.
func (c Clock) Mark() Mark {
	if c.warp != nil {
		return Mark{at: c.warp.now(), slept: c.warp.sleptSoFar()}
	}
	now := time.Now()
	return Mark{at: now, slept: suspends.slept(now, now.UnixNano(), kernelSlept)}
}

// Time is the instant as Now told it.
func (m Mark) Time() time.Time { return m.at }

// Since is how long ago a mark was made, the time included that the machine has
// slept since. The monotonic clock of Go stands still in a sleeping machine.
// A holder that relied on it would believe in a lock that the cluster has given away.
func (c Clock) Since(m Mark) time.Duration {
	now := c.Mark()
	return now.at.Sub(m.at) + now.SleptSince(m)
}

// SleptSince is how much of the time since a mark the machine has slept.
func (c Clock) SleptSince(m Mark) time.Duration { return c.Mark().SleptSince(m) }

// SleptSince is how long the machine has slept between an earlier mark and m.
func (m Mark) SleptSince(earlier Mark) time.Duration {
	if slept := m.slept - earlier.slept; slept >= SleepNoise {
		return slept
	}
	return 0
}

// CountSleep moves a mark back by the time that the machine has slept since. It returns the new
// mark and that time. Now minus the new mark's Time then includes the sleep.
func (c Clock) CountSleep(m Mark) (Mark, time.Duration) {
	slept := c.SleptSince(m)
	return Mark{at: m.at.Add(-slept), slept: m.slept + slept}, slept
}

// Date is what the wall clock shows. Unlike the Now of a warped clock, it goes on while the
// machine sleeps. Use it for instants that other machines read.
func (c Clock) Date() time.Time {
	if c.warp != nil {
		return c.warp.date()
	}
	return time.Now()
}

// SleepNoise is what two readings of slept differ by at most without a sleep.
// In a synctest bubble, whose time has nothing to do with the machine's, a
// sleep therefore counts as nothing.
const SleepNoise = 5 * time.Millisecond
