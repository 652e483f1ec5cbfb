package clock

import "time"

// Mark is an instant from which a holder counts how long it has held.
type Mark struct {
	at    time.Time
	slept time.Duration // how long the machine had slept by then, from anywhere
}

// Mark returns the present instant.
func (c Clock) Mark() Mark { return Mark{at: c.Now(), slept: c.slept()} }

// Time is the instant as Now told it.
func (m Mark) Time() time.Time { return m.at }

// Since is how long ago a mark was made, the time included that the machine has
// slept since. The monotonic clock of Go stands still in a sleeping machine.
// A holder that relied on it would believe in a lock that the cluster has given away.
func (c Clock) Since(m Mark) time.Duration {
	return c.Now().Sub(m.at) + c.SleptSince(m)
}

// SleptSince is how much of the time since a mark the machine has slept.
func (c Clock) SleptSince(m Mark) time.Duration {
	if slept := c.slept() - m.slept; slept >= SleepNoise {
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
		return c.Now().Add(c.slept())
	}
	return time.Now()
}

// SleepNoise is what two readings of slept differ by at most without a sleep.
// In a synctest bubble, whose time has nothing to do with the machine's, a
// sleep therefore counts as nothing.
const SleepNoise = 5 * time.Millisecond

func (c Clock) slept() time.Duration {
	if c.warp != nil {
		return c.warp.sleptSoFar()
	}
	return machineSlept()
}
