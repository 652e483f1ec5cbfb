package testcluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime/pprof"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/peer"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

// restartDelay is how long the supervisor of WithRestarts waits.
const restartDelay = time.Second

// Process is one run of a service in a Scenario, from its start to its stop or kill.
// Its methods may be called concurrently.
type Process struct {
	scenario *Scenario
	name     string
	index    int
	locks    *processClient
	host     *httpHost
	service  *service
	exited   chan struct{} // closed when its function has returned, and its client is closed
	label    string        // of its goroutines
	replaced atomic.Bool

	// The scenario's mutex guards the rest.
	dice        *rand.Rand
	fault       *injection      // the one that it suffers, or nil
	storeFailed bool            // a fault has broken a connection to the database
	failed      bool            // it has returned an error, and is restarted
	worked      bool            // it has made a step that repeats, under a lock
	lifetime    time.Duration   // until it was told to stop
	dialer      *sqldriver.Pool // nil before DialPostgreSQL
	*past                       // a pointer keeps Process comparable
}

// past is what a process has done.
type past struct {
	firstSteps map[*turn]time.Duration // since its last fault
	grants     map[int64]*lockGrant    // all that it has had, by token
	held       []*lockGrant            // for CheckLocks: those that it has not released, even if they have expired
}

// Name returns "p1", "p2" and so on. A restarted process has a new name.
func (p *Process) Name() string { return p.name }

// Index returns the process's index, from 0 to n-1, among the n processes of Run. A replacement has
// the index of the process that it replaces. In a rolling restart, both may run for a moment.
func (p *Process) Index() int { return p.index }

// Client returns the process's lock client.
func (p *Process) Client() client.Client { return p.locks }

// Addr returns the host and port of Listener. A restarted process has a new address.
func (p *Process) Addr() string { return p.host.addr.String() }

// Listener returns an in-memory listener for Addr. Its address and those of its connections are a
// *net.TCPAddr, with a reserved IP address that only the scenario's own clients can reach. If an http.Server or grpc.Server serves it, the
// contexts of its requests can be passed to [Step]. The listener and its connections are closed
// when the process exits.
func (p *Process) Listener() net.Listener { return p.host }

// HTTPClient returns an HTTP client that can reach only the scenario's processes. Faults at either
// end affect its requests.
func (p *Process) HTTPClient() *http.Client { return p.host.client }

// Dial connects to the Addr of a process. Faults at either end affect the connection. For gRPC,
// pass it to grpc.WithContextDialer, and use the target "passthrough:///" + Addr.
func (p *Process) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return p.host.dial(ctx, "tcp", addr)
}

// Running reports whether the process is neither paused nor dead. Go cannot freeze or kill
// goroutines, so a check that inspects the state of processes must skip those that are not running.
func (p *Process) Running() bool { return !p.dead() && p.locks.machine.paused() == nil }

func (p *Process) dead() bool     { return p.host.life.Err() != nil }
func (p *Process) stopping() bool { return p.service.ctx.Err() != nil }

type processKey struct{}

// processOf returns the process that a context belongs to, or nil. A handler belongs to its
// server, even if that has no BaseContext.
func processOf(ctx context.Context) *Process {
	if p, ok := ctx.Value(processKey{}).(*Process); ok {
		return p
	}
	return serverAddrOf(ctx).process
}

// serverAddrOf returns the local address of the connection that has brought a request.
func serverAddrOf(ctx context.Context) httpAddr {
	addr := httpAddrOf(ctx.Value(http.LocalAddrContextKey))
	if caller, ok := peer.FromContext(ctx); ok && addr.process == nil {
		addr = httpAddrOf(caller.LocalAddr)
	}
	return addr
}

func (s *Scenario) startProcess(index int, note string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.phase == stopped {
		return
	}
	name := fmt.Sprint("p", len(s.processes)+1)
	p := &Process{scenario: s, name: name, index: index, dice: dice(s.seed, "process", name), exited: make(chan struct{})}
	p.past = &past{firstSteps: map[*turn]time.Duration{}, grants: map[int64]*lockGrant{}}
	p.locks = &processClient{s.cluster.ClientOn(index % len(s.cluster.members.list())), p}
	p.host = s.network.add(name, p, p.locks.machine)
	ctx, label := newLabel(context.WithValue(context.Background(), processKey{}, p), name)
	p.service, p.label = newService(ctx, s.t, "process "+name), label
	p.service.disturbedSince = s.disturbedSince
	s.processes = append(s.processes, p)
	s.timeline.add(event{who: name, text: note})
	go p.service.run(func(ctx context.Context) error {
		s.ofTest.Store(ownGoroutine(), false)
		pprof.SetGoroutineLabels(ctx)
		p.delay(callLatency)
		return p.supervise(s.serve(ctx, p))
	})
	s.exits.Go(p.exit)
}

// replace starts one successor, even if a rollout and the supervisor both ask for it.
func (s *Scenario) replace(old *Process) {
	if !old.replaced.Swap(true) {
		s.startProcess(old.index, "starts in place of "+old.name)
	}
}

// supervise returns the result of the process, or nil if it restarts the process because of it.
func (p *Process) supervise(err error) error {
	s := p.scenario
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil || p.stopping() || s.phase != faulting && s.phase != recovering:
		return err
	case !s.cfg.restarts && !p.storeFailed: // a service may well exit when its database fails
		return fmt.Errorf("%w (if a supervisor restarts your service, use WithRestarts)", err)
	}
	p.failed = true
	s.timeline.add(event{who: p.name, text: fmt.Sprintf("exits with the error %.200q", err)})
	s.exits.Go(func() {
		<-p.exited
		time.Sleep(restartDelay)
		s.replace(p)
	})
	return nil
}

// exit cleans up after the process, whatever ends it.
func (p *Process) exit() {
	defer close(p.exited)
	begun := time.Now()
	<-p.service.ctx.Done()
	p.noteLifetime(begun)
	p.service.stop()
	p.locks.machine.waitWhilePaused()
	p.host.close()
	_ = p.locks.Close() // always nil
}

// kill cuts the process off before it cancels its context, so that it can release nothing.
func (p *Process) kill() {
	p.service.killed.Store(true)
	p.locks.Cut()
	line, _ := p.locks.machine.currentLine()
	line.end()
	p.host.close()
	p.service.cancel()
}

// delay sleeps for a seeded time up to limit. Goroutines that wake at different instants run in
// the same order each time, and a loop without a sleep of its own lets virtual time pass.
func (p *Process) delay(limit time.Duration) { time.Sleep(p.latency(limit)) }

func (p *Process) latency(limit time.Duration) time.Duration {
	p.scenario.pulse.beat()
	p.scenario.mu.Lock()
	defer p.scenario.mu.Unlock()
	return between(p.dice, time.Millisecond, limit)
}

func between(dice *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(dice.Float64()*float64(most-least))
}
