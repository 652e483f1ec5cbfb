package admission

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
)

const (
	// shedCounts is how long the cluster counts as overloaded after a call was shed.
	shedCounts = time.Second
	// outageAfter is how long a caller waits for a place while the cluster answers nobody.
	outageAfter = 2 * time.Second
	// withdrawalCounts is how long a withdrawal keeps a place at most. It may be repeated for a day.
	withdrawalCounts = time.Second
)

// Gate gives places to acquires. Its methods may be called concurrently. It has no goroutine.
type Gate struct {
	clock    clock.Clock
	onShed   func()
	standing atomic.Bool // see HasStandingQueue; it changes only under mu

	mu struct {
		sync.Mutex
		limit   limit
		taken   int
		waiting queue
		// answered is when the cluster last answered, and shed when this gate or a member's last shed a call.
		answered, shed time.Time
		// expecting is since when the open calls have all been without an answer.
		expecting time.Time
	}
}

// NewGate returns a gate. It calls onShed, which must not block, for each caller that gives up
// there because of an overload.
func NewGate(c clock.Clock, onShed func()) *Gate {
	g := &Gate{clock: c, onShed: onShed}
	g.mu.limit = newLimit()
	return g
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
	for p.await(ctx, min(patience, outageAfter), closed) && patience > outageAfter {
		patience -= outageAfter
		g.passInOutage(p)
	}
	if chans.IsClosed(p.admitted) && ctx.Err() == nil {
		return p, nil
	}
	overloaded := g.giveUp(p, !isCancelled(ctx))
	if chans.IsClosed(closed) {
		return nil, ifClosed
	}
	if overloaded {
		g.onShed()
	}
	return nil, failure.Unadmitted(ctx.Err(), overloaded)
}

// passInOutage admits a caller beyond the limit if the cluster answers nobody. There is no rate to
// protect then, and the caller must hear of the outage, not wait for all before it to fail.
func (g *Gate) passInOutage(p *Place) {
	now := g.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.list != nil && now.Sub(g.mu.answered) >= outageAfter {
		g.give(g.mu.waiting.remove(p), now)
	}
}

// enter takes a place, or joins the queue.
func (g *Gate) enter(p *Place) (admitted bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.waiting.len() == 0 {
		g.mu.limit.recover(p.since)
		if g.hasRoom(p.since) {
			g.take(p)
			return true
		}
	}
	p.admitted = make(chan struct{})
	g.mu.waiting.add(p)
	return false
}

// hasRoom reports whether a place is free. g.mu is held.
func (g *Gate) hasRoom(now time.Time) bool {
	l := &g.mu.limit
	size := l.size
	if l.base > 0 && now.Sub(g.mu.expecting) > l.target() {
		size = l.whileOverdue()
	}
	return float64(g.mu.taken)+0.5 < size
}

func (g *Gate) take(p *Place) {
	if g.mu.taken == 0 {
		g.mu.expecting = p.since
	}
	g.mu.taken++
	p.calls = g.mu.taken
}

// admit gives the free places to callers that wait. g.mu is held.
func (g *Gate) admit(now time.Time) {
	q, l := &g.mu.waiting, &g.mu.limit
	for q.len() > 0 && g.hasRoom(now) {
		if p := q.next(now, l); p != nil {
			g.give(p, now)
		}
	}
	g.standing.Store(q.len() > 0 && now.Sub(q.since) > l.target())
}

// HasStandingQueue reports whether the queue has not been empty for longer than an answer may take.
func (g *Gate) HasStandingQueue() bool { return g.standing.Load() }

// Hear takes the feedback that comes with an answer, before that answer frees its place.
func (g *Gate) Hear(f Feedback) {
	g.mu.Lock()
	defer g.mu.Unlock()
	f.Clients = cmp.Or(f.Clients, g.mu.limit.member.Clients)
	g.mu.limit.member = f
	if f.Overloaded {
		g.mu.limit.noteOverload(g.mu.taken, g.clock.Now())
	}
}

// give is take for a caller that has waited.
func (g *Gate) give(p *Place, now time.Time) {
	p.Waited, p.since = now.Sub(p.since), now
	if p.deadline > 0 {
		p.deadline = max(p.deadline-p.Waited, 1)
	}
	g.take(p)
	close(p.admitted)
}

// giveUp is for a caller that waits no longer. It reports whether the cluster has answered others
// meanwhile. Otherwise the places are taken because of an outage.
func (g *Gate) giveUp(p *Place, outOfTime bool) (overloaded bool) {
	now := g.clock.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	overloaded = g.mu.answered.After(p.since.Add(-p.Waited - g.mu.limit.target()))
	if overloaded {
		g.mu.shed = now
	}
	if overloaded && outOfTime && p.Waited+now.Sub(p.since) > g.mu.limit.target() {
		g.mu.waiting.newestFirst = true
	}
	if outOfTime {
		g.mu.limit.shed(now)
	}
	switch {
	case p.list != nil:
		g.mu.waiting.remove(p)
	case chans.IsClosed(p.admitted): // just now
		g.mu.taken--
	}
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
// An answered withdrawal shows how long an answer takes, even if no caller waits that long.
func (g *Gate) Withdrawing() (done func(answered bool)) {
	p := &Place{gate: g, since: g.clock.Now()}
	g.mu.Lock()
	g.take(p)
	g.mu.Unlock()
	stuck := g.clock.AfterFunc(withdrawalCounts, p.Skip)
	return func(answered bool) {
		stuck.Stop()
		if answered {
			p.free(withdrawn)
		}
		p.Skip()
	}
}

// note learns from the end of a call. g.mu is held.
func (g *Gate) note(p *Place, how outcome, now time.Time) {
	q, l := &g.mu.waiting, &g.mu.limit
	s := sample{at: now, took: max(now.Sub(p.since), 1), deadline: p.deadline, calls: p.calls, open: max(p.calls, g.mu.taken), wanted: q.len() > 0}
	switch how {
	case answered:
		g.mu.answered, g.mu.expecting = now, now
		l.answered(s)
	case withdrawn:
		g.mu.answered, g.mu.expecting = now, now
		if !l.isOverloaded(now) { // otherwise it shows the backlog
			l.measure(s)
		}
	case shedByMember:
		g.mu.answered, g.mu.shed = now, now
		fallthrough
	case timedOut:
		q.newestFirst = l.missed(s) || q.newestFirst
	case cancelled:
		// HTTP tells no deadline. If its callers hang up just after a long wait, the order wastes each place.
		q.newestFirst = p.Waited > l.target() || q.newestFirst
	}
}
