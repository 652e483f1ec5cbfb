package callctx

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
)

const (
	// ReleaseWait is how long a member or a client that closes waits for the releases that are to come.
	ReleaseWait = 3 * time.Second
	releasePoll = 2 * time.Millisecond

	// maxEarly bounds the releases that outlast their callers. Under a higher load, entries are shared
	// anyway, and a goroutine for each release costs more than it saves.
	maxEarly = 16
)

// Releases knows the work under a client's locks, and its calls of Release. So a member or
// a client that closes can let those finish that are about to free a lock. The zero value is ready, and its
// methods may be called concurrently.
type Releases struct {
	mu      sync.Mutex
	open    map[any]Work  // nil for a call of Release
	early   atomic.Int32  // how many of them are an earlyRelease; it changes only under mu
	drained atomic.Bool   // Await has no run left to wait for
	closing chan struct{} // nil until it is needed
	awaited chan struct{} // closed when the first Await returns; nil until that begins
}

// Work is what runs under a lock, such as its context. The release is due once Err is not nil.
type Work interface{ Err() error }

// ReleasesKey is the key under which the context of a hold has the Releases of its client.
type ReleasesKey struct{}

// ReleasesOf is nil unless a client of this module has made the hold.
func ReleasesOf(hold context.Context) *Releases {
	r, _ := hold.Value(ReleasesKey{}).(*Releases)
	return r
}

// Closing is closed when Await begins, so that idle locks can be released. It is nil on nil.
func (r *Releases) Closing() <-chan struct{} {
	if r == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.closingLocked()
}

func (r *Releases) closingLocked() chan struct{} {
	if r.closing == nil {
		r.closing = make(chan struct{})
	}
	return r.closing
}

// Releaser is a client that has Releases.
type Releaser interface{ Releases() *Releases }

// IsDirect reports whether a client is one of this module, without a wrapper. No wrapper inherits Releases.
func IsDirect(client any) bool {
	_, direct := client.(Releaser)
	return direct
}

// Expect notes a release, until Done is called with the same pointer. It comes after the end of
// work, or now if work is nil. Both do nothing on nil.
func (r *Releases) Expect(key any, work Work) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.expectLocked(key, work)
}

func (r *Releases) expectLocked(key any, work Work) {
	if r.open == nil {
		r.open = map[any]Work{}
	}
	r.open[key] = work
}

// earlyRelease is the Work of a release that may outlast its caller. It is due from its start.
type earlyRelease struct{}

func (earlyRelease) Err() error { return context.Canceled }

// HasRoomForEarly reports whether BeginEarly is worth a try. It is cheap, and true on nil.
func (r *Releases) HasRoomForEarly() bool { return r == nil || r.early.Load() < maxEarly }

// BeginEarly is Expect for a release that may outlast its caller. It reports false, and notes nothing,
// if too many do so, or if Await has begun.
func (r *Releases) BeginEarly(key any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.HasRoomForEarly() || r.awaited != nil {
		return false
	}
	r.early.Add(1)
	r.expectLocked(key, earlyRelease{})
	return true
}

// Done says that the release has been tried.
func (r *Releases) Done(key any) {
	if r == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, isEarly := r.open[key].(earlyRelease); isEarly {
		r.early.Add(-1)
	}
	delete(r.open, key)
}

// Await lets each [Run] drain. It then returns when no release is under way or due, after ReleaseWait,
// or when ended is closed. Other work that goes on is not waited for. Nor is work that begins later,
// so a steady load delays nothing. A further call only waits for the first.
func (r *Releases) Await(ended <-chan struct{}) { r.AwaitAndTell(ended, func() {}) }

// AwaitAndTell is Await. If it is the first, it calls drained when no run is left to wait for.
func (r *Releases) AwaitAndTell(ended <-chan struct{}, drained func()) {
	awaited, isFirst := r.beginAwait()
	if !isFirst {
		select {
		case <-awaited:
		case <-ended:
		}
		return
	}
	defer close(awaited)
	r.mu.Lock()
	close(r.closingLocked())
	r.mu.Unlock()
	open := r.snapshot()
	for _, work := range open {
		if run, ok := work.(*Run); ok {
			select {
			case <-run.Done():
			case <-ended:
			}
		}
	}
	r.drained.Store(true)
	drained()
	if len(open) == 0 {
		return
	}
	limit := time.Now().Add(ReleaseWait)
	time.Sleep(releasePoll) // a cancellation closes a context before its children
	r.awaitDue(r.snapshot(), limit, ended)
}

// HasDrained reports whether Await has begun, and waits for no [Run] any more. It is false on nil.
func (r *Releases) HasDrained() bool { return r != nil && r.drained.Load() }

func (r *Releases) beginAwait() (awaited chan struct{}, isFirst bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if isFirst = r.awaited == nil; isFirst {
		r.awaited = make(chan struct{})
	}
	return r.awaited, isFirst
}

// AwaitEarly waits for the releases that have outlasted their callers, for ReleaseWait at most, or until ended
// is closed. It is for a Close that waits for nothing else, and returns at once if Await has had that task.
func (r *Releases) AwaitEarly(ended <-chan struct{}) {
	if chans.IsClosed(r.Closing()) {
		return
	}
	known := r.snapshot()
	maps.DeleteFunc(known, func(_ any, work Work) bool {
		_, isEarly := work.(earlyRelease)
		return !isEarly
	})
	r.awaitDue(known, time.Now().Add(ReleaseWait), ended)
}

func (r *Releases) awaitDue(known map[any]Work, limit time.Time, ended <-chan struct{}) {
	for r.anyDue(known) && time.Now().Before(limit) && !chans.IsClosed(ended) {
		time.Sleep(releasePoll)
	}
}

func (r *Releases) snapshot() map[any]Work {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.open)
}

func (r *Releases) anyDue(known map[any]Work) bool {
	for key, work := range known {
		if (work == nil || work.Err() != nil) && r.has(key) {
			return true
		}
	}
	return false
}

func (r *Releases) has(key any) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, open := r.open[key]
	return open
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
		if awaited, isFirst := c.Releases().beginAwait(); isFirst {
			close(awaited)
		}
	}
}
