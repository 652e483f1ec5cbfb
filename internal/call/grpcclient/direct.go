package grpcclient

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/internal/call/failure"
)

// Local is a member in the client's process. While it leads, an attempt that could go on a stream
// is a function call on the caller's goroutine: a direct attempt.
//
// A slow direct attempt is watched like a slow one on the stream. It has the same timeout, and
// the member gets the same pings, so the call leaves a leader that hangs or is cut off.
type Local struct {
	Address    string // of its endpoint, which takes pings, retries and all other calls
	DefaultTTL time.Duration
	// IsLeader must not block. Its answer may be outdated, so Call must work in any role.
	IsLeader func() bool
	// Call has the contract of callstream.Handler.Call. Its context is a callctx.Linked. So a
	// wait keeps its place when the attempt ends, and only this client decides about a withdrawal.
	Call func(context.Context, *callstream.Request) callstream.Reply
}

// SetLocal enables direct attempts. Call it again if the address changes.
func (c *Client) SetLocal(member Local) { c.local.Store(&member) }

// leads is false for nil.
func (m *Local) leads() bool { return m != nil && m.IsLeader() }

// directAttempt is reused with its exchange, until its context ends.
type directAttempt struct {
	ctx    *callctx.Linked
	period uint64 // of the sweeper, when the last call began
	// unwatched is period while a call runs without a watch, and otherwise 0. If the sweeper
	// resets it, the exchange belongs to the sweeper until watching delivers.
	unwatched atomic.Uint64
	watching  chan watch

	exchange *exchange
	caller   context.Context
}

// Queued implements callctx.Relay.
func (a *directAttempt) Queued() { a.exchange.onQueued(a.caller)() }

// Within implements callctx.Relay. The member has no gate for direct attempts.
func (*directAttempt) Within() time.Duration { return 0 }

func (a *directAttempt) startWatch() {
	w := a.exchange.watchFirst(a.caller)
	context.AfterFunc(w.ctx, a.ctx.Disconnect)
	a.watching <- w
}

// beginDirect returns the context for the member. limit is the attempt's timeout. endDirect must follow.
func (x *exchange) beginDirect(ctx context.Context, limit time.Duration) context.Context {
	if x.direct == nil {
		x.direct = &directAttempt{watching: make(chan watch, 1), exchange: x}
		x.direct.ctx = callctx.NewLinked(x.direct)
	}
	a := x.direct
	a.caller, a.ctx.CallerDone = ctx, ctx.Done()
	if limit < callstream.Briefly || !x.client.sweeper.add(a) {
		a.startWatch()
	}
	return a.ctx
}

// endDirect returns the watch of the attempt. That is zero if the member has answered soon.
func (x *exchange) endDirect() (w watch) {
	a := x.direct
	if a.unwatched.Swap(0) == 0 {
		w = <-a.watching
	}
	if a.caller = nil; w.ctx != nil || a.ctx.Err() != nil {
		x.direct = nil
	}
	return w
}

// tryDirect makes the first attempt as a function call, if the local member leads.
func (x *exchange) tryDirect(ctx context.Context) (_ *failure.Failure, tried bool) {
	c := x.client
	local := c.local.Load()
	if !local.leads() {
		return nil, false
	}
	e, others := c.pool.localEndpoint(local.Address, x.Sent)
	if e == nil {
		return nil, false
	}
	defer c.pool.done(e)
	if c.DefaultTTL() != local.DefaultTTL {
		c.defaultTTL.Store(int64(local.DefaultTTL))
	}
	x.at, x.rounds, x.others = e, 1, others
	item := x.item(ctx)
	reply := local.Call(x.beginDirect(ctx, cmp.Or(x.attemptTimeout(ctx, others), x.Timeout)), item)
	w := x.endDirect()
	f, err := x.takeReply(&reply, nil)
	if w.ctx == nil {
		if err == nil && (f == nil || f.Final) {
			x.took = x.Clock.Now().Sub(x.Sent)
			return f, true
		}
		w = x.watchFirst(ctx)
	}
	defer w.stop()
	if ended := cmp.Or(ctx.Err(), w.ctx.Err()); err != nil && ended != nil { // the member has seen only a lost connection
		<-w.ctx.Done()
		err = status.FromContextError(ended).Err()
	}
	return x.conclude(w.ctx, f, err, true), true
}

// localEndpoint is streamEndpoint for the local member, which leads. It returns nil while
// attempts or pings have found that member unhealthy.
func (p *pool) localEndpoint(addr string, now time.Time) (_ *endpoint, others int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	e := find(p.mu.list, addr, addr)
	if e == nil || e.health.at(now).condition != healthy {
		return nil, 0
	}
	if p.mu.leader != addr {
		p.follow(addr)
	}
	p.reconnect(now)
	e.users++
	return e, len(p.mu.list) - 1
}
