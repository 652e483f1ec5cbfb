package callctx

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/shutdown"
)

const (
	// spreadWait lets a cancellation reach all work, because it closes a context before its children.
	spreadWait = 2 * time.Millisecond

	// maxEarly bounds the releases that outlast their callers. Under a higher load, entries are shared
	// anyway, and a goroutine for each release costs more than it saves.
	maxEarly = 16
)

// Releases knows the work under a client's locks, and its calls of Release. So a member or a client that
// closes can let those finish. The zero value is ready, and its methods may be called concurrently.
type Releases struct {
	shutdown.State // of the client

	workers      roster[Worker]
	calls, early roster[Ticket] // the early ones may outlast their callers
	earlyCount   atomic.Int32
	tickets      atomic.Uint64

	stop      atomic.Pointer[time.Time] // see BeginStop
	isAwaited atomic.Bool
}

// Ticket stands for a release that is under way.
type Ticket uint64

// ReleasesOf is nil unless a client of this module has made the hold.
func ReleasesOf(hold context.Context) *Releases {
	if w := WorkOf(hold); w != nil {
		return w.Releases()
	}
	return nil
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

// Expect notes work that ends with a release, until Done. Both do nothing on nil.
func (r *Releases) Expect(w Worker) {
	if r != nil {
		r.workers.add(w)
	}
}

// Done says that the release has been tried. It may be called again.
func (r *Releases) Done(w Worker) {
	if r != nil {
		r.workers.remove(w)
	}
}

// BeginCall notes a release until EndCall. Both do nothing on nil.
func (r *Releases) BeginCall() (t Ticket) {
	if r != nil {
		t = Ticket(r.tickets.Add(1))
		r.calls.add(t)
	}
	return t
}

// EndCall says that the release has been tried.
func (r *Releases) EndCall(t Ticket) {
	if r != nil {
		r.calls.remove(t)
	}
}

// HasRoomForEarly reports whether BeginEarly is worth a try. It is cheap, and true on nil.
func (r *Releases) HasRoomForEarly() bool { return r == nil || r.earlyCount.Load() < maxEarly }

// BeginEarly notes a release that may outlast its caller, until EndEarly. It reports false, and notes nothing,
// if too many do so, or if the client is closing.
func (r *Releases) BeginEarly() (Ticket, bool) {
	t := Ticket(r.tickets.Add(1))
	r.early.add(t) // first, so that a Close either sees it or is seen by it
	if r.earlyCount.Add(1) > maxEarly || r.HasReached(shutdown.Draining) {
		r.EndEarly(t)
		return 0, false
	}
	return t, true
}

// EndEarly says that the release is settled. It may be called again.
func (r *Releases) EndEarly(t Ticket) {
	if r.early.remove(t) {
		r.earlyCount.Add(-1)
	}
}

// BeginStop says that the host is shutting down. The time of its work counts from the first call, and
// Await waits only for the rest of it.
func (r *Releases) BeginStop() { r.stop.CompareAndSwap(nil, new(time.Now())) }

// stopBegun is zero before BeginStop, and on nil.
func (r *Releases) stopBegun() time.Time {
	if r == nil || r.stop.Load() == nil {
		return time.Time{}
	}
	return *r.stop.Load()
}

// BeginClose enters the phase Draining, and waits for nothing.
func (r *Releases) BeginClose() {
	r.BeginStop()
	r.Enter(shutdown.Draining)
}

// Await takes the client through Draining, which ends with the last [Run], and Releasing, which ends when the work that
// has a lock then has released it, or has used up its time. Calls that begin later are not waited for, so a steady
// load delays nothing. Await returns early when ended is closed. A further call only waits for the first.
func (r *Releases) Await(ended <-chan struct{}) {
	if r.isAwaited.Swap(true) || r.HasReached(shutdown.Released) {
		awaitEither(r.Until(shutdown.Released).Done(), ended)
		return
	}
	defer r.Enter(shutdown.Released)
	r.BeginClose()
	ended, stop := r.untilSkipped(ended)
	defer stop()
	r.awaitRuns(ended)
	r.Enter(shutdown.Releasing)
	if len(r.workers.snapshot())+len(r.calls.snapshot()) > 0 {
		time.Sleep(spreadWait)
	}
	workers, calls, early := r.workers.snapshot(), r.calls.snapshot(), r.early.snapshot()
	patience := newPatience(r.stopBegun(), workers)
	briefly := func(Ticket) time.Time { return patience.briefly }
	r.calls.await(calls, ended, briefly)
	r.early.await(early, ended, briefly)
	if r.workers.await(workers, ended, patience.limit); !chans.IsClosed(ended) {
		warnOfLate(workers, "closing before work under a lock has returned; the lock stays held until its TTL ends")
	}
}

// untilSkipped returns what is closed with ended, and by SkipReleases.
func (r *Releases) untilSkipped(ended <-chan struct{}) (<-chan struct{}, context.CancelFunc) {
	ctx, stop := chans.Until(r.Until(shutdown.Released), ended)
	return ctx.Done(), stop
}

// awaitRuns looks again after each wait, because a run may start another.
func (r *Releases) awaitRuns(ended <-chan struct{}) {
	for hasWaited := true; hasWaited && !chans.IsClosed(ended); {
		hasWaited = false
		workers := r.workers.snapshot()
		for run := range runsOf(workers) {
			hasWaited = hasWaited || run.Err() == nil
			awaitEither(run.Done(), ended)
		}
	}
}

func awaitEither(a, b <-chan struct{}) {
	select {
	case <-a:
	case <-b:
	}
}

// AwaitEarly waits for the releases that have outlasted their callers, for ReleaseWait at most, or until ended
// is closed. It is for one of several clients that share these releases, and returns at once if Await has that task.
func (r *Releases) AwaitEarly(ended <-chan struct{}) {
	if !r.HasReached(shutdown.Draining) {
		limit := time.Now().Add(ReleaseWait)
		r.early.await(r.early.snapshot(), ended, func(Ticket) time.Time { return limit })
	}
}

// SkipReleases is for the client of a member that ends at once. Its Close then waits for no release.
func SkipReleases(client any) {
	if c, ok := client.(Releaser); ok {
		c.Releases().Enter(shutdown.Released)
	}
}
