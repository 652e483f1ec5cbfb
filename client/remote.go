package client

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
)

// remote is the Client that Dial returns: it talks to a cluster over the
// network. It has no goroutine of its own but gRPC's, and those for withdrawals and
// look-ups under way, for members at which calls wait, and for connections that are closed.
type remote struct {
	cfg       Config
	clock     clock.Clock
	policy    atomic.Pointer[RetryPolicy]
	metrics   *counters // nil when off
	endpoints *endpoints

	usualTTL atomic.Int64 // the cluster's default TTL, as the last member told it; 0 if none has

	withdrawals withdrawal.Tracker
	withdrawing chan struct{} // has a token for each withdrawal on the urgent lane
	copying     chan struct{} // likewise for their copies at Close: a silent member may keep all of those tokens

	// life ends with the client, and with it every call; afterlife, a bounded
	// time later, ends the withdrawals of those calls. busy ends with the last of both, after Close.
	life, afterlife, busy          context.Context
	endLife, endAfterlife, endBusy context.CancelFunc

	mu struct {
		sync.Mutex
		closed  bool
		running int // calls and withdrawals
	}
	halfway chan struct{} // closed when half of closeGrace is over
	gone    chan struct{} // closed when the first Close returns
}

var _ Client = (*remote)(nil)

const (
	// closeGrace is how long Close waits for withdrawals; closeForce how long
	// for the connections to be closed and for what ends with them.
	closeGrace = 2 * time.Second
	closeForce = time.Second
)

func newRemote(cfg Config, lookup lookupFunc) (*remote, error) {
	c := &remote{cfg: cfg, clock: clock.Clock{}.Shared(), halfway: make(chan struct{}), gone: make(chan struct{})}
	c.withdrawing = make(chan struct{}, urgentWithdrawals)
	c.copying = make(chan struct{}, urgentCopies)
	c.life, c.endLife = context.WithCancel(context.Background())
	c.afterlife, c.endAfterlife = context.WithCancel(context.Background())
	c.busy, c.endBusy = context.WithCancel(context.Background())
	tap := &wiretap{changed: func(int) {}}
	if cfg.EnableMetrics {
		c.metrics = newCounters()
		tap.changed = c.metrics.SetConnectionCount
	}
	c.SetRetryPolicy(cfg.RetryPolicy)
	var err error
	c.endpoints, err = newEndpoints(&c.cfg, tap, lookup)
	if err != nil {
		c.endLife()
		c.endAfterlife()
		return nil, err
	}
	return c, nil
}

// Clock is the time that this client lives by.
func (c *remote) Clock() clock.Clock { return c.clock }

// Logger is Config.Logger, for Lead.
func (c *remote) Logger() *slog.Logger { return c.cfg.Logger }

// hearDefaultTTL takes in a header. A member of an earlier build sends none.
func (c *remote) hearDefaultTTL(header string) {
	if ttl, err := time.ParseDuration(header); err == nil && ttl > 0 {
		c.usualTTL.Store(int64(ttl))
	}
}

func (c *remote) tellDefaultTTL(ctx context.Context) {
	callctx.TellDefaultTTL(ctx, time.Duration(c.usualTTL.Load()))
}

// begin counts a call in, unless the client is closed; end counts it out.
func (c *remote) begin() *failure {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed {
		return closedBefore()
	}
	c.mu.running++
	return nil
}

// beginAnother is begin for who has a call under way. It also works after Close.
func (c *remote) beginAnother() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.running++
}

// beginUnlessDrained is begin, but also works while Close waits for other calls.
func (c *remote) beginUnlessDrained() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.closed && c.mu.running == 0 {
		return false
	}
	c.mu.running++
	return true
}

func (c *remote) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.running--
	if c.mu.closed && c.mu.running == 0 {
		c.endBusy()
	}
}

// Close ends the calls that are under way, gives the withdrawals of those that
// may have been applied a moment, and closes the connections.
func (c *remote) Close() error {
	c.mu.Lock()
	first := !c.mu.closed
	c.mu.closed = true
	if c.mu.running == 0 {
		c.endBusy()
	}
	c.mu.Unlock()
	if !first {
		<-c.gone // not a sync.Once: a wait for its mutex stops the time in a synctest bubble
		return nil
	}
	defer close(c.gone)
	c.endLife()
	pause(c.busy, c.clock, closeGrace/2)
	close(c.halfway)
	pause(c.busy, c.clock, closeGrace/2)
	c.endAfterlife()
	closing, closed := context.WithCancel(context.Background())
	go func() { // gRPC may take seconds for a connection whose other side reads nothing
		c.endpoints.close()
		<-c.busy.Done()
		closed()
	}()
	pause(closing, c.clock, closeForce)
	return nil
}

// SetRetryPolicy governs the repeats of calls that begin after it.
func (c *remote) SetRetryPolicy(policy RetryPolicy) {
	policy.RetryableErrors = slices.Clone(policy.RetryableErrors)
	c.policy.Store(&policy)
}

// GetMetrics returns the counters of this client, nil when they are off.
func (c *remote) GetMetrics() Metrics {
	if c.metrics == nil {
		return nil // not a Metrics around a nil pointer
	}
	return c.metrics
}

// CountLostLock implements metrics.LossCounter.
func (c *remote) CountLostLock() {
	if c.metrics != nil {
		c.metrics.lockLost()
	}
}

// GetLeaderAddress returns the leader that the last answer named.
func (c *remote) GetLeaderAddress() string { return c.endpoints.leader() }

// IsConnected reports whether a connection stands. Before the first call none
// does.
func (c *remote) IsConnected() bool { return c.life.Err() == nil && c.endpoints.connected() }
