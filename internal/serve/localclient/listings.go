package localclient

import (
	"context"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/pb"
)

// maxListings is how many listings a member makes at a time. Each takes the processor and
// keeps a copy of the table: thousands at once would leave the loop without time.
const maxListings = 4

var tooManyListings = failure.New(pb.ErrorCode_RATE_LIMITED, failure.OutcomeNotProposed, "too many listings are under way")

// beginListing waits for a place among the listings. Its results are those of loop.Await.
// After a success, call endListing with the same identity.
func (m *Member) beginListing(ctx context.Context, identity string, patience time.Duration) (*failure.Failure, error) {
	view := m.loop.Leader()
	limit := m.life.Clock.NewTimer(patience)
	defer limit.Stop()
	await := func(places chan<- struct{}) (*failure.Failure, error) {
		select {
		case places <- struct{}{}:
			return nil, nil
		case <-limit.C:
			return m.whyNoPlace(view), nil
		case <-m.life.Ctx.Done():
			return failure.MemberGone, nil
		case <-ctx.Done():
			return failure.EndedBy(ctx.Err(), failure.OutcomeNotProposed), ctx.Err()
		}
	}
	if identity == "" {
		return await(m.listings)
	}
	f, err := await(m.listers.join(identity))
	if f != nil {
		m.listers.leave(identity, false)
	} else if f, err = await(m.listings); f != nil {
		m.listers.leave(identity, true)
	}
	return f, err
}

// whyNoPlace is the failure of a listing that has waited in vain since a view. If the other
// listings have waited for a leader, that is no overload: a repeat or another member may help.
func (m *Member) whyNoPlace(since *loop.View) *failure.Failure {
	if m.loop.Leader().Lead == 0 {
		return failure.NoLeader.Because(m.loop.WhyNotRunning())
	}
	if chans.IsClosed(since.Outdated()) {
		return failure.NotProposed
	}
	return tooManyListings
}

func (m *Member) endListing(identity string) {
	<-m.listings
	if identity != "" {
		m.listers.leave(identity, true)
	}
}

// listers keeps one identity from taking all places among the listings. A listing needs a
// turn of its identity before it may wait for a place. The zero value is ready.
type listers struct {
	mu     sync.Mutex
	byName map[string]*lister
}

type lister struct {
	turns chan struct{} // has a token for each listing that has a turn
	calls int           // that have a turn, or wait for one
}

// join counts a call in, and returns where it waits for its turn.
func (s *listers) join(identity string) chan<- struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		s.byName = map[string]*lister{}
	}
	l := s.byName[identity]
	if l == nil {
		l = &lister{turns: make(chan struct{}, maxListings-1)}
		s.byName[identity] = l
	}
	l.calls++
	return l.turns
}

func (s *listers) leave(identity string, hasTurn bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	l := s.byName[identity]
	if hasTurn {
		<-l.turns
	}
	if l.calls--; l.calls == 0 {
		delete(s.byName, identity)
	}
}
