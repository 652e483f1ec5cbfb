package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/internal/call/callstream"
)

// StreamMode says whether Acquire, Release and Renew share one gRPC stream. That is several
// times faster than a unary call for each, and they mean the same. But gRPC's unary
// interceptors do not see calls on a stream.
type StreamMode int

const (
	// StreamAuto uses the stream unless you have set gRPC options. They may hold an
	// interceptor that must see every call.
	StreamAuto StreamMode = iota
	// StreamOn uses the stream also with your gRPC options.
	StreamOn
	// StreamOff makes every call a unary call.
	StreamOff
)

const (
	// reopenAfter is the least time between two streams to a member. refusedFor is the same
	// for a member that did not accept the last one.
	reopenAfter = time.Second
	refusedFor  = 30 * time.Second
	// streamMessage is the least MaxMessageSize that every message of a stream fits into.
	streamMessage = 64 << 10
)

// usesStream resolves StreamAuto. Call it before the client adds DialOptions of its own.
func (c *Config) usesStream() bool {
	return c.MaxMessageSize >= streamMessage && (c.Stream == StreamOn || c.Stream == StreamAuto && len(c.DialOptions) == 0)
}

// mayStream reports whether a call may go on the stream. One with gRPC headers of its own,
// such as a trace or a token, may not: the stream has no place for them.
func (c *remote) mayStream(ctx context.Context) bool {
	if c.cfg.Stream != StreamOn {
		return false
	}
	_, headers := metadata.FromOutgoingContext(ctx)
	return !headers
}

// offerStream opens a stream to a member that has just answered, unless it has one. The
// stream ends with ctx, or with the endpoint.
func (p *endpoints) offerStream(ctx context.Context, e *endpoint) {
	now := p.since()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed || e.retired || p.mu.cluster == "" || !e.wantsStream(now) {
		return
	}
	e.streamOpened = now
	ctx = metadata.AppendToOutgoingContext(ctx, clusterHeader, p.mu.cluster)
	conn := e.conns[laneUrgent] // never the other one: the stream would stay there
	if last := e.stream.Load(); last != nil {
		e.earlier = slices.DeleteFunc(append(e.earlier, last), isDone)
	}
	e.stream.Store(callstream.Open(ctx, conn, func(cluster, leader string) error {
		if why := p.heard(e, cluster, leader); why != "" {
			return errors.New(why)
		}
		return nil
	}))
}

// wantsStream reports whether it is time for a new stream. The pool's mutex is held.
func (e *endpoint) wantsStream(now int64) bool {
	last := e.stream.Load()
	if last == nil {
		return true
	}
	age := time.Duration(now - e.streamOpened)
	if last.WasOpen() {
		return age >= reopenAfter && !last.IsOpen()
	}
	return age >= refusedFor && isDone(last)
}

func isDone(s *callstream.Stream) bool {
	select {
	case <-s.Done():
		return true
	default:
		return false
	}
}

// streamEndpoint returns the endpoint that a call would try first, if that has a stream,
// and how many others there are. The caller must call done for it.
func (p *endpoints) streamEndpoint(l lane, now time.Time) (_ *endpoint, others int) {
	since := p.sinceAt(now)
	p.mu.Lock()
	defer p.mu.Unlock()
	list := p.mu.list
	i := slices.IndexFunc(list, func(e *endpoint) bool { return e.name == p.mu.leader })
	if i < 0 || !list[i].streams(since) || list[i].isFull(l) { // otherwise its open stream shows that it ranks first
		if !slices.ContainsFunc(list, func(e *endpoint) bool { return e.streams(since) }) {
			return nil, 0
		}
		list, i = slices.Clone(list), 0
		p.rank(list, l, p.mu.leader)
	}
	if !list[i].streams(since) {
		return nil, 0
	}
	p.reconnect(since)
	list[i].users++
	return list[i], len(list) - 1
}

// reconnect replaces lost connections for calls on a stream; unary calls do that in choose.
// Without it, a client could stay with a follower, and not know which members are down. p.mu is held.
func (p *endpoints) reconnect(now int64) {
	if time.Duration(now-p.mu.reconnected) < reopenAfter {
		return
	}
	p.mu.reconnected = now
	for _, e := range p.mu.list {
		e.connect()
	}
}

// streams reports whether the endpoint has an open stream, and nothing speaks against it.
func (e *endpoint) streams(now int64) bool {
	s := e.stream.Load()
	return s != nil && s.IsOpen() && now >= e.suspectUntil.Load() && !e.alien.Load()
}
