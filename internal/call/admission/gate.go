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

// shedCounts is how long the cluster counts as overloaded after a call was shed.
const shedCounts = time.Second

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

// IsOverloaded reports whether callers wait here, or one was shed lately.
func (g *Gate) IsOverloaded() bool {
	now := g.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.waiting.len() > 0 || now.Before(g.mu.shed.Add(shedCounts))
}

// Queued frees the place of a call that waits in its lock's queue.
func (p *Place) Queued() { p.free((*Gate).answered) }

// Skip frees the place of a call of which nobody tells whether it waits in its lock's queue.
func (p *Place) Skip() { p.free(func(*Gate, *Place, time.Time) bool { return true }) }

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

// free tells the gate how the call has fared. note runs under the gate's mutex. It returns false
// if it frees the place itself.
func (p *Place) free(note func(*Gate, *Place, time.Time) bool) {
	if p == nil || p.freed.Swap(true) {
		return
	}
	g, now := p.gate, p.gate.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if note(g, p, now) {
		g.mu.taken--
	}
	g.admit(now)
}

func (p *Place) sample(now time.Time) sample { return sample{now.Sub(p.since), p.deadline, p.calls} }

func (g *Gate) answered(p *Place, now time.Time) bool {
	g.mu.answered = now
	g.mu.limit.answered(p.sample(now), g.mu.waiting.len() > 0)
	return true
}

// refusedByTable leaves the limit alone: a refusal may need no commit, so its time says little.
func (g *Gate) refusedByTable(_ *Place, now time.Time) bool {
	g.mu.answered = now
	return true
}

func (g *Gate) shedByMember(p *Place, now time.Time) bool {
	g.mu.answered, g.mu.shed, g.mu.waiting.newestFirst = now, now, true
	g.mu.limit.missed(p.sample(now))
	return true
}

// missed keeps a place that others want until its answer is due, because the cluster still works on
// the call. Otherwise callers with very short deadlines would pass without any bound.
func (g *Gate) missed(p *Place, now time.Time) bool {
	g.mu.waiting.newestFirst = true
	g.mu.limit.missed(p.sample(now))
	early := g.mu.limit.target(0) - now.Sub(p.since)
	if early <= 0 || g.mu.waiting.len() == 0 {
		return true
	}
	g.clock.AfterFunc(early, (&Place{gate: g}).Skip)
	return false
}
