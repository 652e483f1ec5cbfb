package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/grantinfo"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/grouprecord"
)

const (
	// lockPause follows a failure to get the lock. A stand-in also begins with it, to let the item's own instance go first.
	lockPause = 200 * time.Millisecond
	// stuckAfter is how long work may take to stop before it is reported.
	stuckAfter = 30 * time.Second
)

var (
	// ErrMoved is the cause with which an item's context is cancelled when the item moves to
	// another instance. The lock stays held until the work returns, so the work can still save its
	// state. It wraps context.Canceled.
	ErrMoved = fmt.Errorf("group: the item moves to another instance: %w", context.Canceled)
	// ErrRemoved is like ErrMoved, but for an item that was removed from this instance's list.
	ErrRemoved = fmt.Errorf("group: the item was removed from the list: %w", context.Canceled)
	// ErrStuck is reported to OnError, once, if work has not returned 30 s after its context was
	// cancelled, and the runs of jobs inside it have ended. The work keeps its lock unless the lock
	// was lost. Restart the process to free the item.
	ErrStuck = errors.New("group: the work does not stop")

	// errReturned is reported for work that has returned nil before its context ended.
	errReturned = errors.New("work ended early without an error; it must run until its context is cancelled")
)

// phase is how far a run has come. It only grows.
type phase uint8

const (
	acquiring phase = iota
	working
	stopping
	stuck
)

// run is one attempt to get an item's lock, and the work under it.
type run struct {
	item      string
	queues    bool // otherwise it only tries: its wait would make the holder give way
	takesOver bool // the item was running at another instance
	isRetry   bool // the item has failed here, and runs nowhere
	standsIn  bool
	reserves  bool // it holds the lock during its backoff, because sticky placement deals free items out
	cancel    context.CancelCauseFunc
	wake      chan struct{} // keeps or retryAt has changed

	// These belong to the run's goroutine until that has ended.
	failed bool
	ran    time.Duration

	mu      sync.Mutex
	keeps   bool // otherwise the work ends when somebody waits
	phase   phase
	begun   time.Time // of the work
	retryAt time.Time // the work begins no earlier
}

func (s *spreader) start(item string, c claim, pause time.Duration) *run {
	ctx, cancel := context.WithCancelCause(s.life)
	r := &run{item: item, queues: c == own, keeps: c.keeps(), takesOver: s.view.runsElsewhere(item, s.self.ID), cancel: cancel, wake: make(chan struct{}, 1)}
	r.isRetry = s.health.failures[item].count > 0 && !r.takesOver
	r.standsIn, r.reserves, r.retryAt = c == standIn, c == keep, s.health.retryAt(item)
	s.all.Go(func() {
		defer func() { // also if the work ends its goroutine
			cancel(nil)
			select {
			case s.ended <- r:
			case <-s.life.Done():
			}
		}()
		if s.clock.Sleep(ctx, pause); !r.reserves {
			s.backOff(ctx, r)
		}
		s.attempt(ctx, r)
	})
	return r
}

// backOff waits until the work may begin, or ctx ends.
func (s *spreader) backOff(ctx context.Context, r *run) {
	for {
		r.mu.Lock()
		left := r.retryAt.Sub(s.clock.Now())
		r.mu.Unlock()
		if left <= 0 || !s.clock.SleepUnless(ctx, left, r.wake) {
			return
		}
	}
}

func (r *run) setRetryAt(at time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !at.Equal(r.retryAt) {
		r.retryAt = at
		chans.Signal(r.wake)
	}
}

func (r *run) state() (_ phase, begun time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.phase, r.begun
}

func (r *run) advance(to phase) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.phase = max(r.phase, to)
}

// begin reports false if the attempt was ended first.
func (r *run) begin(now time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.phase == acquiring {
		r.phase, r.begun = working, now
	}
	return r.phase == working
}

func (r *run) stop(cause error) {
	r.advance(stopping)
	r.cancel(cause)
}

// setClaim ends an attempt that no longer fits. Work goes on. ours says that this instance is
// seen to hold the lock: the news of a grant can overtake its answer.
func (r *run) setClaim(c claim, free, ours bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.keeps != c.keeps() {
		r.keeps = c.keeps()
		chans.Signal(r.wake)
	}
	tries := c == standIn || c == take && !r.standsIn // a stand-in that gets the item starts over, without its pause
	if fits := ours || r.reserves || r.queues && c == own || tries && free; !fits && r.phase == acquiring {
		r.phase = stopping
		r.cancel(nil)
	}
}

func (s *spreader) attempt(ctx context.Context, r *run) {
	opts := s.holdWhileAlive(s.self)
	if !r.queues {
		opts = append(opts, client.NoWait())
	}
	granted := false
	err := client.Do(ctx, s.client, grouprecord.ItemLock(s.group, r.item), func(held context.Context, token int64) error {
		granted = true
		s.backOff(held, r)
		s.runWork(s.asItem(held, token), r, token)
		return nil
	}, opts...)
	switch {
	case err == nil || ctx.Err() != nil:
	case granted: // the lock was lost
		s.report(r.item, err)
	case isPermanent(err):
		s.fail(err)
	case errors.Is(err, client.ErrLockHeld):
		s.clock.Sleep(ctx, lockPause)
	default:
		if !errors.Is(err, client.ErrUnavailable) { // the watch reports an outage
			s.report(r.item, err)
		}
		s.clock.Sleep(ctx, 5*lockPause)
	}
}

// asItem tells package fence, and a Close, that the work is an item's.
func (s *spreader) asItem(held context.Context, token int64) context.Context {
	grant := grantinfo.Of(held, token)
	grant.Group = s.group
	return callctx.Lasting(context.WithValue(held, grantinfo.Key{Token: token}, grant), token)
}

// runWork reports how the work has ended.
func (s *spreader) runWork(held context.Context, r *run, token int64) {
	begun := s.clock.Now()
	if held.Err() != nil || !r.begin(begun) {
		return
	}
	if !r.isRetry {
		s.log.started.Add(1)
	}
	unfinished, finish := context.WithCancel(context.Background())
	s.all.Go(func() { s.supervise(held, unfinished, r) })
	var err error
	defer func() {
		finish()
		r.advance(stopping)
		r.ran, r.failed = s.clock.Now().Sub(begun), held.Err() == nil
		switch p := recover(); {
		case p != nil:
			s.report(r.item, fmt.Errorf("work panicked: %v\n%s", p, debug.Stack()))
		case r.failed:
			s.report(r.item, cmp.Or(err, errReturned))
		case err != nil && !onlyEchoes(held, err):
			s.report(r.item, fmt.Errorf("work failed while stopping: %w", err))
		}
	}()
	err = s.work(held, r.item, token)
}

// onlyEchoes reports whether err says no more than the error and the cause of a context that has
// ended. A wrapped one does: it may be from a last checkpoint that has used that context.
func onlyEchoes(ctx context.Context, err error) bool {
	if errors.Is(ctx.Err(), err) || errors.Is(context.Cause(ctx), err) {
		return true
	}
	joined, ok := err.(interface{ Unwrap() []error })
	if !ok {
		return false
	}
	echoes := errors.Join(filter(joined.Unwrap(), func(part error) bool { return onlyEchoes(ctx, part) })...)
	return echoes != nil && echoes.Error() == err.Error()
}

// supervise stops the work for a move, and reports it if it does not stop.
func (s *spreader) supervise(held, unfinished context.Context, r *run) {
	r.giveWay(held)
	r.advance(stopping)
	cause, told := context.Cause(held), s.clock.Now()
	s.log.stopped(cause)
	callctx.AwaitRuns(callctx.WorkOf(held)) // a job that drains is not stuck
	if s.clock.Sleep(unfinished, stuckAfter) {
		r.advance(stuck)
		s.report(r.item, fmt.Errorf("%w: its context was cancelled %v ago (%v); restart the process to free the item", ErrStuck, s.clock.Now().Sub(told).Round(time.Second), cause))
	}
}

// giveWay ends the work when somebody waits for an item that this instance does not keep.
// It returns when the work's context has ended.
func (r *run) giveWay(held context.Context) {
	for {
		r.mu.Lock()
		keeps := r.keeps
		r.mu.Unlock()
		var wanted <-chan struct{}
		if !keeps {
			wanted = client.Wanted(held)
		}
		select {
		case <-wanted:
			r.stop(ErrMoved)
			<-held.Done()
			return
		case <-r.wake:
		case <-held.Done():
			return
		}
	}
}
