package mutex

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/runqueue"
)

// verifyLimit bounds the call of verify, which Close does not interrupt.
const verifyLimit = 2 * time.Second

// verify notes whether the grant that a caller has got may be of another lock. It fails only with ctx.
//
// A wrapper of the client may choose the name or the cluster by a context value, such as a tenant. So behind
// a wrapper, a grant that was requested for another caller counts only if this one can renew it.
func (s *Set) verify(ctx context.Context, u *use) error {
	g := u.grant
	u.foreign = g.wrapped && g.ctx.starter != u
	if !u.foreign {
		return nil
	}
	asked := s.clock.Now()
	call, cancel := s.clock.WithTimeout(ctx, runqueue.Stretch(verifyLimit))
	defer cancel()
	panicked := true
	defer func() {
		if panicked {
			_ = s.giveUp(u, context.Canceled)
		}
	}()
	res, err := s.locks.Renew(call, &client.RenewRequest{LockID: u.entry.name, ClientID: g.clientID, Version: g.held.Token(), NewTTL: s.ttl})
	panicked, u.foreign = false, err != nil || res == nil || !res.Renewed
	u.verifying = s.clock.Now().Sub(asked)
	if ctx.Err() != nil {
		s.preferNewest(u.queue())
	}
	return ctx.Err()
}

// preferNewest gives the next turn to the newest caller. In a backlog, each oldest one would run out of time in verify.
func (s *Set) preferNewest(q *queue) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if q.Len() > 0 {
		q.MoveToFront(q.Back())
	}
}
