package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/base/grantinfo"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
)

// workContext is the context of work under a lock. Whoever asks it looks at the
// clock: a timer alone tells a process that was stopped too late.
// It is used by pointer: comparing two values would panic.
type workContext struct {
	context.Context
	cancel  context.CancelCauseFunc // of that context
	state   callctx.WorkState
	outer   *workContext   // of work under another lock, whose end ends this one; may be nil
	set     holderSet      // empty under a handle of the program
	token   int64          // of the set, or of that handle
	lookOwn func()         // nil unless the work is under a handle
	whole   *workContext   // of the hold, if this one is of Bind
	runs    *atomic.Value  // of that piece of work; see grantinfo.Grant
	names   *grantinfo.Set // nil unless the hold has several locks; Bind uses that of whole
	wanted  wish
	looked  lastLook // of the set; Bind uses that of whole
}

// outerWork returns the work under a lock that parent belongs to, or nil.
func outerWork(parent context.Context) *workContext {
	outer, ok := parent.Value(callctx.WorkKey{}).(*workContext)
	if !ok || parent.Done() == nil {
		return nil
	}
	return outer
}

// isUnderLock reports whether ctx belongs to work that still has a lock of the client with these
// releases. Work that was told to stop cleans up with context.WithoutCancel, which outerWork does not see through.
func isUnderLock(ctx context.Context, releases *callctx.Releases) bool {
	work, ok := ctx.Value(callctx.WorkKey{}).(*workContext)
	if !ok {
		return false
	}
	holds := len(work.set) > 0 && work.set[0].releases() == releases && work.set[0].look() == nil
	return holds || isUnderLock(work.Context, releases)
}

func (c *workContext) Value(key any) any {
	if key == (callctx.WorkKey{}) || key == (diagnostics.ScopeKey{}) {
		return c
	}
	if asked, ok := key.(grantinfo.Key); ok && len(c.set) > 0 && asked.Token == c.token {
		return c.forFence()
	}
	return c.Context.Value(key)
}

// announce lets package fence find the names of a set by its token, also without this context.
func (c *workContext) announce(names []string) {
	if len(names) < 2 {
		return
	}
	var testCluster *callctx.Leases
	if host := c.set[0].host; host != nil {
		testCluster = host.Leases()
	}
	c.names = grantinfo.NewSet(c.token, names, testCluster)
	c.set.onEnd(c.names.End)
}

// forFence asks the client that has made the call, so a wrapper hides nothing.
func (c *workContext) forFence() grantinfo.Grant {
	grant := grantinfo.Grant{Runs: cmp.Or(c.runs, &c.set[0].fencedRuns)}
	if names := cmp.Or(c.whole, c).names; names != nil {
		grant.Locks = names.Locks
	} else {
		grant.Locks = []string{c.set[0].lockID}
	}
	if host, ok := c.set[0].host.(callctx.ServiceHost); ok {
		grant.Service = host.Service()
	}
	return grant
}

// Holds implements diagnostics.Scope. A piece of work under Bind can be over while its hold goes on.
func (c *workContext) Holds() []diagnostics.Hold {
	if c.whole != nil && c.Context.Err() != nil {
		return diagnostics.HoldsOf(c.Context)
	}
	return scope{c.set, c.Context}.Holds()
}

func (c *workContext) look() {
	if c.outer != nil {
		c.outer.look()
	}
	if len(c.set) > 0 {
		c.set.look(&cmp.Or(c.whole, c).looked)
	}
	if c.lookOwn != nil {
		c.lookOwn()
	}
}

func (c *workContext) Done() <-chan struct{} {
	c.look()
	return c.Context.Done()
}

func (c *workContext) Err() error {
	c.look()
	return c.Context.Err()
}

// ended says why the context has ended, nil if it has not. The error is both its cause
// and, unless the lock was lost, its Err.
func (c *workContext) ended() error {
	err := c.Err()
	cause := context.Cause(c)
	if err == nil || errors.Is(cause, ErrLockLost) || errors.Is(cause, err) {
		return cause
	}
	return fmt.Errorf("%w: %w", err, cause)
}
