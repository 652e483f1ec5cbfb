// Package clock is one machine's sense of time: a member has one, a client has
// one. Whatever waits or measures in this module asks it and not package time,
// so that one machine of a test can be given a time of its own: a Warp makes a
// clock that runs too fast or too slow, or stands still for a while.
//
// The zero Clock is package time, virtual time included when it is used within
// a testing/synctest bubble.
package clock

import (
	"context"
	"time"
)

// Clock tells the time and makes timers. Its methods may be called concurrently.
type Clock struct {
	warp   *Warp   // nil for package time
	agenda *Agenda // nil unless the clock is shared
}

// Clocked is a client, handle or backend that may live by a simulated clock.
type Clocked interface{ Clock() Clock }

// Of returns the clock of c, or package time if c is not Clocked. For a client, which may be wrapped, use clientenv.Clock.
func Of(c any) Clock {
	if machine, ok := c.(Clocked); ok {
		return machine.Clock()
	}
	return Clock{}
}

// Now is the present instant with its monotonic reading.
func (c Clock) Now() time.Time {
	if c.warp != nil {
		return c.warp.now()
	}
	return time.Now()
}

// Await blocks while the clock stands still, at most until done is closed. A
// process that is stopped does nothing: who asks for that waits here.
func (c Clock) Await(done <-chan struct{}) {
	if c.warp != nil {
		c.warp.await(done)
	}
}

// NewTimer returns a timer that fires once after d.
func (c Clock) NewTimer(d time.Duration) Timer {
	if c.warp != nil {
		t := c.warp.newTimer(d, 0, nil)
		return Timer{C: t.c, warped: t}
	}
	t := time.NewTimer(d)
	return Timer{C: t.C, real: t}
}

// Sleep waits for d, or until ctx ends. It reports whether ctx still runs.
func (c Clock) Sleep(ctx context.Context, d time.Duration) bool { return c.SleepUnless(ctx, d, nil) }

// SleepUnless is Sleep that also ends when wake is closed.
func (c Clock) SleepUnless(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	timer := c.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// NewTicker returns a ticker that fires every d, which must be positive.
func (c Clock) NewTicker(d time.Duration) Ticker {
	if c.warp != nil {
		t := c.warp.newTimer(d, d, nil)
		return Ticker{C: t.c, period: d, warped: t}
	}
	t := time.NewTicker(d)
	return Ticker{C: t.C, period: d, real: t}
}

// AfterFunc runs f in a goroutine of its own after d. The timer has no channel.
func (c Clock) AfterFunc(d time.Duration, f func()) Timer {
	if c.warp != nil {
		return Timer{warped: c.warp.newTimer(d, 0, f)}
	}
	return Timer{real: time.AfterFunc(d, f)}
}

// WithTimeout returns a context that ends after d, if ctx does not end before.
func (c Clock) WithTimeout(ctx context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	if c.warp != nil {
		return c.warp.withTimeout(ctx, d)
	}
	return context.WithTimeout(ctx, d)
}

// Left is how long it is until the deadline of ctx; false if there is none. A deadline is in
// package time, so it must not be compared with the Now of a warped clock.
func (c Clock) Left(ctx context.Context) (time.Duration, bool) {
	deadline, ok := ctx.Deadline()
	if !ok {
		return 0, false
	}
	if c.warp != nil {
		if due, own := ctx.Value(dueKey{c.warp, deadline}).(time.Time); own {
			return due.Sub(c.Now()), true
		}
	}
	return time.Until(deadline), true
}

// Timer is a time.Timer of a clock. It is used by value, and never zero.
type Timer struct {
	C <-chan time.Time // what the timer fires on; never closed

	real   *time.Timer
	warped *warpTimer
}

// Stop keeps the timer from firing, and reports whether it would have. Nothing
// is received from C afterwards.
func (t Timer) Stop() bool {
	if t.warped != nil {
		return t.warped.stop()
	}
	return t.real.Stop()
}

// Reset has the timer fire after d instead, and reports whether it would have
// fired before. An earlier firing is not received from C afterwards.
func (t Timer) Reset(d time.Duration) bool {
	if t.warped != nil {
		return t.warped.reset(d)
	}
	return t.real.Reset(d)
}

// Ticker is a time.Ticker of a clock. It is used by value, and never zero.
type Ticker struct {
	C <-chan time.Time // what the ticker fires on; never closed

	period time.Duration
	real   *time.Ticker
	warped *warpTimer
}

// Stop ends the ticking.
func (t Ticker) Stop() {
	if t.warped != nil {
		t.warped.stop()
		return
	}
	t.real.Stop()
}

// Restart begins a new period now. It also starts a stopped ticker.
func (t Ticker) Restart() {
	if t.warped != nil {
		t.warped.reset(t.period)
		return
	}
	t.real.Reset(t.period)
}
