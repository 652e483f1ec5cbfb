package grpcclient

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// A machine that hangs, or has lost its power, does not close its connections. gRPC
// notices after half a minute; the cluster keeps the place of a wait for 2 s. So a
// member is pinged every second while calls wait there, once for each connection. If it
// does not answer, or is cut off from its cluster, and another member serves, the calls
// claim their places there. Most calls that only wait for an answer leave in the same way.
// If just one connection is dead, and no other member is connected, they leave for new
// connections to the same member.

const (
	pingInterval = time.Second
	// pingPatience is how long a member may take to answer before others are asked.
	pingPatience = time.Second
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
	return "it does not answer any more, or has lost the cluster, and another member serves"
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
	latest context.Context // of the latest wait that is left; its values may be the credentials for a ping
	ctx    context.Context
	end    context.CancelCauseFunc
}

// waitingAttempt is an attempt that a pinger is for.
type waitingAttempt struct {
	ctx      context.Context
	size     int         // of its request
	arriving atomic.Bool // its answer has begun to arrive
}

// waitingAt returns the context of an attempt that is about to wait at e: it ends when
// the member falls silent. Pings begin after untilPing. If others wait there already, only
// an untilPing of 0 makes them begin sooner. The caller must call leave.
func (c *Client) waitingAt(ctx context.Context, e *endpoint, conn lane, size int, untilPing time.Duration) (_ context.Context, leave func()) {
	e.pingMu.Lock()
	defer e.pingMu.Unlock()
	p := e.pingers[conn]
	if p == nil {
		p = &pinger{conn: conn}
		p.ctx, p.end = context.WithCancelCause(context.Background())
		e.pingers[conn] = p
		p.first = c.clock.AfterFunc(untilPing, func() { c.keepPinging(e, p) })
	} else if untilPing == 0 && p.first.Stop() {
		p.first.Reset(0)
	}
	attempt := &waitingAttempt{ctx: ctx, size: size}
	wait := p.waits.PushBack(attempt)
	p.latest = ctx
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, arrivingKey{}, &attempt.arriving))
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

// keepPinging pings a member until nobody waits there.
func (c *Client) keepPinging(e *endpoint, p *pinger) {
	if !c.Begin() {
		return // the client is closed
	}
	defer c.End()
	defer context.AfterFunc(c.life, func() { e.endIdlePings(p) })()
	for alone := 0; p.ctx.Err() == nil; {
		next := c.clock.Now().Add(pingInterval)
		for _, other := range c.pool.snapshot() { // a long wait makes no call that would reconnect
			other.connect()
			if !other.ready(laneCalls) {
				c.pool.lookUpBehind() // it may have moved
			}
		}
		ctx, done := e.pingContext(p)
		l := e.pingLane(p)
		better := c.betterThan(ctx, e, l, &alone)
		done()
		if l == lanePassing && e.pingLane(p) != l {
			better = nil // something has got ahead of the ping; the next one decides
		}
		if better != nil {
			e.health.report(silent, c.clock.Now())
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

// betterThan pings a member, and returns where its waits should go, nil if they should
// stay. When it does not answer in time, this process may have been stopped, or the
// whole cluster may be slow; when it has no leader, there may be an election. So the
// waits leave only for a member that serves: others may have fallen silent, too. alone
// counts the answers without a leader: a new one is not heard of everywhere at once.
func (c *Client) betterThan(ctx context.Context, e *endpoint, l lane, alone *int) *endpoint {
	ctx, cancel := c.clock.WithTimeout(ctx, 2*pingPatience)
	var pings sync.WaitGroup
	defer pings.Wait()
	defer cancel()
	here := make(chan bool, 1)
	pings.Go(func() {
		if answered, leader := c.ping(ctx, e, l); answered {
			here <- leader
		}
	})
	patience := c.clock.NewTimer(pingPatience)
	defer patience.Stop()
	mute := false
	select {
	case leader := <-here:
		if *alone++; leader {
			*alone = 0
		}
		if *alone < 2 {
			return nil
		}
	case <-ctx.Done():
		return nil
	case <-patience.C:
		mute = true
	}
	elsewhere := c.search(ctx, &pings, e, l, mute)
	select {
	case <-here: // it was slow
		return nil
	case <-ctx.Done():
		return nil
	case other := <-elsewhere:
		if len(here) > 0 || !mute && c.serves(ctx, e, l) { // the election may have ended for both
			return nil
		}
		return other
	}
}

// search looks for endpoints that serve in the place of e, until ctx ends.
func (c *Client) search(ctx context.Context, pings *sync.WaitGroup, e *endpoint, l lane, mute bool) <-chan *endpoint {
	others := slices.DeleteFunc(c.pool.snapshot(), func(other *endpoint) bool { return other == e })
	found := make(chan *endpoint, len(others)+1)
	// For the next search: the others may have new addresses. One that looks connected may be
	// the same member under the name that it advertises.
	c.pool.lookUpBehind()
	if mute && !slices.ContainsFunc(others, func(other *endpoint) bool { return other.ready(l) }) {
		pings.Go(func() {
			if fresh := c.redial(ctx, e, l); fresh != nil {
				found <- fresh
			}
		})
	}
	for _, other := range others {
		pings.Go(func() {
			if c.awaitServing(ctx, other, l) {
				found <- other
			}
		})
	}
	return found
}

// redial replaces an endpoint that is silent on one lane, and returns the new one, or nil. gRPC
// cannot be told to drop a connection. The member must answer on the other lane: one that hangs
// needs no more connections. And it must serve on the new ones: it may be out of files.
func (c *Client) redial(ctx context.Context, e *endpoint, mute lane) *endpoint {
	other := laneUrgent
	if mute == laneUrgent {
		other = lanePassing
	}
	if !c.serves(ctx, e, other) {
		return nil
	}
	return c.pool.replace(e, func(fresh *endpoint) bool { return c.serves(ctx, fresh, mute) })
}

// awaitServing pings a member until it serves. False means that ctx has ended. One ping is
// not enough during an election: the new leader keeps a waiter's turn for only 2 s.
func (c *Client) awaitServing(ctx context.Context, e *endpoint, l lane) bool {
	for ctx.Err() == nil {
		if c.serves(ctx, e, l) {
			return true
		}
		c.clock.Sleep(ctx, pingInterval/2)
	}
	return false
}

// serves reports whether a member answers a ping, and has a leader.
func (c *Client) serves(ctx context.Context, e *endpoint, l lane) bool {
	answered, leader := c.ping(ctx, e, l)
	return answered && leader
}

// ping reports whether a member answers, be it with an error, and whether it has a
// leader. One of an earlier build does not know the call, and counts as having one.
func (c *Client) ping(ctx context.Context, e *endpoint, l lane) (answered, leader bool) {
	if !c.pool.use(e) {
		return false, false
	}
	defer c.pool.done(e)
	var header, trailer metadata.MD
	answer := new(pb.PingResponse)
	ctx, sent := withMark(ctx)
	err := c.sendOn(ctx, e, c.pick(ctx, e, l, ownPatience), l, sent, func(ctx context.Context, conn *grpc.ClientConn) error {
		return conn.Invoke(c.pool.addressed(ctx), pb.RaftLock_Ping_FullMethodName, new(pb.PingRequest), answer,
			grpc.Header(&header), grpc.Trailer(&trailer))
	})
	switch status.Code(err) {
	case codes.Unavailable, codes.Canceled, codes.DeadlineExceeded:
		return false, false
	}
	address := told(leaderHeader, header, trailer)
	alien := c.hearHeaders(e, header, trailer) != ""
	if status.Code(err) == codes.ResourceExhausted { // the identity is over its limit, but the headers still name the leader
		return !alien, address != ""
	}
	return !alien, err != nil || answer.GetHasLeader()
}
