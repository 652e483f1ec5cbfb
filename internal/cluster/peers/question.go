package peers

import (
	"context"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/cluster/startup"
)

// An open status page asks each member three questions a second. A new connection with TLS
// costs far more than its answer, so a stream stays open for the next question.

const (
	// idleLimit is how long a stream waits for that. It is below the peer's HandshakeTimeout.
	idleLimit = 2 * time.Second
	// reuseLimit is how long after its dial a stream is kept. A status must also show that new connections fail.
	reuseLimit = 10 * time.Second
)

// question asks a member for its report, or sends it diagnostics unless they are nil. It blocks at most GreetLimit.
// The member may get a question twice.
func (p *Peers) question(ctx context.Context, name string, diagnostics []byte) (startup.Hello, error) {
	ctx, cancel := p.life.Clock.WithTimeout(ctx, runqueue.Stretch(startup.GreetLimit))
	defer cancel()
	addr, err := p.Address(name)
	if err != nil {
		return startup.Hello{}, err
	}
	mine := p.bootstrap.Hello(name, startup.AsksForReport)
	mine.WantsReport, mine.Diagnostics = diagnostics == nil, diagnostics
	to := route{name: name, addr: addr, forReports: mine.WantsReport}
	askOn := func(stream Stream, dialled time.Time) (startup.Hello, error) {
		answer, err := p.shakeHands(ctx, stream, name, &mine)
		if err == nil {
			p.idle.put(to, &idleStream{Stream: stream, dialled: dialled}, p.life.Clock)
		}
		return answer, err
	}
	if idle := p.idle.take(to); idle != nil {
		// The peer may have closed it, or restarted. Only a new connection tells how it is now.
		if answer, err := askOn(idle.Stream, idle.dialled); err == nil || ctx.Err() != nil {
			return answer, err
		}
	}
	stream, err := p.dial(ctx, name, addr)
	if err != nil {
		return startup.Hello{}, err
	}
	return askOn(stream, p.life.Clock.Now())
}

// route is what a stream can be used for again. Reports and diagnostics are often asked for at the same moment.
type route struct {
	name, addr string
	forReports bool
}

// idleStreams has at most one stream for each route. The transport's Close ends them, like all others.
type idleStreams struct {
	mu      sync.Mutex
	byRoute map[route]*idleStream
}

type idleStream struct {
	Stream
	dialled time.Time
	expiry  clock.Timer
}

// take returns a stream that is now the caller's, or nil.
func (s *idleStreams) take(to route) *idleStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle := s.byRoute[to]
	if idle == nil {
		return nil
	}
	delete(s.byRoute, to)
	idle.expiry.Stop()
	return idle
}

// put keeps a stream for idleLimit, or closes it if it is old or the route has one.
func (s *idleStreams) put(to route, idle *idleStream, c clock.Clock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byRoute[to] != nil || c.Now().Sub(idle.dialled) >= reuseLimit {
		_ = idle.Close() // its answer is here
		return
	}
	idle.expiry = c.AfterFunc(idleLimit, func() { s.expire(to, idle) })
	s.byRoute[to] = idle
}

func (s *idleStreams) expire(to route, idle *idleStream) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byRoute[to] == idle { // or take was quicker
		delete(s.byRoute, to)
		_ = idle.Close() // nothing is under way
	}
}
