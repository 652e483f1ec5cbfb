package client

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/retry"
)

// Every release that a holder repeats by itself is repeated here, and that of a set in set_discard.go.
// Package earlyrelease repeats those that a holder has taken for done.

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
			if caller != nil && l.spare.Load() == nil { // a spare has newer credentials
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

// start plans the first call. One discard runs at a time, and the newest of the others is the spare.
func (r *repeatedRelease) start(d time.Duration) {
	l := r.lease
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.endDiscard != nil {
		l.spare.Store(r)
		return
	}
	r.ctx, l.mu.endDiscard = context.WithCancel(context.WithoutCancel(r.caller))
	l.clock.AfterFunc(d, r.try)
}

// end lets the spare take over, since its credentials may be better.
func (r *repeatedRelease) end() {
	l := r.lease
	l.mu.Lock()
	l.mu.endDiscard()
	l.mu.endDiscard = nil
	spare := l.spare.Swap(nil)
	l.mu.Unlock()
	if spare != nil {
		spare.start(0)
	}
}

// try makes one call, and plans the next.
func (r *repeatedRelease) try() {
	l := r.lease
	ctx, cancel := l.clock.WithTimeout(r.ctx, runqueue.Stretch(releaseLimit))
	defer cancel()
	asked := l.clock.Now()
	if err := l.tryRelease(ctx); !l.isLeftOver(err) || !l.clock.Now().Before(r.until) {
		r.end()
		return
	}
	slow := l.clock.Now().Sub(asked) >= releaseLimit/2 // the first member gets that part
	if slow && r.patient.CompareAndSwap(false, true) {
		l.clock.AfterFunc(holdPause, r.tryPatiently)
	}
	r.failures++
	l.clock.AfterFunc(retry.ReleasePause(r.failures), r.try)
}

// tryPatiently makes one call without a limit, beside the others. Behind a slow proxy,
// each of those may take too long.
func (r *repeatedRelease) tryPatiently() {
	defer r.patient.Store(false)
	_ = r.lease.tryRelease(r.ctx) // try finds the outcome in the lease
}
