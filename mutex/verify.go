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
	res, err := s.locks.Renew(call, &client.RenewRequest{LockID: u.entry.name, ClientID: g.clientID, Version: g.held.Token(), NewTTL: g.held.TTL()})
	panicked, u.foreign = false, err != nil || res == nil || !res.Renewed
	u.verifying = s.clock.Now().Sub(asked)
	s.noteVerify(u, ctx.Err())
	return ctx.Err()
}

// noteVerify learns how long verify takes. After a timeout, it gives the next turn to the first caller that has
// twice that time left. Otherwise, in a backlog, each caller would reach the front just in time to fail.
func (s *Set) noteVerify(u *use, ended error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch e := u.entry; ended {
	case nil:
		e.verifyTime = u.verifying
	case context.DeadlineExceeded:
		e.verifyTime = max(e.verifyTime, u.verifying)
		u.queue().preferWaitingUntil(time.Now().Add(2 * e.verifyTime))
	}
}
