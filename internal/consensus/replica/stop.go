package replica

import (
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// The only voter may count the time for which it was stopped: no other member can have granted or renewed a lock meanwhile.
// Otherwise a program whose runs are all brief would never see a dead holder's lock expire.

// Stop is the end of the only voter's log, and a time that has surely passed since its stamp.
type Stop struct {
	Index uint64
	Stamp command.Time
	Since time.Duration
}

// hasServedAlone reports whether a closed replica was the only voter and the leader, and has applied its whole log.
func (r *Replica) hasServedAlone() bool {
	_, lastIndex, _ := r.LogRange()
	return r.leader.serving() && r.roster.Voters() == 1 && r.applied == lastIndex
}

// quietTime is what a leader has counted since the last stamp.
func (r *Replica) quietTime() time.Duration { return time.Duration(r.clock.now() - r.table.Now()) }

// Stop is for a replica that was closed. It returns false unless that has served alone, and a lock is held.
func (r *Replica) Stop() (Stop, bool) {
	if !r.hasServedAlone() || r.table.HeldCount() == 0 {
		return Stop{}, false
	}
	return Stop{r.applied, r.table.Now(), r.quietTime()}, true
}

// countStop comes when a leader's no-op is applied. Config.LastStop counts only if that no-op follows it at once:
// any later entry may have renewed a lock.
//
// It counts no more than the leases need. So a long stop does not end the records of jobs.
func (r *Replica) countStop() {
	last := r.cfg.LastStop
	if last.Since <= 0 || r.applied != last.Index+1 || r.table.Now() != last.Stamp {
		return
	}
	left := r.table.View().Survey(last.Stamp, IsRecord, new(fsm.HeldLocks))
	r.clock.stopped(min(last.Since, max(left.Held.Longest(), time.Duration(left.Pause))))
}
