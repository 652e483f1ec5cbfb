package mutex

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/earlyrelease"
)

// errLeft is the cause of a holder's context after its use, as after client.Do.
var errLeft = fmt.Errorf("%w: the mutex was already unlocked", client.ErrNotLockOwner)

// way is how a caller comes in.
type way uint8

const (
	byDo way = iota
	byLock
	byTry
)

// use is one caller: first its wait, and then its stay under a grant.
type use struct {
	how       way
	caller    context.Context // with which it came
	deadline  time.Time       // of its work; zero if there is none
	waitUntil time.Time       // by WithWait; zero until it waits
	waitEnd   time.Time       // by its deadline or WithWait, in package time; zero if there is none
	entry     *entry
	queued    time.Time // when it began to wait
	begun     time.Time
	verifying time.Duration // how long verify has taken; it counts as part of the use
	foreign   bool          // its grant may be of another lock; see verify

	// These are set under the Set's mutex.
	position *list.Element // nil unless it is queued
	answer   chan error    // gets one value when somebody else takes it from the queue
	passed   int           // how many later callers were served first
	grant    *grant
	ctx      callctx.Work            // of its work; nil until that begins
	cancel   context.CancelCauseFunc // calls the caller's context, so never call it under the mutex
	byName   bool                    // it waits for an Unlock
	limit    *clock.Timer            // nil without WithMaxHold
	lost     error                   // why the Set has ended it; the grant knows of other losses
}

func (u *use) queue() *queue {
	if u.how == byTry {
		return &u.entry.tries
	}
	return &u.entry.waiters
}

// enter waits until the caller has a grant for itself.
func (s *Set) enter(ctx context.Context, name string, how way) (*use, error) {
	if s.bad != nil {
		return nil, s.bad
	}
	if err := ctx.Err(); err != nil {
		return nil, endedError(name, err)
	}
	u := &use{how: how, caller: ctx}
	u.waitEnd, _ = ctx.Deadline()
	if how == byDo { // the deadline of Lock limits only the wait
		u.deadline = u.waitEnd
	}
	queued, err := s.take(name, u)
	if queued {
		err = s.await(u)
	}
	// This process may have been paused, and no timer has told of that yet.
	for err == nil && (u.foreign || u.grant.held.Err() != nil) {
		s.requeue(u)
		err = s.await(u)
	}
	if err != nil {
		return nil, err
	}
	return u, s.begin(u)
}

// begin starts the work of a caller that has the entry.
func (s *Set) begin(u *use) error {
	parent := u.caller
	if u.how != byDo {
		parent = context.WithoutCancel(parent)
	}
	u.grant.ctx.lender.Store(u)
	u.begun = s.clock.Now()
	work, cancel := u.grant.held.Bind(parent)
	s.mu.Lock()
	if chans.IsClosed(s.closed) {
		s.pass(u.entry)
		s.mu.Unlock()
		cancel(ErrClosed)
		return ErrClosed
	}
	u.ctx, u.cancel, u.byName = callctx.WorkOf(work), cancel, u.how != byDo
	u.grant.last.Store(u)
	u.grant.uses++
	if s.maxHold > 0 {
		u.limit = new(s.clock.AfterFunc(s.maxHold, func() { s.overstay(u) }))
	}
	s.mu.Unlock()
	callctx.Enter(u.ctx)
	return nil
}

// overstay ends a use at the time of WithMaxHold, and its grant one TTL later.
func (s *Set) overstay(u *use) {
	why := fmt.Errorf("%w: %w, %v", client.ErrLockLost, client.ErrMaxHold, s.maxHold)
	s.mu.Lock()
	if u.entry.use == u {
		u.lost = why
		u.limit = new(s.clock.AfterFunc(u.grant.held.TTL(), u.grant.abandon))
	}
	s.mu.Unlock()
	u.cancel(why)
}

// leave ends a use. If its grant may not stay, leave releases it within ctx, or in a time of its own if
// that has ended. It returns how the lock was lost, and how that release has failed.
func (s *Set) leave(ctx context.Context, u *use, succeeded bool) (loss, failure error) {
	e, g := u.entry, u.grant
	callctx.Exit(u.ctx)
	ended := u.ctx.Err()
	if ended != nil {
		succeeded = false
		if err := g.held.Err(); errors.Is(err, client.ErrLockLost) {
			loss = err
		}
	}
	u.cancel(errLeft)
	now := s.clock.Now()
	s.mu.Lock()
	e.learn(u, ended == context.DeadlineExceeded, now)
	if u.limit != nil {
		u.limit.Stop()
	}
	loss = cmp.Or(u.lost, loss)
	stays := succeeded && loss == nil && s.mayStay(e)
	if !stays {
		s.detach(e)
	}
	surplus := s.handOn(e, now) // before the release, so that the next acquire can share its commit
	s.mu.Unlock()
	if surplus != nil { // not in the background, so that grants do not come faster than they go
		surplus.abandon()
	}
	if stays {
		return nil, nil
	}
	if succeeded && loss == nil && u.how == byDo && s.keep == 0 { // as in client.Do
		ctx = earlyrelease.Allow(ctx)
	}
	return loss, g.release(ctx)
}
