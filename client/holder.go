package client

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/lease"
	"github.com/raftlock/raftlock/pb"
)

const (
	// defaultTTL is what Hold asks for, and what a grant without a word about
	// its end is taken to last.
	defaultTTL = callctx.UsualTTL
	// releaseLimit bounds a release that no caller's context bounds.
	releaseLimit = 5 * time.Second
)

var (
	errExpired  = fmt.Errorf("%w: lease expired before renewal", ErrLockLost)
	errReleased = fmt.Errorf("%w: the lock was already released", ErrNotLockOwner)
	errNoEnd    = fmt.Errorf("%w: the response has no new expiry time: %w", ErrUnavailable, ErrOutcomeUnknown)
)

// holder drives the lease.State of one grant, for everything here that holds a lock. It makes the
// calls, and keeps timers and contexts in step with the state.
type holder struct {
	client   RaftLockClient
	host     callctx.Host // the client of ours behind any wrappers; nil at a mock
	clock    clock.Clock
	lockID   string
	clientID string
	version  int64

	pending *pendingAcquire // that won the grant, until it is handed over
	took    time.Duration   // by the call that told the first end

	// eager says that what a late renewal may have won is released at the known end
	// of the grant: no work has to be waited for. Until then, the holder has time to stop.
	eager  bool
	ofMock bool // a handle has got it, and no client of ours has seen the request

	caller  context.Context                 // of the Acquire; only its values count, which may be credentials
	renewer atomic.Pointer[context.Context] // likewise for the last renewal; nil unless eager

	manual   atomic.Bool  // DoWithLock has it, and does not renew
	renewing atomic.Int32 // calls of that handle's Renew

	fencedRuns atomic.Value // see grantinfo.Grant

	spare  atomic.Pointer[repeatedRelease]
	hedges hedgedRenewals                // of renewNow
	window atomic.Pointer[renewalWindow] // nil unless it belongs to a large set

	mu struct {
		sync.Mutex
		state   lease.State
		lock    Lock         // as last granted; the state has its end
		alarm   *clock.Entry // nil until it is needed
		renewal *clock.Entry // nil unless the holder renews by itself

		over    error // why it is not held any more
		failure error // of the last renewal; nil if it succeeded
		outcome error // of the release that settled it
		unheard bool  // if eager: a renewal had an unknown outcome

		diagnosis *pb.Loss // why it has run out; nil if that is not known

		hooks list.List       // of leaseHook
		life  context.Context // nil unless life was called
		slept chan struct{}   // one slot, never closed; nil unless sleeps was called

		endDiscard context.CancelFunc // nil unless one is under way
		setDiscard *discardRequest    // likewise for the set whose first lease this is
		releasing  bool               // a caller's release is under way
		released   chan struct{}      // closed after it; nil unless another caller waits
	}
}

// step brings the state up to the present, and applies an event unless that is nil. It returns why
// the lease is over, nil while it is held. If it is over, its contexts are cancelled on return.
func (l *holder) step(event func(s *lease.State, now clock.Mark)) error {
	l.mu.Lock()
	wasHeld := l.mu.over == nil
	l.stepLocked(event)
	over, diagnosis := l.mu.over, l.mu.diagnosis
	l.mu.Unlock()
	if over == nil {
		return nil
	}
	l.runHooks(over)
	if wasHeld && over != errReleased {
		l.reportLoss(over, diagnosis)
	}
	if wasHeld {
		l.window.Load().leave(l, false)
	}
	return over
}

func (l *holder) stepLocked(event func(s *lease.State, now clock.Mark)) {
	s, now := &l.mu.state, l.clock.Mark()
	stopAt, renewAt := s.StopAt, s.RenewAt
	if s.Advance(now) {
		chans.Signal(l.mu.slept)
	}
	l.noteExpiry()
	if event != nil {
		event(s, now)
		l.noteExpiry()
	}
	if s.Phase == lease.Held && (s.StopAt != stopAt || s.RenewAt != renewAt) {
		l.setTimers(now)
	}
}

func (l *holder) noteExpiry() {
	if l.mu.state.Phase > lease.Held && l.mu.over == nil {
		if l.mu.failure == nil { // it may have waited for a place
			l.mu.failure = l.window.Load().lastFailure()
		}
		l.mu.diagnosis = l.diagnose()
		l.endLocked(expiredAfter(l.mu.diagnosis, l.mu.failure))
	}
}

// setTimers needs no alarm while a renewal is due first: that sets one when it starts.
func (l *holder) setTimers(now clock.Mark) {
	s := &l.mu.state
	if !s.RenewAt.IsZero() {
		if l.mu.renewal == nil {
			l.mu.renewal = l.clock.Agenda().Job(l.renewWhenDue)
		}
		l.mu.renewal.Set(s.RenewAt.Sub(now.Time()))
		if l.mu.alarm == nil && s.RenewAt.Before(s.StopAt) {
			return
		}
	}
	if l.mu.alarm == nil {
		l.mu.alarm = l.clock.Agenda().Alarm(l.expire)
	}
	l.mu.alarm.Set(s.Left(now))
}

// expire ends a lease whose time is over, and sets the alarm of any other.
func (l *holder) expire() {
	_ = l.step(func(s *lease.State, now clock.Mark) {
		if s.Phase == lease.Held {
			l.mu.alarm.Set(s.Left(now))
		}
	})
}

// begin starts the lease, and reports whether it has any time. With keep, it renews by itself.
func (l *holder) begin(o *offer, keep bool) bool {
	return nil == l.step(func(s *lease.State, now clock.Mark) {
		l.mu.lock, l.took = o.lock, now.Time().Sub(o.Asked.Time())+now.SleptSince(o.Asked)
		if s.Grant(now, o.Offer); keep {
			s.Keep(now, o.ttl)
		}
	})
}

// leaseHook hears why a lease ends, before anybody can see that it has. It may be called more than once, and concurrently.
type leaseHook interface{ leaseEnded(cause error) }

type hookFunc func(cause error)

func (f hookFunc) leaseEnded(cause error) { f(cause) }

// onEnd is addHook for a function.
func (l *holder) onEnd(cancel context.CancelCauseFunc) *list.Element {
	return l.addHook(hookFunc(cancel))
}

// addHook returns the argument for removeHook.
func (l *holder) addHook(h leaseHook) *list.Element {
	l.mu.Lock()
	hook, over := l.mu.hooks.PushBack(h), l.mu.over
	l.mu.Unlock()
	if over != nil {
		l.runHooks(over)
	}
	return hook
}

// removeHook undoes addHook. It may be called again.
func (l *holder) removeHook(hook *list.Element) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.mu.hooks.Remove(hook)
}

// runHooks calls the hooks without the mutex: a cancellation calls Done and Value of the parent
// context, which may look at this lease. A hook stays listed until it has returned. So everybody
// who finds the lease over finishes the list, and nobody has to wait for another goroutine.
func (l *holder) runHooks(cause error) {
	for {
		l.mu.Lock()
		hook := l.mu.hooks.Front()
		l.mu.Unlock()
		if hook == nil {
			return
		}
		hook.Value.(leaseHook).leaseEnded(cause)
		l.removeHook(hook)
	}
}

// sleeps gets a token when a look finds that the machine has slept. It is for a renewer
// that has a timer of its own.
func (l *holder) sleeps() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.slept == nil {
		l.mu.slept = make(chan struct{}, 1)
	}
	return l.mu.slept
}

// life returns a context that ends with the lease, and has the values of the Acquire.
func (l *holder) life() context.Context {
	l.mu.Lock()
	life := l.mu.life
	if life == nil {
		var cancel context.CancelCauseFunc
		life, cancel = context.WithCancelCause(context.WithoutCancel(l.caller))
		l.mu.life = life
		defer l.onEnd(cancel)
	}
	l.mu.Unlock()
	return life
}

// look returns why the lease is over, nil while it is held. It reads the clock.
func (l *holder) look() error { return l.step(nil) }

// loss returns nil unless the lease was lost.
func (l *holder) loss() error {
	if over := l.look(); errors.Is(over, ErrLockLost) {
		return over
	}
	return nil
}

// left is how long the lease lasts unless it is renewed.
func (l *holder) left() (left time.Duration) {
	_ = l.step(func(s *lease.State, now clock.Mark) { left = s.Left(now) })
	return left
}

// grant is a copy of the grant as it was last heard of.
func (l *holder) grant() *Lock {
	var own Lock
	_ = l.step(func(s *lease.State, _ clock.Mark) {
		own = l.mu.lock
		own.ExpiresAt, own.Metadata = s.ExpiresAt, maps.Clone(own.Metadata)
	})
	return &own
}

// end ends the lease, if it is not over yet.
func (l *holder) end(cause error) {
	_ = l.step(func(*lease.State, clock.Mark) {
		if l.mu.over == nil {
			l.endLocked(cause)
		}
	})
}

// endLocked is part of a step, which runs the hooks afterwards.
func (l *holder) endLocked(cause error) {
	l.mu.state.End()
	l.mu.over = cause
	for _, timer := range [...]*clock.Entry{l.mu.alarm, l.mu.renewal} {
		if timer != nil {
			timer.Stop()
		}
	}
	if l.mu.unheard && errors.Is(cause, errExpired) {
		l.discardAt(l.mu.state.ExpiresAt)
	}
}
