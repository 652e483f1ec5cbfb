package mutex

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/callctx"
)

// grant is a lock that the cluster has given to a Set.
type grant struct {
	held     *client.Held
	ctx      *sharedContext // gives its renewals the values of the latest caller
	clientID string
	wrapped  bool // see verify; never with Keep, whose callers enter without a call
	since    time.Time
	wanted   <-chan struct{}     // nil if the grant is for one use
	closing  <-chan struct{}     // closed when the Close of its client begins; nil if the grant is for one use
	released func()              // tells the Set; it may be called again
	last     atomic.Pointer[use] // the latest whose work has begun
	lookedAt int                 // uses at the last answer to its keeper, which alone needs this

	// The Set's mutex guards these.
	uses      int
	idleSince time.Time
	recalled  bool // its keeper wants it to go
}

// newGrant makes a grant, which the Set and a member that closes wait for until it is released.
func (s *Set) newGrant(r *request, held *client.Held) *grant {
	g := &grant{held: held, ctx: r.ctx, clientID: r.clientID, wrapped: s.keep == 0 && r.wrapped.Load(), since: s.clock.Now()}
	r.ctx.winner.Store(r.ctx.lender.Load())
	if g.wrapped { // until a caller enters, only these values are known to name its lock
		r.ctx.lender.Store(r.ctx.starter)
	}
	releases := callctx.ReleasesOf(held.Context())
	if s.keeps(r.entry) {
		g.wanted, g.closing = held.Wanted(), releases.Draining()
	}
	releases.Expect(g)
	s.running.Join()
	g.released = sync.OnceFunc(func() {
		releases.Done(g)
		s.running.End()
	})
	return g
}

// adopt gives an entry a new grant, and starts its keeper. It needs the mutex.
func (s *Set) adopt(e *entry, g *grant) {
	e.grant = g
	if g.wanted != nil {
		s.running.Join()
		go func() {
			defer s.running.End()
			s.tend(e, g)
		}()
	}
}

// Work implements callctx.Worker.
func (g *grant) Work() callctx.Work {
	if u := g.last.Load(); u != nil {
		return u.ctx
	}
	return nil
}

// isWanted needs the Set's mutex.
func (g *grant) isWanted() bool { return g.recalled || chans.IsClosed(g.wanted) }

func (g *grant) release(ctx context.Context) error {
	defer g.released()
	return g.held.Release(ctx)
}

// abandon releases a grant for no caller. The hold's context ends first, so that takes at most 5 s.
func (g *grant) abandon() {
	_ = g.release(g.held.Context()) // after a failure, the client goes on with it
}
