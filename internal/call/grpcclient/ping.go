package grpcclient

import (
	"container/list"
	"context"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// A machine that hangs, or has lost its power, does not close its connections. gRPC
// notices after half a minute; the cluster keeps the place of a wait for 2 s. So a
// member is pinged every second while calls wait there, once for each connection. If it
// does not answer, or is cut off from its cluster, and another member serves, the calls
// claim their places there. Most calls that only wait for an answer leave in the same way.
// If no other endpoint serves, they leave for new connections to the same address: the old ones
// may be dead, or a load balancer may lead to another member.
//
// An election takes less time than that. So the calls leave sooner if another member names a new leader.

const (
	pingInterval = time.Second
	// pingTimeout is how long a member may take to answer before others are asked.
	pingTimeout = time.Second
	// pingLead is how much sooner than pingInterval the first ping is sent. It has that much more time.
	pingLead = 600 * time.Millisecond
	// doubtAfter is how long a member may take to answer before others are asked for a new leader, and
	// how often they are asked.
	doubtAfter = 125 * time.Millisecond
	// maxLeaves is how often a call without a place in a queue leaves a silent member. The call
	// may be the cause itself: on a slow link, the pings queue behind its large answer.
	maxLeaves = 2
	// maxAhead is how many calls may wait on the first connection while pings use it. A large one
	// counts once for each KiB. Behind a crowd, a ping is late at every member, and the crowd
	// would move on for ever.
	maxAhead = 64
)

// silence is why an attempt that waited has left its member.
type silence struct{ serves *endpoint } // the member that does

func (silence) Error() string {
	return "the member is unreachable or cut off from the quorum; another member is available"
}

// leavesSilence reports whether the call leaves a silent member. A wait for a lock always
// does, to keep its place. So does a wait for changes, up to maxLeaves. Another call does if
// the policy repeats it, with two exceptions. Health and GetStatus ask about that very member.
// EnqueueWaiter, and CancelWait without a RequestID, could undo a later call when the member runs again.
func (x *exchange) leavesSilence() bool {
	if x.Wait > 0 {
		return x.Op == retry.Acquire || x.moves < maxLeaves
	}
	repeatable := x.Op == retry.Acquire || !x.Unnamed && !x.asksMember()
	return repeatable && x.moves < maxLeaves && x.Policy.Retries(pb.ErrorCode_UNAVAILABLE)
}

// pinger is for the attempts that wait on one connection. Its context ends when the
// last of them has gone, or with a silence. If the last got no answer, the member is
// still checked: otherwise short waits would never find out that it hangs.
type pinger struct {
	conn   lane
	waits  list.List       // of *waitingAttempt, the oldest first
	first  clock.Timer     // most waits are over before it fires
	due    time.Time       // when the time of the first ping begins to count
	latest context.Context // of the latest wait that is left; its values may be the credentials for a ping
	ctx    context.Context
	end    context.CancelCauseFunc
}

// waitingAttempt is an attempt that a pinger is for.
type waitingAttempt struct {
	ctx      context.Context
	size     int         // of its request
	arriving atomic.Bool // its answer has begun to arrive
	since    time.Time
	resend   context.CancelCauseFunc // nil unless it is a wait
}

// waitingAt returns the context of an attempt that is about to wait at e: it ends when
// the member falls silent. Pings count after untilPing. If others wait there already, only
// an untilPing of 0 makes them begin sooner. The caller must call leave.
func (c *Client) waitingAt(ctx context.Context, e *endpoint, conn lane, size int, waits bool, untilPing time.Duration) (_ context.Context, leave func()) {
	e.pingMu.Lock()
	defer e.pingMu.Unlock()
	p := e.pingers[conn]
	if p == nil {
		p = &pinger{conn: conn, due: c.clock.Now().Add(untilPing)}
		p.ctx, p.end = context.WithCancelCause(context.Background())
		e.pingers[conn] = p
		p.first = c.clock.AfterFunc(untilPing-pingLead, func() { c.keepPinging(e, p) })
	} else if untilPing == 0 && p.first.Stop() {
		p.due = c.clock.Now()
		p.first.Reset(0)
	}
	attempt := &waitingAttempt{ctx: ctx, size: size, since: c.clock.Now()}
	wait := p.waits.PushBack(attempt)
	p.latest = ctx
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, arrivingKey{}, &attempt.arriving))
	if waits {
		attempt.resend = cancel
	}
	stop := context.AfterFunc(p.ctx, func() { cancel(context.Cause(p.ctx)) })
	return ctx, func() {
		answered := !c.ranOut(ctx)
		stop()
		cancel(nil)
		e.pingMu.Lock()
		defer e.pingMu.Unlock()
		p.waits.Remove(wait)
		if left := p.waits.Back(); left != nil {
			p.latest = left.Value.(*waitingAttempt).ctx // this one may have failed for lack of credentials
		} else if answered || c.life.Err() != nil {
			e.endPings(p, nil)
		}
	}
}

// endPings ends a pinger. The next wait begins another. e.pingMu is held.
func (e *endpoint) endPings(p *pinger, cause error) {
	p.first.Stop()
	p.end(cause)
	if e.pingers[p.conn] == p {
		e.pingers[p.conn] = nil
	}
}

// endIdlePings ends a pinger if nobody waits.
func (e *endpoint) endIdlePings(p *pinger) {
	e.pingMu.Lock()
	defer e.pingMu.Unlock()
	if p.waits.Len() == 0 {
		e.endPings(p, nil)
	}
}

// pingContext returns a context that ends with a pinger, and has the values of its latest
// wait. The caller must call done.
func (e *endpoint) pingContext(p *pinger) (_ context.Context, done func()) {
	e.pingMu.Lock()
	defer e.pingMu.Unlock()
	ctx, cancel := context.WithCancel(context.WithoutCancel(p.latest))
	stop := context.AfterFunc(p.ctx, cancel)
	return ctx, func() {
		stop()
		cancel()
	}
}

// pingLane returns the lane of a pinger's next ping. A ping must not stand behind a crowd,
// or behind a large answer.
func (e *endpoint) pingLane(p *pinger) lane {
	e.pingMu.Lock()
	defer e.pingMu.Unlock()
	if p.conn != laneCalls {
		return laneUrgent
	}
	for wait, ahead := p.waits.Front(), 0; wait != nil; wait = wait.Next() {
		attempt := wait.Value.(*waitingAttempt)
		if ahead += 1 + attempt.size>>10; ahead > maxAhead || attempt.arriving.Load() {
			return laneUrgent
		}
	}
	return lanePassing
}

// reportSilent marks a member that has fallen silent. The client may know its address under a second name,
// as a DNS record and as the leader. But if new connections to that address serve, only those of e are dead.
func (c *Client) reportSilent(e, serves *endpoint) {
	now := c.clock.Now()
	e.health.report(silent, now)
	for _, other := range c.pool.snapshot() {
		if other.addr == e.addr && serves.addr != e.addr {
			other.health.report(silent, now)
		}
	}
}

// keepPinging pings a member until nobody waits there.
func (c *Client) keepPinging(e *endpoint, p *pinger) {
	if !c.Calls.Begin() {
		return // the client is closed
	}
	defer c.Calls.End()
	defer context.AfterFunc(c.life, func() { e.endIdlePings(p) })()
	for alone, lead := 0, max(0, p.due.Sub(c.clock.Now())); p.ctx.Err() == nil; lead = 0 {
		next := c.clock.Now().Add(pingInterval)
		e.resendOld(p, c.clock.Now())
		for _, other := range c.pool.snapshot() { // a long wait makes no call that would reconnect
			other.connect()
			if !other.ready(laneCalls) {
				c.pool.lookUpBehind() // it may have moved
			}
		}
		ctx, done := e.pingContext(p)
		l := e.pingLane(p)
		better := c.betterThan(ctx, e, l, lead+runqueue.Stretch(pingTimeout), &alone)
		done()
		if l == lanePassing && e.pingLane(p) != l {
			better = nil // something has got ahead of the ping; the next one decides
		}
		if better != nil {
			c.reportSilent(e, better)
			e.pingMu.Lock()
			e.endPings(p, silence{better})
			e.pingMu.Unlock()
			return
		}
		if alone == 1 { // one answer without a leader decides nothing; ask again sooner, to leave time for a claim
			next = next.Add(-pingInterval / 2)
		} else {
			e.endIdlePings(p)
		}
		c.clock.Sleep(p.ctx, max(0, next.Sub(c.clock.Now())))
	}
}
