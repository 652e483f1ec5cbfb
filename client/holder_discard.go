package client

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/call/retry"
)

// Every release that this package repeats by itself is repeated here.

// discardLimit bounds the repeats of a release. A client of another make may never say that it is closed.
const discardLimit = 24 * time.Hour

// discard releases the grant of a lease that has ended, in the background. It begins after d.
//
// TTLs are paused during an outage, so the grant would outlast any. Then the next holder would
// wait for it, which may be this process. So discard goes on until the release is settled.
// It gives up when it is denied, when the client is closed, or after discardLimit.
//
// It uses only the values of caller: the credentials of the Acquire may have expired.
func (l *holder) discard(caller context.Context, d time.Duration) {
	r := &repeatedRelease{lease: l, caller: caller, until: l.clock.Now().Add(d + discardLimit)}
	r.start(d)
}

// discardAt plans a discard. It tries the credentials of the last renewal, and then those of
// the Acquire. A release that fails before then begins its own.
func (l *holder) discardAt(end time.Time) {
	l.clock.AfterFunc(end.Sub(l.clock.Now()), func() {
		for _, caller := range []*context.Context{l.renewer.Load(), &l.caller} {
			if caller != nil && !l.discards.hasSpare() { // a spare has newer credentials
				l.discard(*caller, 0)
			}
		}
	})
}

// repeatedRelease is one discard.
type repeatedRelease struct {
	lease    *holder
	caller   context.Context // has the credentials
	ctx      context.Context // has the values of caller; ends with the discard
	until    time.Time
	failures int
	patient  atomic.Bool // a call without releaseLimit is under way
}

// start plans the first call. If another discard is under way, r becomes the spare instead.
func (r *repeatedRelease) start(d time.Duration) {
	if ctx, ok := r.lease.discards.begin(r); ok {
		r.ctx = ctx
		r.lease.clock.AfterFunc(d, r.try)
	}
}

// try makes one call, and plans the next.
func (r *repeatedRelease) try() {
	l := r.lease
	ctx, cancel := l.clock.WithTimeout(r.ctx, releaseLimit)
	defer cancel()
	asked := l.clock.Now()
	if err := l.tryRelease(ctx); !l.isLeftOver(err) || !l.clock.Now().Before(r.until) {
		if spare := l.discards.end(); spare != nil {
			spare.start(0)
		}
		return
	}
	slow := l.clock.Now().Sub(asked) >= releaseLimit/2 // the first member gets that part
	if slow && r.patient.CompareAndSwap(false, true) {
		l.clock.AfterFunc(holdPause, r.tryPatiently)
	}
	r.failures++
	l.clock.AfterFunc(retry.Backoff(min(r.failures-1, 3)), r.try) // under a second
}

// tryPatiently makes one call without a limit, beside the others. Behind a slow proxy,
// each of those may take too long.
func (r *repeatedRelease) tryPatiently() {
	defer r.patient.Store(false)
	_ = r.lease.tryRelease(r.ctx) // try finds the outcome in the lease
}

// discards lets one discard of a lease run at a time. The newest of the others is the spare.
// It takes over if the first gives up, since its credentials may be better.
type discards struct {
	mu     sync.Mutex
	cancel context.CancelFunc // of the one under way; nil if there is none
	spare  *repeatedRelease
}

// begin returns the context for a new discard. If one is under way, r becomes the spare.
func (d *discards) begin(r *repeatedRelease) (ctx context.Context, ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cancel != nil {
		d.spare = r
		return nil, false
	}
	ctx, d.cancel = context.WithCancel(context.WithoutCancel(r.caller))
	return ctx, true
}

// end ends the discard that begin has allowed. It returns the spare, or nil.
func (d *discards) end() (spare *repeatedRelease) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cancel()
	spare, d.cancel, d.spare = d.spare, nil, nil
	return spare
}

// stop cancels the calls of the discard under way, if there is one.
func (d *discards) stop() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.cancel != nil {
		d.cancel()
	}
}

func (d *discards) hasSpare() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.spare != nil
}
