package testcluster

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	// scenarioTick makes virtual time cheaper than the tick of New does.
	scenarioTick = 100 * time.Millisecond
	// retryMargin is the time that a service gets for its retries after the faults.
	retryMargin = 10 * time.Second
)

// Scenario is one seed of Explore. Call Go, OnRecovered and then Run from the test's goroutine.
// The other methods may be called from any goroutine.
type Scenario struct {
	t        *testing.T
	cfg      exploreConfig
	seed     uint64
	cluster  *Cluster
	timeline *timeline
	network  httpNetwork
	outside  *httpHost // the test's own

	started atomic.Bool
	serve   func(context.Context, *Process) error
	loads   []func(context.Context)
	checks  []func()
	exits   sync.WaitGroup

	mu        sync.Mutex
	processes []*Process         // all that were ever started
	holders   map[string]holding // by lock
	granted   bool
	stepped   bool
	ttl       time.Duration // the longest that the service uses
	sites     []site        // where faults can expect a step
	traps     []*trap
	faults    int       // those that last now, except rolling restarts
	recovered time.Time // when the healed faults no longer block a lock
}

func newScenario(t *testing.T, cfg exploreConfig, seed uint64, events *timeline) *Scenario {
	s := &Scenario{t: t, cfg: cfg, seed: seed, timeline: events, holders: map[string]holding{}, sites: []site{{}}}
	s.cluster = New(&clusterTB{TB: t}, 3, WithSeed(seed), func(c *Cluster) { c.tick = scenarioTick })
	s.outside = s.network.add(httpAddr{hostPort: "test.invalid:80"}, newMachine())
	t.Cleanup(s.outside.close)
	return s
}

// Run runs a service as n processes, each of which calls serve. It injects faults, heals them,
// lets the service run undisturbed for two TTLs and 10 s, calls the functions of OnRecovered, and
// stops the processes gracefully. Each restart calls serve again, with a new Process.
//
// A graceful stop cancels ctx, waits for serve, and then closes the process's client. serve may
// then return nil, the context's error or http.ErrServerClosed. If it returns nil earlier, its
// process has finished, and is not restarted.
//
// The test fails if a process that was not killed returns any other error, if serve has not
// returned 5 minutes after the end of ctx, and if no lock was ever granted. A fault of another
// process can hold up a graceful stop. So during a fault and for two TTLs after it, a stop may
// take longer, or return any error. A rolling restart is no such fault.
func (s *Scenario) Run(n int, serve func(ctx context.Context, p *Process) error) {
	s.t.Helper()
	s.requireSetup("Run", serve != nil)
	if n < 1 {
		s.t.Fatalf("testcluster: Run needs at least 1 process, not %d", n)
	}
	s.started.Store(true)
	s.serve = serve
	defer s.stopProcesses()
	for index := range n {
		s.startProcess(index, "starts")
	}
	loading, cancelLoads := context.WithCancel(context.Background())
	for _, fn := range s.loads {
		load := newService(loading, s.t, "a function of Scenario.Go")
		go load.run(func(ctx context.Context) error { fn(ctx); return nil })
		defer load.stop()
	}
	defer cancelLoads() // all at once, because one may wait for another

	s.injectFaults()
	if s.t.Failed() {
		return
	}
	s.timeline.add(event{level: faultLevel, text: "all faults are healed"})
	time.Sleep(2*s.longestTTL() + retryMargin) // a dead holder's lock may go to a dead waiter
	for _, check := range s.checks {
		check()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.stepped { // a service without a store is no error
		s.t.Log("testcluster: WARNING: no process has called Step with its own context, so all faults struck at random times, which finds few bugs")
	}
	if !s.granted {
		s.t.Error("testcluster: no lock was ever granted, so this run has shown nothing. " +
			"Let the service use Process.Client, send it requests with Scenario.Go, or give a rare job time with WithDuration")
	}
}

// Go has Run call fn on a goroutine of its own, to send requests or to watch the service. No fault
// strikes fn. Run cancels ctx, and waits for fn, before it stops the processes.
func (s *Scenario) Go(fn func(ctx context.Context)) {
	s.t.Helper()
	s.requireSetup("Go", fn != nil)
	s.loads = append(s.loads, fn)
}

// OnRecovered has Run call check when the faults are over, and the locks of dead processes have
// expired. The service runs undisturbed until check returns, so check can sleep and expect progress.
func (s *Scenario) OnRecovered(check func()) {
	s.t.Helper()
	s.requireSetup("OnRecovered", check != nil)
	s.checks = append(s.checks, check)
}

// Processes returns those that a load balancer would list, the oldest first: all that have neither
// ended nor been told to stop. Some may be paused or cut off. During restarts, there may be none.
func (s *Scenario) Processes() []*Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.processes), (*Process).stopping)
}

// HTTPClient returns the test's own client, which reaches "http://" + Process.Addr() and nothing else.
func (s *Scenario) HTTPClient() *http.Client { return s.outside.client }

// Seed returns the seed, for the test's own random choices.
func (s *Scenario) Seed() uint64 { return s.seed }

func (s *Scenario) requireSetup(method string, hasFunc bool) {
	s.t.Helper()
	if s.started.Load() {
		s.t.Fatalf("testcluster: %s is called after Run has begun: call Run once, and last", method)
	}
	if !hasFunc {
		s.t.Fatalf("testcluster: the function of %s is nil", method)
	}
}

// disturb notes a fault that can hold up any process, because its victim may have a lock.
func (s *Scenario) disturb() (healed func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.faults++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.faults--
		s.recovered = time.Now().Add(2 * s.ttl)
	}
}

func (s *Scenario) disturbedSince(since time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.faults > 0 || s.recovered.After(since)
}

func (s *Scenario) stopProcesses() {
	s.timeline.add(event{level: faultLevel, text: "the service is stopped"})
	for _, p := range s.Processes() {
		p.service.cancel()
	}
	s.exits.Wait()
}

// clusterTB shows a cluster only its own failures. So the members' log does not bury the timeline
// when the service is at fault.
type clusterTB struct {
	testing.TB
	failed atomic.Bool
}

func (c *clusterTB) Failed() bool { return c.failed.Load() }

func (c *clusterTB) Errorf(format string, args ...any) {
	c.failed.Store(true)
	c.TB.Errorf(format, args...)
}

func (c *clusterTB) Fatalf(format string, args ...any) {
	c.Errorf(format, args...)
	c.FailNow()
}
