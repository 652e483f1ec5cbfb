package schedule

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/inflight"
	"github.com/raftlock/raftlock/internal/base/loglimit"
)

// The jobs of one client have at most so many calls under way. Without a bound, thousands of jobs
// that are due together would delay the renewals of all holders.
const (
	// maxLooks counts calls without the job's lock. It is small, so that begun runs go first.
	maxLooks = 32
	maxRuns  = 192
	// maxWatches counts the waits for another instance's run. Further jobs poll.
	maxWatches = 256
)

// groups has the group of each client that runs jobs. Calls of Run have nothing else in common.
var groups inflight.Keyed[any, *group]

// group is what the jobs of one client share: a bound on their calls, and one watch of their controls.
type group struct {
	client               client.RaftLockClient
	looks, runs, watches slots
	starts               slots            // see awaitTurn
	warnings             loglimit.Limiter // after an outage, all jobs have skipped something
	failures             loglimit.Limiter // in an outage of their database, all runs fail

	mu      sync.Mutex
	jobs    map[string][]chan<- struct{} // by name
	pattern string                       // matches all their names
	stop    func()                       // ends the watch, and waits for that
}

// slots is a semaphore.
type slots chan struct{}

func (s slots) do(ctx context.Context, call func() error) error {
	select {
	case s <- struct{}{}:
		defer s.free()
		return call()
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s slots) free() { <-s }

// joinGroup has a value sent to wake whenever a control of the job may have changed, until leave is called.
func joinGroup(ctx context.Context, c client.RaftLockClient, name string, wake chan<- struct{}) (_ *group, leave func()) {
	key := any(c)
	if !reflect.ValueOf(c).Comparable() {
		key = wake // the job is a group of its own
	}
	g, forget := groups.Enter(key, func() *group {
		return &group{
			client: c, jobs: map[string][]chan<- struct{}{}, stop: func() {},
			looks: make(slots, maxLooks), runs: make(slots, maxRuns), watches: make(slots, maxWatches), starts: make(slots, maxRuns),
		}
	})
	g.add(ctx, name, wake)()
	return g, func() {
		g.remove(name, wake)()
		forget()
	}
}

// add starts a wider watch if the job needs one. The caller stops the old one, without the mutex.
func (g *group) add(ctx context.Context, name string, wake chan<- struct{}) (stopOld func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.jobs[name] = append(g.jobs[name], wake)
	pattern := widen(g.pattern, name)
	if pattern == g.pattern {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var running sync.WaitGroup
	running.Go(func() { watchControls(ctx, g.client, pattern, g.wake) })
	stopOld, g.stop, g.pattern = g.stop, func() { cancel(); running.Wait() }, pattern
	return stopOld
}

// remove leaves it to the caller to stop the watch after the last job.
func (g *group) remove(name string, wake chan<- struct{}) (stop func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.jobs[name] = slices.DeleteFunc(g.jobs[name], func(c chan<- struct{}) bool { return c == wake }); len(g.jobs[name]) == 0 {
		delete(g.jobs, name)
	}
	if stop = func() {}; len(g.jobs) == 0 {
		stop, g.stop, g.pattern = g.stop, stop, ""
	}
	return stop
}

// count returns how many calls of Run have this name.
func (g *group) count(name string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.jobs[name])
}

// wake wakes the jobs of a name, or all jobs for "*".
func (g *group) wake(name string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	jobs := g.jobs[name]
	if name == "*" {
		jobs = slices.Concat(slices.Collect(maps.Values(g.jobs))...)
	}
	for _, wake := range jobs {
		select {
		case wake <- struct{}{}:
		default:
		}
	}
}

// widen returns a pattern that also matches name. It keeps their common beginning, so that a
// member need not search all its locks.
func widen(pattern, name string) string {
	if pattern == "" || pattern == name {
		return name
	}
	prefix := strings.TrimSuffix(pattern, "*")
	for !strings.HasPrefix(name, prefix) || !utf8.ValidString(prefix) {
		prefix = prefix[:len(prefix)-1]
	}
	return prefix + "*"
}
