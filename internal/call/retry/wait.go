package retry

import (
	"math"
	"time"
)

const (
	// PlaceKept is how long the cluster keeps the place of a wait whose connection was lost,
	// and what is granted to it meanwhile.
	PlaceKept = 2 * time.Second
	// ClaimWithin bounds the pause after an attempt that may stand in a queue.
	ClaimWithin = PlaceKept / 2
	// QueuedAfter is how long an attempt over a network must have lasted to count as queued.
	QueuedAfter = 100 * time.Millisecond
	// SteadyAfter is how long an attempt must have lasted for the pauses to start small again.
	SteadyAfter = 10 * time.Second
	// MinWait is the least that a retry asks to wait: 0 would mean the default.
	MinWait = time.Millisecond
	// MaxWait is the longest wait that a cluster allows by default.
	MaxWait = 24 * time.Hour
	// AnswerTime is how long before a deadline the cluster is asked to end a wait.
	AnswerTime = 250 * time.Millisecond
)

// WaitWithin is the wait to ask for if the answer, which names the holder, must arrive within d.
func WaitWithin(d time.Duration) time.Duration { return max(d-min(d/4, AnswerTime), MinWait) }

// WaitLeft is the rest of the call's wait, for a retry.
func (c *Call) WaitLeft() time.Duration { return max(c.Wait-c.Clock.Now().Sub(c.Begun), MinWait) }

// Limit is the call's whole time, with its wait.
func (c *Call) Limit() time.Duration { return c.Wait + min(c.Timeout, math.MaxInt64-c.Wait) }

// Left is the rest of the call's time, with its wait.
func (c *Call) Left() time.Duration { return c.Limit() - c.Clock.Now().Sub(c.Begun) }

// HasPlace reports whether the cluster still keeps the place of the interrupted wait.
func (c *Call) HasPlace() bool { return c.Clock.Now().Before(c.placeUntil) }

// Bounded shortens a pause, so that a place in a queue is claimed while it is kept.
func (c *Call) Bounded(pause time.Duration) time.Duration {
	if c.Wait > 0 && c.Unsure {
		return min(pause, ClaimWithin)
	}
	return pause
}
