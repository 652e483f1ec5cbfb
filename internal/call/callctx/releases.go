package callctx

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/shutdown"
)

const (
	// ReleaseWait is how long the phase shutdown.Releasing lasts at most.
	ReleaseWait = 3 * time.Second
	releasePoll = 2 * time.Millisecond

	// maxEarly bounds the releases that outlast their callers. Under a higher load, entries are shared
	// anyway, and a goroutine for each release costs more than it saves.
	maxEarly = 16
)

// Releases knows the work under a client's locks, and its calls of Release. So a member or a client that
// closes can let those finish. The zero value is ready, and its methods may be called concurrently.
type Releases struct {
	shutdown.State // of the client

	mu    sync.Mutex
	open  map[any]context.Context // nil, or the context of lasting work, whose release is due only when that has ended
	early map[any]bool            // the keys of those that may outlast their callers
	// earlyCount is the length of early, for readers without the mutex.
	earlyCount atomic.Int32
}

// ReleasesKey is the key under which the context of a hold has the Releases of its client.
type ReleasesKey struct{}

// ReleasesOf is nil unless a client of this module has made the hold.
func ReleasesOf(hold context.Context) *Releases {
	r, _ := hold.Value(ReleasesKey{}).(*Releases)
	return r
}

// Draining is closed when the client reaches that phase. It is nil on nil.
func (r *Releases) Draining() <-chan struct{} {
	if r == nil {
		return nil
	}
	return r.Until(shutdown.Draining).Done()
}

// Releaser is a client that has Releases.
type Releaser interface{ Releases() *Releases }

// IsDirect reports whether a client is one of this module, without a wrapper. No wrapper inherits Releases.
func IsDirect(client any) bool {
	_, direct := client.(Releaser)
	return direct
}

// Expect notes a release, or work that ends with one, until Done is called with the same pointer. Both do nothing on nil.
func (r *Releases) Expect(key any) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expectLocked(key)
}

func (r *Releases) expectLocked(key any) {
	if r.open == nil {
		r.open, r.early = map[any]context.Context{}, map[any]bool{}
	}
	r.open[key] = nil
}

// markLasting is for work that runs until it is told to stop. A Close waits for it only after that.
// The work's context is the key under which it was expected.
func (r *Releases) markLasting(work context.Context) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, isExpected := r.open[work]; isExpected {
		r.open[work] = work
	}
}

// HasRoomForEarly reports whether BeginEarly is worth a try. It is cheap, and true on nil.
func (r *Releases) HasRoomForEarly() bool { return r == nil || r.earlyCount.Load() < maxEarly }

// BeginEarly is Expect for a release that may outlast its caller. It reports false, and notes nothing,
// if too many do so, or if the client is closing.
func (r *Releases) BeginEarly(key any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.HasRoomForEarly() || r.HasReached(shutdown.Draining) {
		return false
	}
	r.expectLocked(key)
	r.early[key] = true
	r.earlyCount.Add(1)
	return true
}

// Done says that the release has been tried.
func (r *Releases) Done(key any) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.early[key] {
		delete(r.early, key)
		r.earlyCount.Add(-1)
	}
	delete(r.open, key)
}

// Await takes the client through Draining, which ends with the last [Run], and Releasing. It returns early
// when ended is closed. A further call only waits for the first.
func (r *Releases) Await(ended <-chan struct{}) {
	if !r.Enter(shutdown.Draining) {
		awaitEither(r.Until(shutdown.Released).Done(), ended)
		return
	}
	for key := range r.snapshot() {
		if run, ok := key.(*Run); ok {
			awaitEither(run.Done(), ended)
		}
	}
	r.AwaitWork(ended)
}

// AwaitWork is Await without the time to drain. It returns when the work that has a lock now has released it,
// and after ReleaseWait at the latest. Calls that begin later are not waited for, so a steady load delays nothing.
func (r *Releases) AwaitWork(ended <-chan struct{}) {
	if !r.Enter(shutdown.Releasing) {
		awaitEither(r.Until(shutdown.Released).Done(), ended)
		return
	}
	defer r.Enter(shutdown.Released)
	open, limit := r.snapshot(), time.Now().Add(ReleaseWait)
	if len(open) > 0 {
		time.Sleep(releasePoll) // a cancellation closes a context before its children
		r.awaitDue(r.snapshot(), limit, ended)
	}
}

func awaitEither(a, b <-chan struct{}) {
	select {
	case <-a:
	case <-b:
	}
}

// AwaitEarly waits for the releases that have outlasted their callers, for ReleaseWait at most, or until ended
// is closed. It is for one of several clients that share these releases, and returns at once if Await has had that task.
func (r *Releases) AwaitEarly(ended <-chan struct{}) {
	if r.HasReached(shutdown.Draining) {
		return
	}
	early := map[any]context.Context{}
	r.mu.Lock()
	for key := range r.early {
		early[key] = nil
	}
	r.mu.Unlock()
	r.awaitDue(early, time.Now().Add(ReleaseWait), ended)
}

func (r *Releases) awaitDue(known map[any]context.Context, limit time.Time, ended <-chan struct{}) {
	for r.anyDue(known) && time.Now().Before(limit) && !chans.IsClosed(ended) {
		time.Sleep(releasePoll)
	}
}

func (r *Releases) snapshot() map[any]context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.open)
}

func (r *Releases) anyDue(known map[any]context.Context) bool {
	for key := range known {
		r.mu.Lock()
		lasting, isOpen := r.open[key]
		r.mu.Unlock()
		if !isOpen {
			delete(known, key)
		} else if lasting == nil || lasting.Err() != nil {
			return true
		}
	}
	return false
}

// AwaitReleases is Releases.Await for the client of a member.
func AwaitReleases(client any, ended <-chan struct{}) {
	if c, ok := client.(Releaser); ok {
		c.Releases().Await(ended)
	}
}

// SkipReleases is for the client of a member that ends at once. Its Close then waits for no release.
func SkipReleases(client any) {
	if c, ok := client.(Releaser); ok {
		c.Releases().Enter(shutdown.Released)
	}
}
