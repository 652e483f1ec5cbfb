// Package links keeps one stream open to each instance that this one asks, so that a report costs no handshake.
package links

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/join/protocol"
)

// Config says how a Pool asks a question.
type Config struct {
	// Dial opens a stream, and asks on it. Talk asks on an open one.
	Dial func(ctx context.Context, addr string) (*protocol.Conversation, *protocol.Message, error)
	Talk func(ctx context.Context, c *protocol.Conversation) (*protocol.Message, error)
}

// Pool has the streams of one instance. All methods may be called concurrently.
type Pool struct {
	cfg Config

	mu    sync.Mutex
	links map[string]*link // by address
}

// link is the stream to one address.
type link struct {
	busy  chan struct{} // has a token during a question, which owns the fields below users
	users int           // belongs to Pool.mu

	stream *protocol.Conversation // nil after a failure
	err    error                  // of the last question
	usedAt time.Time
}

// New returns an empty pool. Its streams end with their transport.
func New(cfg Config) *Pool { return &Pool{cfg: cfg, links: map[string]*link{}} }

// Ask asks one question. Questions to one address take turns.
func (p *Pool) Ask(ctx context.Context, addr string) (answer *protocol.Message, err error) {
	l, done := p.use(addr)
	defer done()
	begun := time.Now()
	select {
	case l.busy <- struct{}{}:
		defer func() { <-l.busy }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if l.err != nil && l.usedAt.After(begun) { // two questions must not wait for a silent address in turn
		return nil, l.err
	}
	if l.stream != nil {
		if answer, err = p.cfg.Talk(ctx, l.stream); err != nil {
			l.close() // the other instance may have restarted
		}
	}
	if l.stream == nil && !errors.Is(err, context.DeadlineExceeded) {
		l.stream, answer, err = p.cfg.Dial(ctx, addr)
	}
	l.usedAt, l.err = time.Now(), err
	if ctx.Err() != nil {
		l.err = nil // it says nothing about the address
	}
	return answer, err
}

func (p *Pool) use(addr string) (_ *link, done func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l := p.links[addr]
	if l == nil {
		l = &link{busy: make(chan struct{}, 1)}
		p.links[addr] = l
	}
	l.users++
	return l, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		l.users--
	}
}

// CloseIdle closes the streams that were not used for so long.
func (p *Pool) CloseIdle(limit time.Duration) {
	var idle []*link
	p.mu.Lock()
	for addr, l := range p.links {
		if l.users == 0 && time.Since(l.usedAt) > limit {
			idle = append(idle, l)
			delete(p.links, addr)
		}
	}
	p.mu.Unlock()
	for _, l := range idle {
		l.close()
	}
}

// Len is how many addresses were asked lately.
func (p *Pool) Len() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.links)
}

func (l *link) close() {
	if l.stream != nil {
		_ = l.stream.Close() // nothing is under way
		l.stream = nil
	}
}
