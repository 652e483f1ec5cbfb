package clock

import (
	"context"
	"math"
	"sync"
	"time"
)

// Warp makes a clock that a test moves: at another rate than package time, or
// not at all for a while. Its methods may be called concurrently. It works on
// timers of package time, and so in a synctest bubble as well.
type Warp struct {
	clock Clock

	mu struct {
		sync.Mutex
		rate   float64 // own seconds for each of package time
		paused bool
		goesOn chan struct{} // closed by the end of the pause that lasts
		real   time.Time     // of the last change, by package time; of the pause while it lasts
		own    time.Time     // the same instant by this clock
		slept  time.Duration // in pauses that ended with Wake
		step   time.Duration // of the wall clock alone
		timers map[*warpTimer]struct{}
	}
}

// NewWarp returns a clock in step with package time.
func NewWarp() *Warp {
	w := &Warp{}
	now := time.Now()
	w.mu.rate, w.mu.real, w.mu.own = 1, now, now
	w.mu.timers = map[*warpTimer]struct{}{}
	w.clock = Clock{warp: w}.Shared()
	return w
}

// Clock returns the clock that this one moves.
func (w *Warp) Clock() Clock { return w.clock }

// Timers is how many timers of this clock are set.
func (w *Warp) Timers() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.mu.timers)
}

// SkewRate lets the clock gain ppm microseconds in each second from now on, or
// lose them if it is negative. It must be above minus a million.
func (w *Warp) SkewRate(ppm float64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.settle()
	w.mu.rate = 1 + ppm/1e6
	w.reschedule()
}

// Step sets the wall clock forward by d, or back if d is negative. Only Date shows that.
func (w *Warp) Step(d time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.step += d
}

// Pause stops the clock: Now stands still and no timer fires. It ends with
// Resume or Wake; a second Pause changes nothing.
func (w *Warp) Pause() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.settle()
	if !w.mu.paused {
		w.mu.paused, w.mu.goesOn = true, make(chan struct{})
	}
	w.reschedule()
}

// Resume ends a pause as a stopped process goes on: the time has passed, and
// what was due meanwhile fires at once.
func (w *Warp) Resume() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.own = w.mu.own.Add(w.endPause())
	w.reschedule()
}

// Wake ends a pause as a machine wakes up: its monotonic clock has stood still,
// and timers fire as much later. Only Since knows.
func (w *Warp) Wake() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.slept += w.endPause()
	w.reschedule()
}

// Paused reports whether the clock stands still.
func (w *Warp) Paused() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.paused
}

// InStep reports whether the clock runs at the rate of package time.
func (w *Warp) InStep() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return !w.mu.paused && w.mu.rate == 1
}

// await waits until the clock goes, or done is closed.
func (w *Warp) await(done <-chan struct{}) {
	w.mu.Lock()
	paused, goesOn := w.mu.paused, w.mu.goesOn
	w.mu.Unlock()
	if !paused {
		return
	}
	select {
	case <-goesOn:
	case <-done:
	}
}

// Here is an instant of package time as a machine with this clock tells it that
// learns now how long it is until then.
func (w *Warp) Here(t time.Time) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	return w.at(now).Add(t.Sub(now))
}

// There is an instant of this clock as package time tells it that learns how long it
// is until then: now, or before the clock stood still.
func (w *Warp) There(t time.Time) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	if w.mu.paused {
		now = w.mu.real
	}
	return now.Add(t.Sub(w.at(now)))
}

// endPause returns how long the pause was, by this clock.
func (w *Warp) endPause() time.Duration {
	if !w.mu.paused {
		return 0
	}
	now := time.Now()
	length := w.scale(now.Sub(w.mu.real))
	w.mu.paused, w.mu.real = false, now
	close(w.mu.goesOn)
	return length
}

// settle moves the reference to now.
func (w *Warp) settle() {
	if w.mu.paused {
		return // it stays where the pause began
	}
	now := time.Now()
	w.mu.own = w.mu.own.Add(w.scale(now.Sub(w.mu.real)))
	w.mu.real = now
}

func (w *Warp) scale(d time.Duration) time.Duration {
	return time.Duration(math.Round(float64(d) * w.mu.rate))
}

// unscale is the first span of package time after which d has passed here.
// It is at most 146 years, so that it cannot overflow.
func (w *Warp) unscale(d time.Duration) time.Duration {
	return time.Duration(min(math.Ceil(float64(d)/w.mu.rate), 1<<62))
}

func (w *Warp) now() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.nowLocked()
}

func (w *Warp) nowLocked() time.Time { return w.at(time.Now()) }

// at is what this clock says at an instant of package time, now or a moment ago.
func (w *Warp) at(real time.Time) time.Time {
	if w.mu.paused {
		return w.mu.own
	}
	return w.mu.own.Add(w.scale(real.Sub(w.mu.real)))
}

func (w *Warp) date() time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.nowLocked().Add(w.mu.slept + w.mu.step)
}

func (w *Warp) sleptSoFar() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.mu.slept
}

// reschedule sets every timer anew, after time has changed its course.
func (w *Warp) reschedule() {
	for t := range w.mu.timers {
		t.schedule()
	}
}

// warpTimer is a timer or a ticker of a warped clock. The mutex of its warp
// guards it.
type warpTimer struct {
	warp   *Warp
	c      chan time.Time // one slot; nil with f
	f      func()
	when   time.Time     // by the warped clock
	period time.Duration // of a ticker
	real   *time.Timer   // nil until the first schedule
}

func (w *Warp) newTimer(d, period time.Duration, f func()) *warpTimer {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := &warpTimer{warp: w, f: f, period: period, when: w.nowLocked().Add(d)}
	if f == nil {
		t.c = make(chan time.Time, 1)
	}
	w.mu.timers[t] = struct{}{}
	t.schedule()
	return t
}

// schedule arms the timer of package time, unless the clock is paused.
func (t *warpTimer) schedule() {
	if t.warp.mu.paused {
		return
	}
	wait := max(0, t.warp.unscale(t.when.Sub(t.warp.nowLocked())))
	if t.real == nil {
		t.real = time.AfterFunc(wait, t.fire)
	} else {
		t.real.Reset(wait)
	}
}

// fire may be called for a schedule that no longer holds, so it checks everything.
func (t *warpTimer) fire() {
	w := t.warp
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, active := w.mu.timers[t]; !active || w.mu.paused {
		return
	}
	now := w.nowLocked()
	if t.when.After(now) {
		t.schedule()
		return
	}
	if t.f != nil {
		go t.f()
	} else {
		select {
		case t.c <- now:
		default: // as package time does with a tick that nobody took
		}
	}
	if t.period == 0 {
		delete(w.mu.timers, t)
		return
	}
	for !t.when.After(now) {
		t.when = t.when.Add(t.period)
	}
	t.schedule()
}

func (t *warpTimer) stop() (active bool) {
	t.warp.mu.Lock()
	defer t.warp.mu.Unlock()
	return t.stopLocked()
}

func (t *warpTimer) stopLocked() (active bool) {
	_, active = t.warp.mu.timers[t]
	delete(t.warp.mu.timers, t)
	if t.real != nil {
		t.real.Stop()
	}
	if t.c != nil {
		select {
		case <-t.c:
			active = true // it was not received, so it has not fired yet
		default:
		}
	}
	return active
}

func (t *warpTimer) reset(d time.Duration) (active bool) {
	w := t.warp
	w.mu.Lock()
	defer w.mu.Unlock()
	active = t.stopLocked()
	t.when = w.nowLocked().Add(d)
	w.mu.timers[t] = struct{}{}
	t.schedule()
	return active
}

// withTimeout is context.WithTimeout by this clock.
func (w *Warp) withTimeout(parent context.Context, d time.Duration) (context.Context, context.CancelFunc) {
	c := &timeoutContext{Context: parent, warp: w, due: w.now().Add(d), done: make(chan struct{})}
	if err := parent.Err(); err != nil {
		c.end(err) // now, not a moment later
	}
	timer := w.newTimer(d, 0, func() { c.end(context.DeadlineExceeded) })
	stop := context.AfterFunc(parent, func() { c.end(parent.Err()) })
	return c, func() {
		timer.stop()
		stop()
		c.end(context.Canceled)
	}
}

// guess is when this clock will show due, in package time, if it goes on from now without a change.
func (w *Warp) guess(due time.Time) time.Time {
	w.mu.Lock()
	defer w.mu.Unlock()
	from := w.mu.real
	if w.mu.paused {
		from = time.Now()
	}
	return from.Add(w.unscale(due.Sub(w.mu.own)))
}

// dueKey finds the instant of a warped clock that a guessed deadline stands for.
type dueKey struct {
	warp     *Warp
	deadline time.Time
}

// timeoutContext ends by a warped clock. The contexts of package context can
// end by package time only.
type timeoutContext struct {
	context.Context
	warp *Warp
	due  time.Time     // by the warped clock
	done chan struct{} // closed with the end

	mu struct {
		sync.Mutex
		err error
	}
}

// Deadline moves when the clock changes its course. After a Wake, a fixed one would pass long
// before the context ends, and gRPC would refuse every call until then.
func (c *timeoutContext) Deadline() (time.Time, bool) {
	deadline := c.warp.guess(c.due)
	if earlier, ok := c.Context.Deadline(); ok && earlier.Before(deadline) {
		return earlier, true
	}
	return deadline, true
}

func (c *timeoutContext) Value(key any) any {
	if k, ok := key.(dueKey); ok && k.warp == c.warp && k.deadline.Equal(c.warp.guess(c.due)) {
		return c.due
	}
	return c.Context.Value(key)
}

func (c *timeoutContext) Done() <-chan struct{} { return c.done }

func (c *timeoutContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.err
}

func (c *timeoutContext) end(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.err == nil {
		c.mu.err = err
		close(c.done)
	}
}
