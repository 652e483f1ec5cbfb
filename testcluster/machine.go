package testcluster

import (
	"context"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

const (
	// stall is how long a cut line stays silent before both its ends take it for
	// broken, as on the members' network.
	stall = memnet.DefaultStallTimeout
	// unanswered is how long a member keeps the line of a machine that answers
	// nothing: a ping, and the patience with it.
	unanswered = 15 * time.Second
)

// Cut silently drops all traffic to and from the client's machine until Mend is called. A call in
// progress may be applied, but its response is lost.
//
// For the first 3 s, new calls are sent on the dead connection. They are not applied, but the
// caller cannot know that, so their errors wrap both client.ErrOutcomeUnknown and
// client.ErrUnavailable. Then both sides detect the broken connection, and the member abandons the
// calls that were waiting on it. Later calls try to connect for 5 s per attempt. When the retry
// policy is exhausted, they fail with client.ErrUnavailable, and have no effect. Any call returns
// earlier if its context is done.
//
// The client's locks cannot be renewed. client.Hold and similar helpers report the loss before the
// cluster can grant the lock to another caller.
func (c *Client) Cut() {
	if c.cluster.isAlive("Client.Cut") {
		c.machine.cut()
	}
}

// Mend undoes Cut and DropAnswers. Calls that lost their connection are retried with the same IDs.
func (c *Client) Mend() {
	if c.cluster.isAlive("Client.Mend") {
		c.machine.mend()
	}
}

// DropAnswers drops every response to the client until Mend is called. Each call is applied, but
// its connection breaks before the response arrives. When the retry policy is exhausted, the call
// fails with client.ErrUnavailable. Unless the call only reads, the error also wraps
// client.ErrOutcomeUnknown.
func (c *Client) DropAnswers() {
	if c.cluster.isAlive("Client.DropAnswers") {
		c.machine.drop(true)
	}
}

// Pause freezes the client's machine, like SIGSTOP or a suspended VM, until Resume or Wake is
// called. The machine's clock stops, so its holders neither renew their locks nor notice an expiry.
// Calls neither start nor return, even if their contexts are done. Time continues for the cluster.
// After 15 s, the member considers the connection broken, and abandons the calls that were waiting
// on it.
//
// Unlike on a real frozen machine, your own goroutines keep running. Until Resume, they believe
// that they still hold their locks.
func (c *Client) Pause() {
	if c.cluster.isAlive("Client.Pause") {
		c.cluster.watch.partial.Store(true) // its ends are not what it believes
		c.machine.pause()
	}
}

// Resume unfreezes the machine, like SIGCONT. Its clock jumps forward, and overdue timers fire
// immediately. Locks whose leases expired during the pause are reported as lost, with
// client.ErrLockLost.
func (c *Client) Resume() {
	if c.cluster.isAlive("Client.Resume") {
		c.machine.resume((*clock.Warp).Resume)
	}
}

// Wake unfreezes the machine as if it woke from suspend. Its monotonic clock has not advanced, so
// timers are late by the length of the pause. Leases still expire, because they include the time
// spent in suspend.
func (c *Client) Wake() {
	if c.cluster.isAlive("Client.Wake") {
		c.machine.resume((*clock.Warp).Wake)
	}
}

// SkewRate makes the client's clock gain ppm microseconds per second, or lose time if ppm is
// negative. The client's leases are measured on this clock. Real clocks drift by at most 500 ppm.
func (c *Client) SkewRate(ppm float64) {
	if c.cluster.isAlive("Client.SkewRate") {
		c.cluster.watch.skewed(ppm)
		c.machine.warp.SkewRate(ppm)
	}
}

// machine is where a client runs: its clock, and its way to the cluster.
type machine struct {
	warp *clock.Warp

	mu struct {
		sync.Mutex
		line    *line         // to the cluster; a new one when it has broken
		mended  chan struct{} // nil while the network is whole; closed by mend
		resumed chan struct{} // nil while the machine runs; closed by resume
		silence *time.Timer   // breaks the line of a machine that is paused
		drops   bool          // answers are lost
	}
}

func newMachine() *machine {
	m := &machine{warp: clock.NewWarp()}
	m.mu.line = newLine()
	return m
}

func (m *machine) cut() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.mended == nil {
		m.mu.mended = make(chan struct{})
		m.mu.line.cut()
	}
}

// mend gives the machine a new line: one that may have lost something never
// comes back.
func (m *machine) mend() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.drops = false
	if m.mu.mended != nil {
		m.mu.line.end()
		m.mu.line = newLine()
		close(m.mu.mended)
		m.mu.mended = nil
	}
}

func (m *machine) drop(drops bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.drops = drops
}

func (m *machine) dropsAnswers() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.drops
}

func (m *machine) pause() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.resumed == nil {
		m.mu.resumed = make(chan struct{})
		l := m.mu.line
		m.mu.silence = time.AfterFunc(unanswered, l.end)
		m.warp.Pause()
	}
}

func (m *machine) resume(clock func(*clock.Warp)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.resumed == nil {
		return
	}
	if !m.mu.silence.Stop() && m.mu.mended == nil {
		m.mu.line.end() // the timer has fired, but its function may not have run yet
		m.mu.line = newLine()
	}
	clock(m.warp)
	close(m.mu.resumed)
	m.mu.resumed = nil
}

// free ends all that the machine suffers, for the end of the test.
func (m *machine) free() {
	m.mend()
	m.resume((*clock.Warp).Resume)
}

// waitWhilePaused returns when the machine is not paused: its code does not run before.
func (m *machine) waitWhilePaused() {
	for resumed := m.paused(); resumed != nil; resumed = m.paused() {
		<-resumed
	}
}

// paused returns what is closed when the machine runs again, nil while it does.
func (m *machine) paused() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.resumed
}

// currentLine returns the machine's line, and what is closed when the next one stands,
// nil if this one can be used.
func (m *machine) currentLine() (*line, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.line.isBroken() {
		return m.mu.line, m.mu.mended
	}
	return m.mu.line, nil
}

// open is way for something new: it reports what is to be waited for while nothing
// comes through.
func (m *machine) open() (*line, <-chan struct{}) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.mu.resumed != nil {
		return m.mu.line, m.mu.resumed
	}
	return m.mu.line, m.mu.mended
}

// line is a machine's connections to the cluster, all in one: a fault of the
// machine is all that breaks them.
type line struct {
	dead   chan struct{} // closed when nothing comes through any more
	broken chan struct{} // closed when both sides know

	mu struct {
		sync.Mutex
		timer  *time.Timer // from the cut to the break
		onEnd  map[uint64]func()
		lastID uint64
	}
}

func newLine() *line {
	l := &line{dead: make(chan struct{}), broken: make(chan struct{})}
	l.mu.onEnd = map[uint64]func(){}
	return l
}

// cut lets nothing through any more. The machine calls it once, under its mutex.
func (l *line) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !chans.IsClosed(l.dead) {
		close(l.dead)
		l.mu.timer = time.AfterFunc(stall, l.end)
	}
}

// end breaks the line, and what stands on it.
func (l *line) end() {
	l.mu.Lock()
	if l.isBroken() {
		l.mu.Unlock()
		return
	}
	if !chans.IsClosed(l.dead) {
		close(l.dead)
	}
	if l.mu.timer != nil {
		l.mu.timer.Stop()
	}
	close(l.broken)
	ends := l.mu.onEnd
	l.mu.onEnd = nil
	l.mu.Unlock()
	for _, end := range ends {
		end()
	}
}

// attach has end called when the line breaks, at once if it has broken, unless
// detach is called before. end must not block.
func (l *line) attach(end func()) (detach func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isBroken() {
		end()
		return func() {}
	}
	l.mu.lastID++
	id := l.mu.lastID
	l.mu.onEnd[id] = end
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.mu.onEnd, id)
	}
}

func (l *line) isDead() bool   { return chans.IsClosed(l.dead) }
func (l *line) isBroken() bool { return chans.IsClosed(l.broken) }

// tether is the context of a call at its member: it ends when the caller hangs
// up, and by callctx.ErrConnectionLost when the caller is lost. Package context
// has none that ends with an error of our choice, and can outlive its parent.
type tether struct {
	context.Context // has the caller's values, and the cause of the end
	cancel          context.CancelCauseFunc
	done            chan struct{} // closed with the end

	mu struct {
		sync.Mutex
		err error
	}
}

func newTether(caller context.Context) *tether {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(caller))
	return &tether{Context: ctx, cancel: cancel, done: make(chan struct{})}
}

func (t *tether) Done() <-chan struct{} { return t.done }

func (t *tether) Err() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.mu.err
}

func (t *tether) end(err, cause error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.err == nil {
		t.mu.err = err
		t.cancel(cause)
		close(t.done)
	}
}

// lose ends the call of a caller that is lost.
func (t *tether) lose() { t.end(context.Canceled, callctx.ErrConnectionLost) }
