package replica

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// A recovered cluster does not know all grants of the old one. So it grants nothing until
// they have run out: as long as its table holds fsm.PauseLock. That table has no waiters,
// and a leader proposes no Acquire and no Enqueue. So nothing can lead to a grant.
//
// Only the pause of a job is stored meanwhile, because that job would start at the end. The leader
// alone decides this. To the table it is an ordinary Acquire, so all versions apply it alike.

// Pause returns how long a recovered cluster still grants nothing, and whether it pauses.
func (r *Replica) Pause() (left time.Duration, paused bool) {
	if !r.mayPause {
		return 0, false
	}
	lock, _ := r.table.Info(fsm.PauseLock)
	if !lock.Held() {
		r.mayPause = false // only a snapshot brings the lock
		return 0, false
	}
	return time.Duration(max(0, lock.End-r.clock.estimate())), true
}

// isPaused reports whether a call must be refused, because it could lead to a grant.
func (r *Replica) isPaused(c *Call) bool {
	asksForGrant := c.Cmd.Kind == command.Acquire || c.Cmd.Kind == command.Enqueue
	if c.Read != readNone || !asksForGrant {
		return false
	}
	_, paused := r.Pause()
	return paused && !pausesJob(&c.Cmd)
}

// pausesJob reports whether a command only stores a job's pause, or the end of one. No work runs
// under that grant, so it cannot overlap with a holder from the old cluster.
func pausesJob(c *command.Command) bool {
	isPlainAcquire := c.Kind == command.Acquire && !c.Wait && !c.Share.IsSet()
	if !isPlainAcquire || !input.IsJobPause(c.Lock, c.Client) {
		return false
	}
	return slices.ContainsFunc(c.Metadata, func(p command.Pair) bool { return p.Key == "paused" })
}
