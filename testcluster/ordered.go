package testcluster

import (
	"context"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
)

// client.Do returns a few milliseconds before its release is committed. In production, a fault seldom falls into
// that window. A test's next statement always does, so the faults that a test calls first let the release commit.

// orderedLimit bounds that wait, because an earlier fault may prevent the commit.
const orderedLimit = time.Second

func awaitOrderedAt(node *raftlock.Node) {
	if node != nil && node.IsLeader() {
		nodebackend.BackendOf(node.Client()).AwaitOrdered(context.Background(), orderedLimit)
	}
}

// beforeFault is isAlive for a fault of the members that can lose a release. A delay cannot.
func (c *Cluster) beforeFault(method string) bool {
	c.tb.Helper()
	if !c.isAlive(method) {
		return false
	}
	if !c.keepsWindow.Load() {
		for i := range c.members.list() {
			awaitOrderedAt(c.awake(i))
		}
	}
	return true
}

func (d *Deployment) beforeFault() {
	for _, i := range d.running {
		if !d.keepsWindow && !i.warp.Paused() {
			awaitOrderedAt(i.core.Node())
		}
	}
}

func (d deploymentHooks) KeepReleaseWindow() { d.keepsWindow = true }
