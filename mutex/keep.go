package mutex

import (
	"errors"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
)

// The rules of Keep: how long a grant stays after its first use.

const (
	// coldFor is how long a name is not kept after it was asked back without a second use.
	coldFor = time.Second
	// A keeper first looks at its lock after firstLook. While the lock is in use, it does so again each laterLooks.
	firstLook  = time.Second
	laterLooks = 10 * time.Second
)

// keeps reports whether a new grant of an entry is for more than one use.
func (s *Set) keeps(e *entry) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, cold := s.mu.cold[e.name]
	return s.keep > 0 && (!cold || e.waiters.Len() > 1)
}

// mayStay reports whether an entry's grant is there for the next caller. It needs the mutex.
func (s *Set) mayStay(e *entry) bool {
	g := e.grant
	switch {
	case g.uses == 0 && e.waiters.Len() > 0: // its first caller has just left
		return true
	case g.wanted == nil || chans.IsClosed(s.closed) || chans.IsClosed(g.closing):
		return false
	case !g.isWanted():
		return true
	}
	return e.waiters.Len() > 0 && s.clock.Now().Sub(g.since) < s.turn
}

// chill stops keeping a name for a while: to ask it back costs more than keeping it has saved.
// It needs the mutex.
func (s *Set) chill(name string) {
	if _, cold := s.mu.cold[name]; cold || chans.IsClosed(s.closed) {
		return
	}
	s.mu.cold[name] = s.clock.AfterFunc(coldFor, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.mu.cold, name)
	})
}

// tend is the keeper of a grant. It releases the grant when that is idle and should go.
func (s *Set) tend(e *entry, g *grant) {
	var idle, look *clock.Entry
	idle = s.clock.Agenda().Alarm(func() {
		if left := s.expire(e, g); left > 0 {
			idle.Set(left)
		}
	})
	look = s.clock.Agenda().Alarm(func() {
		if s.mayMissWaiters(e, g) {
			s.recall(e, g)
		} else if g.held.Err() == nil {
			look.Set(laterLooks)
		}
	})
	idle.Set(s.keep)
	look.Set(firstLook)
	select {
	case <-g.wanted:
	case <-g.held.Done():
	case <-s.closed:
	case <-g.closing:
	}
	idle.Stop()
	look.Stop()
	s.recall(e, g)
}

// recall releases a grant now if it is idle, and otherwise when its callers' turn is over.
func (s *Set) recall(e *entry, g *grant) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g.recalled = true
	if e.grant == g && e.use == nil {
		s.retire(e)
	}
}

// expire releases a grant that has been idle for the time of Keep. It returns when to try again, or 0.
func (s *Set) expire(e *entry, g *grant) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.grant != g {
		return 0
	}
	if e.use != nil {
		return s.keep
	}
	if left := s.keep - s.clock.Now().Sub(g.idleSince); left > 0 {
		return left
	}
	s.retire(e)
	return 0
}

// mayMissWaiters asks the cluster, unless the grant has had no use since the last answer. Wanted is
// silent about a lock that the policy hides, so others would starve. Such a lock shows no LastModifiedAt.
func (s *Set) mayMissWaiters(e *entry, g *grant) bool {
	s.mu.Lock()
	uses := g.uses
	s.mu.Unlock()
	if uses == g.lookedAt {
		return false
	}
	ctx, cancel := s.clock.WithTimeout(g.held.Context(), firstLook)
	defer cancel()
	info, err := s.locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: e.name})
	if err != nil || info == nil {
		return errors.Is(err, client.ErrPermissionDenied)
	}
	g.lookedAt = uses
	return info.LastModifiedAt.IsZero() || info.WaiterCount > 0
}
