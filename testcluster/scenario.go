package testcluster

import (
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/lockcheck"
	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

const (
	// scenarioTick makes virtual time cheaper than the tick of New does.
	scenarioTick = 100 * time.Millisecond
	// retryMargin is the time that a service gets for its retries after the faults.
	retryMargin = 10 * time.Second
)

// phase is how far a Run has come.
type phase int

const (
	starting   phase = iota
	faulting         // from the first fault on
	recovering       // all faults are healed
	checking
	stopped
)

// A Scenario is one run of [Explore], with one seed. Call Go, Invariant, OnRecovered and then Run from the
// test's goroutine. The other methods may be called from any goroutine.
type Scenario struct {
	*exploration
	*trial
	t        *testing.T
	cluster  *Cluster
	sessions *sqldriver.Sessions
	network  httpNetwork
	outside  *httpHost       // the test's own
	dialer   *sqldriver.Pool // the test's own

	started   atomic.Bool
	serve     func(context.Context, *Process) error
	loads     []func(context.Context)
	checks    []func()
	exits     sync.WaitGroup
	ofTest    sync.Map // by goroutine: true for the test's own, false for the first of a process
	refusedTo sync.Map // what the timeline has of the refusals
	cycle     atomic.Pointer[waitCycle]

	invariants  []func() error
	checking    sync.Mutex // held during them
	inInvariant atomic.Bool

	mu        sync.Mutex
	processes []*Process         // all that were ever started
	holders   map[string]holding // by lock
	granted   bool
	grants    []*lockGrant
	calls     []*lockCall           // those that are under way
	worked    map[site]time.Time    // the last step of a lock holder
	unlocked  map[site]unlockedStep // the last step of another process
	covered   *coverage
	phase     phase
	ttl       time.Duration  // the longest that the service uses
	absent    map[*turn]bool // faults cannot expect these steps to come
	faultsEnd time.Time
	traps     []*trap
	faults    int             // those that last now, except rolling restarts
	recovered time.Time       // when the healed faults no longer block a lock
	rows      *lockcheck.Rows // nil without CheckLocks
	order     lockcheck.Order
}

func newScenario(t *testing.T, e *exploration, tr *trial) *Scenario {
	s := &Scenario{exploration: e, trial: tr, t: t, holders: map[string]holding{}, worked: map[site]time.Time{}, covered: e.total}
	s.unlocked, s.absent = map[site]unlockedStep{}, map[*turn]bool{}
	s.sessions = sqldriver.NewSessions(e.real)
	if e.cfg.checkLocks {
		s.rows = lockcheck.NewRows(e.cfg.exempt)
	}
	if tr.kind != randomTrial {
		s.covered = newCoverage()
	}
	s.cluster = New(&clusterTB{TB: t}, 3, WithSeed(s.seed), func(c *Cluster) { c.tick = scenarioTick })
	s.network.refuse = s.refuse
	s.outside = s.network.add(testName, nil, newMachine())
	s.dialer = s.sessions.NewDialer(s.testAsOwner())
	t.Cleanup(s.sessions.Wait)
	t.Cleanup(s.dialer.Disconnect)
	t.Cleanup(s.outside.close)
	return s
}

// Run runs a service as n processes, each of which calls serve with its own client. Each restart
// calls serve again, with a new Process. Run goes through these phases:
//
//  1. It injects faults (see [Fault]), up to two at a time. Half of them occur at a write or
//     commit under a lock. Most others occur just before or just after the step that has had the
//     fewest of their kind, including the steps at startup. The rest occur at random times.
//  2. It ends all faults, and lets the service run undisturbed for two TTLs and 10 s.
//  3. It calls the functions of [Scenario.OnRecovered], while the service still runs.
//  4. It stops each process gracefully: it cancels ctx, waits for serve, and then closes the
//     process's client.
//
// Here and for the faults, "TTL" means the longest TTL that the service has been granted. A TTL
// above 10 minutes counts only if [WithDuration] is at least as long.
//
// # Failures
//
// At a graceful stop, serve may return nil, the context's error or http.ErrServerClosed, even with
// other errors joined to them. If it returns nil earlier, its process has finished, and is not
// restarted. The result of a killed process is ignored.
//
// The test fails if serve returns any other error (but see [WithRestarts]), panics, leaks a
// goroutine, or has not returned 5 minutes after ctx was cancelled. A process may leave goroutines
// behind if it is killed, is restarted after an error, or is replaced during its start. The test also fails if no lock was
// ever granted. A fault of another process can delay a graceful stop. So during a fault and for two
// TTLs after it, a stop may take longer, or return any error. A rolling restart does not count as a
// fault for this rule. The work must also resume after the faults; see [Explore].
//
// # Deadlocks
//
// The test fails if holders wait for each other, and the report names the cycle. A wait with a
// deadline or client.WithWait is never part of a deadlock. Faults spare the processes of any other
// cycle, and it is a deadlock if it has not ended after 10 minutes.
//
// It is also a deadlock if it lasts until the test's own HTTP or gRPC call hangs up.
// A limit that the wait does not show, such as client.WithMaxHold or a timer that cancels the
// context, must end the cycle before that. gRPC passes a caller's deadline on to the service, where
// it limits the wait, so let the test cancel its gRPC calls instead.
//
// A holder counts as waiting if the wait has the context of its hold. It also does if the goroutine
// that took the lock waits, until a step uses that context.
func (s *Scenario) Run(n int, serve func(ctx context.Context, p *Process) error) {
	s.t.Helper()
	s.requireSetup("Run", serve != nil)
	if n < 1 {
		s.t.Fatalf("testcluster: Run needs at least 1 process, not %d", n)
	}
	s.started.Store(true)
	s.serve, s.ran, s.faultsEnd = serve, !s.t.Failed(), time.Now().Add(s.faultDuration())
	defer s.watch()()
	defer s.stopProcesses()
	for index := range n {
		s.startProcess(index, "starts")
	}
	loading, cancelLoads := context.WithCancel(context.WithValue(context.Background(), loadKey{}, true))
	for _, fn := range s.loads {
		load := newService(loading, s.t, "a function passed to Scenario.Go")
		go load.run(func(ctx context.Context) error {
			s.ofTest.Store(ownGoroutine(), true)
			fn(ctx)
			return nil
		})
		defer load.stop()
	}
	defer cancelLoads() // all at once, because one may wait for another

	if s.kind == baselineTrial {
		s.observeBaseline()
		s.awaitCycle()
		s.t.SkipNow() // the test's checks may expect faults
	}
	if s.injectFaults(); !s.t.Failed() {
		s.checkRecovery()
	}
}

// watch looks for deadlocks, hangs and steps without a process, until stop is called.
func (s *Scenario) watch() (stop func()) {
	runningScenarios.Store(ownBubble(), s)
	s.ofTest.Store(ownGoroutine(), true)
	s.pulse.beat()
	s.pulse.running.Store(true)
	ctx, cancel := context.WithCancel(context.Background())
	go s.watchForDeadlocks(ctx)
	return func() {
		cancel()
		s.pulse.running.Store(false)
	}
}

func (s *Scenario) enter(next phase) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.phase = next
}

// recoveryTime has two TTLs, because a dead holder's lock may go to a dead waiter.
func (s *Scenario) recoveryTime() time.Duration { return 2*s.longestTTL() + retryMargin }

func (s *Scenario) checkRecovery() {
	s.t.Helper()
	healed := time.Now()
	if len(s.struck) > 0 {
		s.enter(recovering)
		s.timeline.add(event{level: faultLevel, text: "all faults are healed"})
	}
	time.Sleep(s.recoveryTime())
	s.enter(checking)
	recovered := time.Now().Add(-retryMargin)
	s.awaitCycle()
	s.runChecks(healed)
	s.checkProgress(recovered)
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.granted {
		if !s.covered.stepped {
			s.t.Log("testcluster: " + noStepGap)
		}
		s.t.Error("testcluster: no lock was ever granted, so this run did not test any locking. " +
			"Check that the service uses Process.Client. If it locks only on request, send requests with Scenario.Go. If it locks rarely, lengthen the run with WithDuration")
	}
}

// Go registers fn to run in its own goroutine during Run, for example to send requests or to
// monitor the service. No faults are injected into fn. Run cancels ctx and waits for fn before it
// stops the processes.
func (s *Scenario) Go(fn func(ctx context.Context)) {
	s.t.Helper()
	s.requireSetup("Go", fn != nil)
	s.loads = append(s.loads, fn)
}

// OnRecovered registers a function that Run calls after all faults are healed and the locks of dead
// processes have expired. The service runs undisturbed until check returns, so check can sleep and
// expect progress. If check fails, the report also lists the work that had stopped before it.
func (s *Scenario) OnRecovered(check func()) {
	s.t.Helper()
	s.requireSetup("OnRecovered", check != nil)
	s.checks = append(s.checks, check)
}

// Processes returns the processes that a load balancer would list, oldest first: those that have
// neither exited nor been told to stop. Some may be paused or disconnected. During restarts, the
// list may be empty.
func (s *Scenario) Processes() []*Process {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.processes), (*Process).stopping)
}

// HTTPClient returns an HTTP client for the test's own requests. It can reach only "http://" +
// Process.Addr().
func (s *Scenario) HTTPClient() *http.Client { return s.outside.client }

// Dial is like [Process.Dial], for the test's own connections.
func (s *Scenario) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return s.outside.dial(ctx, "tcp", addr)
}

// Seed returns the seed, for the test's own random choices.
func (s *Scenario) Seed() uint64 { return s.seed }

func (s *Scenario) requireSetup(method string, hasFunc bool) {
	s.t.Helper()
	if s.started.Load() {
		s.t.Fatalf("testcluster: %s is called after Run has begun: call Run once, and last", method)
	}
	if !hasFunc {
		s.t.Fatalf("testcluster: the function passed to %s is nil", method)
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
	s.enter(stopped)
	s.timeline.add(event{level: faultLevel, text: "the service is stopped"})
	for _, p := range s.Processes() {
		p.service.cancel()
	}
	s.exits.Wait()
	s.noteEnds()
	s.sessions.Wait()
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
