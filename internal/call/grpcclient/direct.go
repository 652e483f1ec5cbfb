package grpcclient

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/base/clock"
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
	// Call has the contract of callstream.Handler.Call. Its context has no values of the caller.
	Call func(context.Context, *callstream.Request) callstream.Reply
}

// maxIdleAttempts is how many direct attempts are kept for reuse. One entry of the log takes as many calls.
const maxIdleAttempts = 1024

// localMember makes the direct attempts of a client.
type localMember struct {
	Local
	ctx  context.Context // ends with the client
	idle chan *directAttempt
}

// SetLocal enables direct attempts. Call it before the client is used.
func (c *Client) SetLocal(member Local) {
	ctx, cancel := context.WithCancelCause(context.Background())
	context.AfterFunc(c.life, func() { cancel(callctx.ErrConnectionLost) })
	c.local = &localMember{Local: member, ctx: ctx, idle: make(chan *directAttempt, maxIdleAttempts)}
}

// leads is false for nil.
func (m *localMember) leads() bool { return m != nil && m.IsLeader() }

// directAttempt has a context and a timer, which serve one call after the other until either fires.
type directAttempt struct {
	ctx context.Context // what the member gets
	// disconnect ends ctx like a lost connection. So a wait keeps its place for the retry, and
	// only this client decides about a withdrawal.
	disconnect func()
	slow       *clock.Timer // starts the watch; nil before the first call
	watching   chan watch

	exchange *exchange
	caller   context.Context
	request  callstream.Request
}

func (m *localMember) newAttempt() *directAttempt {
	select {
	case a := <-m.idle:
		return a
	default:
	}
	ctx, cancel := context.WithCancelCause(m.ctx)
	return &directAttempt{ctx: ctx, disconnect: func() { cancel(callctx.ErrConnectionLost) }, watching: make(chan watch, 1)}
}

func (m *localMember) recycle(a *directAttempt) {
	a.exchange, a.caller, a.request = nil, nil, callstream.Request{}
	select {
	case m.idle <- a:
	default:
		a.disconnect() // or m.ctx would keep it
	}
}

// watchAfter starts the watch after d. Until the timer is stopped, or a.watching has delivered,
// the exchange belongs to the timer.
func (a *directAttempt) watchAfter(d time.Duration) {
	if a.slow != nil {
		a.slow.Reset(d)
		return
	}
	a.slow = new(a.exchange.Clock.AfterFunc(d, func() {
		w := a.exchange.watchFirst(a.caller)
		context.AfterFunc(w.ctx, a.disconnect)
		a.watching <- w
	}))
}

// call calls the member. The watch is zero if the member has answered within slowAfter.
func (m *localMember) call(ctx context.Context, x *exchange, slowAfter time.Duration) (reply callstream.Reply, w watch) {
	a := m.newAttempt()
	a.exchange, a.caller, a.request = x, ctx, x.item(ctx)
	stop := func() bool { return true }
	if ctx.Done() != nil {
		stop = context.AfterFunc(ctx, a.disconnect)
	}
	a.watchAfter(slowAfter)
	reply = m.Call(a.ctx, &a.request)
	if connected := stop(); !a.slow.Stop() {
		w = <-a.watching
	} else if connected {
		m.recycle(a)
	}
	return reply, w
}

// tryDirect makes the first attempt as a function call, if the local member leads.
func (x *exchange) tryDirect(ctx context.Context) (_ *failure.Failure, tried bool) {
	c := x.client
	if !c.local.leads() {
		return nil, false
	}
	e, others := c.pool.localEndpoint(c.local.Address, x.Begun)
	if e == nil {
		return nil, false
	}
	defer c.pool.done(e)
	if c.DefaultTTL() != c.local.DefaultTTL {
		c.defaultTTL.Store(int64(c.local.DefaultTTL))
	}
	x.at, x.rounds, x.Sent = e, 1, x.Begun
	reply, w := c.local.call(ctx, x, min(cmp.Or(x.attemptTimeout(ctx, others), x.Timeout), callstream.Briefly))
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
