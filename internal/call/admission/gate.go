package admission

import (
	"cmp"
	"container/list"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

const (
	// shedCounts is how long the cluster counts as overloaded after a call was shed.
	shedCounts = time.Second
	// withdrawalCounts is how long a withdrawal keeps a place at most. It may be repeated for a day.
	withdrawalCounts = time.Second
)

// Gate gives places to acquires. Its methods may be called concurrently. It has no goroutine.
type Gate struct {
	clock  clock.Clock
	onShed func()

	mu struct {
		sync.Mutex
		limit   limit
		taken   int
		waiting queue
		// answered is when the cluster last answered, and shed when this gate or a member's last shed a call.
		answered, shed time.Time
	}
}

// NewGate returns a gate. It calls onShed, which must not block, for each caller that gives up
// there because of an overload.
func NewGate(c clock.Clock, onShed func()) *Gate {
	g := &Gate{clock: c, onShed: onShed}
	g.mu.limit = newLimit()
	return g
}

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

	// These are for a caller that waits. list is nil once it has the place.
	list     *list.List
	element  *list.Element
	admitted chan struct{}
}

// Enter returns a place. It waits for one until ctx ends, for patience at most, or until closed is
// closed; then the failure is ifClosed. A remote caller is refused shortly before its deadline,
// so it learns that it has nothing to withdraw.
func (g *Gate) Enter(ctx context.Context, patience time.Duration, closed <-chan struct{}, ifClosed *failure.Failure) (*Place, *failure.Failure) {
	p := &Place{gate: g, since: g.clock.Now()}
	own, _ := g.clock.Left(ctx)
	remote := callctx.WithinOf(ctx)
	p.deadline = max(cmp.Or(own, remote), 0)
	if g.enter(p) {
		return p, nil
	}
	if remote > 0 {
		patience = min(patience, retry.WaitWithin(remote))
	}
	var impatient <-chan time.Time
	if own == 0 || own > patience {
		timer := g.clock.NewTimer(patience)
		defer timer.Stop()
		impatient = timer.C
	}
	select {
	case <-p.admitted:
		if ctx.Err() == nil {
			return p, nil
		}
	case <-ctx.Done():
	case <-impatient:
	case <-closed:
	}
	overloaded := g.giveUp(p)
	if chans.IsClosed(closed) {
		return nil, ifClosed
	}
	if overloaded {
		g.onShed()
	}
	return nil, failure.Unadmitted(ctx.Err(), overloaded)
}

// enter takes a place, or joins the queue.
func (g *Gate) enter(p *Place) (admitted bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.hasRoom() {
		g.take(p)
		return true
	}
	p.admitted = make(chan struct{})
	g.mu.waiting.add(p)
	return false
}

// hasRoom is never true while somebody waits, except within admit. g.mu is held.
func (g *Gate) hasRoom() bool { return float64(g.mu.taken)+0.5 < g.mu.limit.size }

func (g *Gate) take(p *Place) {
	g.mu.taken++
	p.calls = g.mu.taken
}

// admit gives the free places to callers that wait. g.mu is held.
func (g *Gate) admit(now time.Time) {
	for g.hasRoom() && g.mu.waiting.len() > 0 {
		p := g.mu.waiting.next(now)
		p.Waited, p.since = now.Sub(p.since), now
		if p.deadline > 0 {
			p.deadline = max(p.deadline-p.Waited, 1)
		}
		g.take(p)
		close(p.admitted)
	}
}

// giveUp is for a caller that waits no longer. It reports whether the cluster has answered others
// meanwhile. Otherwise the places are taken because of an outage.
func (g *Gate) giveUp(p *Place) (overloaded bool) {
	now := g.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	overloaded = g.mu.answered.After(p.since.Add(-p.Waited - g.mu.limit.target(0)))
	if overloaded {
		g.mu.shed = now
	}
	g.mu.waiting.newestFirst = true
	if p.list != nil {
		g.mu.waiting.remove(p)
		return overloaded
	}
	g.mu.taken-- // it has got a place just now
	g.admit(now)
	return overloaded
}

// Pass returns a place that is free already, for a call that needs none.
func (g *Gate) Pass() *Place {
	p := &Place{gate: g}
	p.freed.Store(true)
	return p
}

// Withdrawing takes a place for a withdrawal, also if none is free. So callers who give up cannot
// make work faster than the cluster does it. The place is free after done, or after withdrawalCounts.
func (g *Gate) Withdrawing() (done func()) {
	p := &Place{gate: g}
	g.mu.Lock()
	g.take(p)
	g.mu.Unlock()
	stuck := g.clock.AfterFunc(withdrawalCounts, p.Skip)
	return func() {
		stuck.Stop()
		p.Skip()
	}
}

// IsOverloaded is for a call that is overdue. It reports whether callers wait at the gate, one was
// shed lately, or this call and several others still have no first answer.
func (p *Place) IsOverloaded() bool {
	g, now := p.gate, p.gate.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.waiting.len() > 0 || now.Before(g.mu.shed.Add(shedCounts)) || !p.freed.Load() && g.mu.taken > minLimit
}

// AnswerTime is how long a first answer should take at most; 0 before the first one.
func (p *Place) AnswerTime() time.Duration {
	g := p.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.limit.base == 0 {
		return 0
	}
	return g.mu.limit.target(0)
}

// Queued frees the place of a call that waits in its lock's queue.
func (p *Place) Queued() { p.free((*Gate).answered) }

// Skip frees a place whose call tells nothing about the cluster's speed.
func (p *Place) Skip() { p.free(func(*Gate, sample, time.Time) {}) }

// Leave frees the place of a call that has ended with f, which is nil for a grant.
func (p *Place) Leave(ctx context.Context, f *failure.Failure) {
	switch {
	case f == nil:
		p.Queued()
	case f.Final:
		p.free((*Gate).refusedByTable)
	case f.IsShed():
		p.free((*Gate).shedByMember)
	case f.Code == pb.ErrorCode_TIMEOUT, ctx.Err() != nil:
		p.free((*Gate).missed)
	default:
		p.Skip()
	}
}

// free tells the gate how the call has fared. note runs under the gate's mutex.
func (p *Place) free(note func(*Gate, sample, time.Time)) {
	if p == nil || p.freed.Swap(true) {
		return
	}
	g, now := p.gate, p.gate.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	note(g, sample{now.Sub(p.since), p.deadline, p.calls}, now)
	g.mu.taken--
	g.admit(now)
}

func (g *Gate) answered(s sample, now time.Time) {
	g.mu.answered = now
	g.mu.limit.answered(s, g.mu.waiting.len() > 0)
}

// refusedByTable leaves the limit alone: a refusal may need no commit, so its time says little.
func (g *Gate) refusedByTable(_ sample, now time.Time) { g.mu.answered = now }

func (g *Gate) shedByMember(s sample, now time.Time) {
	g.mu.answered, g.mu.shed = now, now
	g.missed(s, now)
}

func (g *Gate) missed(sample, time.Time) {
	g.mu.waiting.newestFirst = true
	g.mu.limit.missed()
}
