package nodebackend

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/consensus/replica"
)

// query is what a read asks for.
type query struct {
	client.GetLockInfoRequest
	kind replica.ReadKind
	// large says that the read needs a place among the listings, in the name of identity.
	large    bool
	identity string
}

// reading is the reply to a read. A listing keeps its place until end is called.
type reading struct {
	replica.Reply
	end func()
}

// read makes a linearizable read, which may be repeated until the request timeout ends. After a
// suspend it begins anew, but only once: many suspends must not starve it.
func (c *Backend) read(ctx context.Context, op string, q query) (rep reading, _ error) {
	if c.isClosed() {
		return rep, ErrorOf(op, failure.ClientClosed, nil)
	}
	m := c.member
	for second := false; ; second = true {
		before, call := m.loop.Slept(), retry.Call{Begun: m.life.Clock.Now()}
		c.prepare(&call)
		f := call.Run(ctx, retry.Transport{Try: func(ctx context.Context) (f *failure.Failure, advice retry.Advice) {
			if rep, f = m.readOnce(ctx, q, m.life.Clock.Now().Sub(call.Begun)); f != nil {
				if f = m.atClosing(f); !mayRepeatRead(q.kind, f) {
					advice = retry.Never
				}
			}
			return f, advice
		}})
		if f != nil {
			return rep, ErrorOf(op, f, nil)
		}
		if !m.countSuspends(&rep.Reply, rep.At, before) || second {
			return rep, nil
		}
		rep.end()
	}
}

// readOnce makes one attempt of a read, which has spent some of its request timeout.
// A large listing waits for its place first, and gives it back if the attempt fails.
func (m *Member) readOnce(ctx context.Context, q query, spent time.Duration) (rep reading, f *failure.Failure) {
	rep.end = func() {}
	patience := func() time.Duration { return min(m.loop.Patience(), m.cfg.RequestTimeout-spent) }
	if q.large {
		begun := m.life.Clock.Now()
		if rep.end, f = m.beginListing(ctx, q.identity, patience()); f != nil {
			rep.end()
			return reading{}, f
		}
		spent += m.life.Clock.Now().Sub(begun)
	}
	a := m.loop.NewCall(patience())
	a.Read, a.Cmd.Lock, a.Cmd.Version, a.WithWaiters, a.Spent = q.kind, q.LockID, q.Version, q.IncludeWaiters, spent
	sent := m.life.Clock.Now()
	if f, err := m.loop.Await(ctx, a); f != nil {
		rep.end()
		return reading{}, f.CausedBy(err)
	}
	rep.Reply = a.Reply
	rep.At = sent
	m.loop.Recycle(a)
	return rep, nil
}

// mayRepeatRead reports whether a read may be repeated after a failure. The end of a grant is not
// asked again of a member that is behind: the TTL is running, and the leader can tell the end.
func mayRepeatRead(kind replica.ReadKind, f *failure.Failure) bool {
	behind := f == failure.DiskHangs || f == failure.ReadTimedOut
	return !f.Closed && (kind != replica.ReadEnd || !behind)
}
