package admission

import (
	"container/list"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

// Place is the right of one acquire to be under way. The first call of Queued or Leave frees it,
// and later ones do nothing. They may come from any goroutine, also on nil.
type Place struct {
	// Waited is how long the caller has waited for it.
	Waited time.Duration

	gate     *Gate
	freed    atomic.Bool
	since    time.Time     // when the caller came, and then when it got the place
	deadline time.Duration // from since; 0 for none
	calls    int           // that had a place then, with this one

	// These are for a caller that waits. list is nil once it has left the queue.
	list     *list.List
	element  *list.Element
	admitted chan struct{}
}

// IsOverloaded is for a call that is overdue. It reports whether callers wait at the gate, one was
// shed lately, or this call and many others still have no first answer.
func (p *Place) IsOverloaded() bool {
	g, now := p.gate, p.gate.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	many := float64(g.mu.taken) > max(g.mu.limit.share(), minLimit-1)
	return g.mu.waiting.len() > 0 || now.Before(g.mu.shed.Add(shedCounts)) || !p.freed.Load() && many
}

// HasCompany reports whether other calls had a place when this one got it.
func (p *Place) HasCompany() bool { return p.calls > 1 }

// AnswerTime is how long a first answer should take at most; 0 before the first one.
func (p *Place) AnswerTime() time.Duration {
	g := p.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.limit.base == 0 {
		return 0
	}
	return g.mu.limit.target()
}

// outcome is how a call with a place has fared.
type outcome uint8

const (
	skipped outcome = iota
	answered
	withdrawn
	shedByMember
	timedOut
	cancelled
)

// Queued frees the place of a call that waits in its lock's queue.
func (p *Place) Queued() { p.free(answered) }

// Skip frees a place whose call tells nothing about the cluster's speed.
func (p *Place) Skip() { p.free(skipped) }

// Leave frees the place of a call that has ended with f, which is nil for a grant.
func (p *Place) Leave(ctx context.Context, f *failure.Failure) {
	switch {
	case f == nil, f.Final:
		p.free(answered)
	case f.IsShed():
		p.free(shedByMember)
	case isCancelled(ctx):
		p.free(cancelled)
	case f.Code == pb.ErrorCode_TIMEOUT, ctx.Err() != nil:
		p.free(timedOut)
	default:
		p.Skip()
	}
}

// isCancelled is false after a deadline. That of a remote caller shows only in the cause.
func isCancelled(ctx context.Context) bool {
	return ctx.Err() == context.Canceled && !errors.Is(context.Cause(ctx), context.DeadlineExceeded)
}

func (p *Place) free(how outcome) {
	if p == nil || p.freed.Swap(true) {
		return
	}
	g, now := p.gate, p.gate.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.note(p, how, now)
	g.mu.taken--
	g.admit(now)
}

// has reports whether a caller that waits has so much time left.
func (p *Place) has(needed time.Duration, now time.Time) bool {
	return p.deadline == 0 || p.deadline-now.Sub(p.since) >= needed
}

// await waits for the place. It reports whether d has passed first.
func (p *Place) await(ctx context.Context, d time.Duration, closed <-chan struct{}) bool {
	var passed <-chan time.Time
	if left, limited := p.gate.clock.Left(ctx); !limited || left > d {
		timer := p.gate.clock.NewTimer(d)
		defer timer.Stop()
		passed = timer.C
	}
	select {
	case <-passed:
		return true
	case <-p.admitted:
	case <-ctx.Done():
	case <-closed:
	}
	return false
}
