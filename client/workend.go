package client

import (
	"container/list"
	"log/slog"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
)

// How work under a lock ends: a workContext is a callctx.Work.

func (c *workContext) Work() callctx.Work        { return c }
func (c *workContext) State() *callctx.WorkState { return &c.state }

func (c *workContext) Outer() callctx.Work {
	if c.outer == nil {
		return nil
	}
	return c.outer
}

func (c *workContext) Releases() *callctx.Releases {
	if len(c.set) == 0 {
		return nil
	}
	return c.set[0].releases()
}

func (c *workContext) Lock() (string, *slog.Logger) {
	if len(c.set) == 0 {
		return "that of a handle of the program", clientenv.Logger(nil, nil)
	}
	l := c.set[0]
	return l.lockID, clientenv.Logger(l.client, l.host)
}

// leaseEnded ends the work because its lock is lost or released.
func (c *workContext) leaseEnded(cause error) {
	c.cancel(cause)
	c.state.Unlock(cause)
}

// hook lets the work end with any of its leases. If hooks is not nil, it gets what removes each.
func (c *workContext) hook(hooks []*list.Element) {
	for i, l := range c.set {
		if hook := l.addHook(c); hooks != nil {
			hooks[i] = hook
		}
	}
}
