package mutex

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

// sharedContext is the context of a request, and gives the calls of its grant their values. It
// outlives each caller, so it has no deadline, and borrows the values of one who is still there.
type sharedContext struct {
	lender  atomic.Pointer[use]
	starter *use                // the first lender
	winner  atomic.Pointer[use] // the lender when the grant came; a retry may have had its values

	scope diagnostics.Scope // of all who wait, not only of the lender

	life context.Context
	// end takes context.Canceled or context.DeadlineExceeded, which becomes Err. It calls no other context.
	end context.CancelCauseFunc
}

func newSharedContext(lender *use, scope diagnostics.Scope) *sharedContext {
	c := &sharedContext{starter: lender, scope: scope}
	c.life, c.end = context.WithCancelCause(context.Background())
	c.lender.Store(lender)
	return c
}

func (c *sharedContext) Deadline() (time.Time, bool) { return time.Time{}, false }
func (c *sharedContext) Done() <-chan struct{}       { return c.life.Done() }
func (c *sharedContext) Err() error                  { return context.Cause(c.life) }

// Value hides the lender's cancellation, which package context looks up as a value.
func (c *sharedContext) Value(key any) any {
	if key == (callctx.AcquirersKey{}) {
		return c.acquirers()
	}
	if key == (diagnostics.ScopeKey{}) {
		return c.scope
	}
	return context.WithoutCancel(c.lender.Load().caller).Value(key)
}

func (c *sharedContext) acquirers() []context.Context {
	if winner := c.winner.Load(); winner != nil && winner != c.starter {
		return []context.Context{c.starter.caller, winner.caller}
	}
	return []context.Context{c.starter.caller}
}

// AfterFunc spares package context a goroutine for each child.
func (c *sharedContext) AfterFunc(f func()) (stop func() bool) { return context.AfterFunc(c.life, f) }

// queueScope is the diagnostics.Scope of a request: each caller in its queue waits inside its own holds.
type queueScope struct {
	set   *Set
	queue *queue
}

// Holds implements diagnostics.Scope. It names each hold once, with its oldest caller.
func (s queueScope) Holds() (holds []diagnostics.Hold) {
	var callers []*use
	s.set.mu.Lock()
	for at := s.queue.Front(); at != nil; at = at.Next() {
		callers = append(callers, at.Value.(*use))
	}
	s.set.mu.Unlock()
	seen := map[int64]bool{}
	for _, u := range callers {
		for _, h := range diagnostics.HoldsOf(u.caller) {
			if !seen[h.Token] {
				seen[h.Token], h.Joined = true, u.queued
				holds = append(holds, h)
			}
		}
	}
	return holds
}
