package nodebackend

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/internal/base/buildinfo"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/metrics"
)

// CountLostLock implements metrics.LossCounter.
func (c *Backend) CountLostLock() { c.member.cfg.Recorder.LockLost() }

// Metrics returns the member's counts and its state. The state is left out if the loop
// does not run, or does not answer before ctx ends.
func (m *Member) Metrics(ctx context.Context) metrics.Member {
	counts := m.cfg.Recorder.Read()
	counts.Version = buildinfo.Version()
	if !m.loop.IsRunning() {
		return counts
	}
	type state struct {
		metrics.Member
		table fsm.View
	}
	seen, err := m.loop.Look(ctx, func(r *replica.Replica) state {
		s, st := state{Member: counts}, r.Status()
		r.Measure(&s.Member)
		s.Running, s.Ready = true, m.notServing(&st) == ""
		if s.Locks.Waiters > 0 {
			s.table = r.Table().View()
		}
		return s
	})
	if err != nil {
		return counts
	}
	if seen.table != nil { // there can be a million waiters: not in the loop
		if joined, ok := seen.table.OldestWaiter(input.LeadKey); ok {
			seen.Locks.OldestWait = max(0, m.life.Clock.Now().Sub(time.UnixMicro(joined)))
		}
	}
	seen.Locks.OldestWait = max(seen.Locks.OldestWait, m.cfg.Recorder.LongestBlockage())
	seen.Locks.Deadlocks = m.cfg.Monitor.Deadlocks()
	return seen.Member
}
