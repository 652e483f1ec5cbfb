package nodebackend

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/internal/consensus/replica"
)

// statusPatience is how long GetStatus waits for ordered releases. Health never does: a probe must add no load.
const statusPatience = 250 * time.Millisecond

// AwaitOrdered waits up to limit until the table shows the releases whose callers have gone on, as far as this
// member knows of them: those that it has ordered, and those that it has passed to the leader. It sends nothing
// if there is none. Otherwise it reads, which also ends their delay.
func (c *Backend) AwaitOrdered(ctx context.Context, limit time.Duration) {
	c.catchUpIf(ctx, limit, (*replica.Replica).HasOrdered)
}

// mayLackRelease is also true at a follower: a client may have sent its release to the leader, and ask here.
func mayLackRelease(r *replica.Replica) bool {
	st := r.Status()
	return !st.Leads() || r.HasOrdered()
}

func (c *Backend) catchUpIf(ctx context.Context, limit time.Duration, mayBeBehind func(*replica.Replica) bool) {
	m := c.member
	if m.loop.WhyNotRunning() != "" || !c.IsConnected() {
		return
	}
	ctx, cancel := c.Clock().WithTimeout(ctx, limit)
	defer cancel()
	isNeeded := m.earlyReleases.Load() > 0
	if !isNeeded {
		isNeeded, _ = m.loop.Look(ctx, mayBeBehind)
	}
	if isNeeded {
		_, _ = c.read(ctx, "GetStatus", query{kind: replica.ReadIndex}) // after a failure, the table must do as it is
	}
}
