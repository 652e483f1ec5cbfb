// Package inflight keeps track of calls that are under way. All methods may be called
// concurrently, and none waits for a call.
package inflight

import (
	"context"
	"sync/atomic"
)

// closed is the bit of Counter.state that Close sets. The others are the count.
const closed = 1 << 62

// Counter lets its owner refuse new calls, and wait for the others.
type Counter struct {
	// Busy ends after Close, with the last call.
	Busy    context.Context
	endBusy context.CancelFunc
	state   atomic.Int64
}

// NewCounter returns a counter that admits calls.
func NewCounter() *Counter {
	c := new(Counter)
	c.Busy, c.endBusy = context.WithCancel(context.Background())
	return c
}

// Begin counts a call in, unless the counter is closed. End must follow.
func (c *Counter) Begin() bool { return c.add(func(state int64) bool { return state < closed }) }

// Join is Begin for the follow-up of a call. It works until Busy ends.
func (c *Counter) Join() bool { return c.add(func(state int64) bool { return state != closed }) }

func (c *Counter) add(admits func(state int64) bool) bool {
	for state := c.state.Load(); admits(state); state = c.state.Load() {
		if c.state.CompareAndSwap(state, state+1) {
			return true
		}
	}
	return false
}

// End counts a call out.
func (c *Counter) End() {
	if c.state.Add(-1) == closed {
		c.endBusy()
	}
}

// Close refuses new calls. It reports whether it is the first to do so.
func (c *Counter) Close() (first bool) {
	before := c.state.Or(closed)
	if before == 0 {
		c.endBusy()
	}
	return before < closed
}

// Len is the number of calls.
func (c *Counter) Len() int { return int(c.state.Load() &^ closed) }
