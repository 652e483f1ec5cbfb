package nodebackend

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/command"
)

// countSuspends corrects a reply if the machine was suspended since loop.Slept was before, and
// reports that. Nobody knows then how old the reply is. It counts from an instant, less the suspends.
func (m *Member) countSuspends(rep *replica.Reply, from time.Time, before time.Duration) bool {
	slept := m.loop.Slept() - before
	if slept > 0 {
		rep.At, rep.Timed = from.Add(-slept), false
	}
	return slept > 0
}

// runningOn is the client for a further step of a call that is under way. Close does not
// end such a call.
func (c *Backend) runningOn() *Backend {
	open := &Backend{member: c.member, retries: c.retries}
	open.policy.Store(c.policy.Load())
	return open
}

// confirm asks once more how long a grant has left, when the answer could not
// say so: it had waited elsewhere, its leader was not serving, or this machine was
// suspended. A grant that cannot be confirmed, or is gone, counts as having nothing
// left. It reports whether the question was answered.
func (c *Backend) confirm(ctx context.Context, rep *replica.Reply) (answered bool) {
	if rep.Timed {
		return true
	}
	rep.Remaining = 0
	grant := &rep.Result.Lock
	now, err := c.runningOn().read(ctx, "Acquire", query{kind: replica.ReadEnd, GetLockInfoRequest: client.GetLockInfoRequest{LockID: grant.ID, Version: grant.Version}})
	if err != nil {
		return false
	}
	if now.Result.Lock.Version == grant.Version && now.Result.Lock.Held() {
		rep.At, rep.Remaining, rep.Timed = now.At, command.Span(max(0, now.Result.Lock.End-now.Now)), true
	}
	return true
}

// confirmGrant is confirm for an Acquire, which has a second way to ask.
func (c *Backend) confirmGrant(ctx context.Context, acquire *command.Command, rep *replica.Reply) {
	if rep.Timed {
		return
	}
	if asked := c.member.life.Clock.Now(); !c.confirm(ctx, rep) {
		c.confirmAgain(ctx, acquire, rep, asked)
	}
}

// confirmAgain is confirm where this member cannot read, as when its disk hangs:
// the same call, made once more without waiting, is answered with the grant that
// it has. It must not be made for a grant that is gone: it would take the lock anew.
// Its request timeout counts from asked, but it always gets time for one attempt.
func (c *Backend) confirmAgain(ctx context.Context, acquire *command.Command, rep *replica.Reply, asked time.Time) {
	m := c.member
	now := m.life.Clock.Now()
	spent := min(now.Sub(asked), m.cfg.RequestTimeout-m.loop.Patience())
	cmd := *acquire
	cmd.Wait, cmd.Timeout, cmd.Attempt = false, 0, max(cmd.Attempt, 1)+1
	p := proposal{Call: retry.Call{Op: retry.Acquire, Begun: now.Add(-spent)}, cmd: cmd}
	defer p.recycle()
	if p.run(ctx, c.runningOn()) == nil && p.answered.Reply.Timed {
		*rep = p.answered.Reply
	}
}
