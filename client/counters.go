package client

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/metrics"
)

// counters is the Metrics of one client.
type counters struct {
	mu struct {
		sync.Mutex
		operations map[string]*operation
	}
	redirects, locksLost, shed atomic.Uint64
	connections                atomic.Int64
}

var _ Metrics = (*counters)(nil)

// operation is what is counted of one operation. Latencies are observed apart
// from the calls' ends, so that they have a count of their own.
type operation struct {
	OperationMetrics
	durations metrics.Histogram
}

func newCounters() *counters {
	c := new(counters)
	c.mu.operations = map[string]*operation{}
	return c
}

// ended counts a call that took d. c is nil if metrics are off.
func (c *counters) ended(name string, ok bool, d time.Duration) {
	if c == nil {
		return
	}
	c.count(name, func(o *operation) {
		o.end(ok)
		o.observe(d)
	})
}

func (c *counters) count(name string, add func(*operation)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.mu.operations[name]
	if o == nil {
		o = new(operation)
		c.mu.operations[name] = o
	}
	add(o)
}

func (o *operation) end(ok bool) {
	o.Requests++
	if ok {
		o.Successes++
	} else {
		o.Failures++
	}
}

func (o *operation) observe(d time.Duration) {
	o.durations.Observe(d)
	o.Latency += min(d, math.MaxInt64-max(o.Latency, 0))
	o.MaxLatency = max(o.MaxLatency, d)
}

// get returns the counts of an operation, zero if it was never counted.
func (c *counters) get(name string) operation {
	c.mu.Lock()
	defer c.mu.Unlock()
	if o := c.mu.operations[name]; o != nil {
		return *o
	}
	return operation{}
}

func (c *counters) IncrSuccess(name string) { c.count(name, func(o *operation) { o.end(true) }) }
func (c *counters) IncrFailure(name string) { c.count(name, func(o *operation) { o.end(false) }) }
func (c *counters) IncrRetry(name string)   { c.count(name, func(o *operation) { o.Retries++ }) }

func (c *counters) ObserveLatency(name string, d time.Duration) {
	c.count(name, func(o *operation) { o.observe(d) })
}

func (c *counters) IncrShed()                      { c.shed.Add(1) }
func (c *counters) IncrLeaderRedirect()            { c.redirects.Add(1) }
func (c *counters) GetLeaderRedirectCount() uint64 { return c.redirects.Load() }
func (c *counters) SetConnectionCount(count int)   { c.connections.Store(int64(count)) }
func (c *counters) GetConnectionCount() int        { return int(c.connections.Load()) }

func (c *counters) GetRequestCount(name string) uint64 { return c.get(name).Requests }
func (c *counters) GetSuccessCount(name string) uint64 { return c.get(name).Successes }
func (c *counters) GetFailureCount(name string) uint64 { return c.get(name).Failures }
func (c *counters) GetRetryCount(name string) uint64   { return c.get(name).Retries }

func (c *counters) GetSuccessRate(name string) float64 {
	o := c.get(name)
	if o.Requests == 0 {
		return 0
	}
	return float64(o.Successes) / float64(o.Requests)
}

func (c *counters) GetAverageLatency(name string) time.Duration {
	o := c.get(name)
	if o.durations.Count == 0 {
		return 0
	}
	if o.Latency == math.MaxInt64 {
		return time.Duration(o.durations.Seconds / float64(o.durations.Count) * float64(time.Second))
	}
	return o.Latency / time.Duration(o.durations.Count)
}

func (c *counters) GetMaxLatency(name string) time.Duration { return c.get(name).MaxLatency }

func (c *counters) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.mu.operations)
	c.redirects.Store(0)
	c.connections.Store(0)
	c.locksLost.Store(0)
	c.shed.Store(0)
}

func (c *counters) Snapshot() MetricsSnapshot {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := MetricsSnapshot{
		Operations:      make(map[string]OperationMetrics, len(c.mu.operations)),
		LeaderRedirects: c.redirects.Load(),
		Connections:     c.GetConnectionCount(),
	}
	for name, o := range c.mu.operations {
		s.Operations[name] = o.OperationMetrics
	}
	return s
}

// Measured implements metrics.ClientSource. The interface Metrics cannot get new
// methods: users have mocks of it.
func (c *counters) Measured() metrics.Client {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := metrics.Client{LocksLost: c.locksLost.Load(), AcquiresShed: c.shed.Load(), Calls: make(map[string]metrics.Histogram, len(c.mu.operations))}
	for name, o := range c.mu.operations {
		m.Calls[name] = o.durations
	}
	return m
}
