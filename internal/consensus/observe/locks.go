package observe

import (
	"fmt"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/pb"
)

// Committed counts and logs what an entry did. Only the member that proposed the entry
// calls it. So each event is counted once in the cluster, and never again at a restart.
func (r *Recorder) Committed(took time.Duration, e *command.Entry, out *fsm.Outcome) {
	if r == nil {
		return
	}
	refused := r.logRefusals(e, out.Results)
	if out.Expired > 0 {
		r.logExpiries(out.Ends)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts.Raft.Commits.Observe(took)
	locks := &r.counts.Locks
	locks.WaitsRefused += refused
	countGrants(locks, out)
	countEnds(locks, out.Ends)
	for i := range out.Events {
		if out.Events[i].Kind == fsm.TimedOut {
			locks.WaitsTimedOut++
		}
	}
}

// Expired is the number of grants that an entry took from their holders.
func Expired(out *fsm.Outcome) (n int) {
	if out.Expired == 0 {
		return 0
	}
	for i := range out.Ends {
		if isLoss(&out.Ends[i]) {
			n++
		}
	}
	return n
}

// isLoss is false for the lock by which client.Once marks a job as done: that one is
// meant to expire.
func isLoss(end *fsm.End) bool {
	return end.How == fsm.Expired && end.Lock != fsm.PauseLock && !strings.HasSuffix(end.Lock, input.DoneSuffix)
}

func countGrants(locks *metrics.Locks, out *fsm.Outcome) {
	atOnce := out.Granted
	for i := range out.Waits {
		if out.Events[i].Kind == fsm.Granted {
			atOnce--
			locks.GrantedAfterWait++
			locks.Waits.Observe(micros(out.Waits[i].Waited))
		}
	}
	for range atOnce {
		locks.GrantedAtOnce++
		locks.Waits.Observe(0)
	}
}

func countEnds(locks *metrics.Locks, ends []fsm.End) {
	for i := range ends {
		end := &ends[i]
		locks.Holds.Observe(micros(end.Held))
		switch {
		case isLoss(end):
			locks.Expired++
		case end.How == fsm.Withdrawn:
			locks.Withdrawn++
		default:
			locks.Released++
		}
	}
}

// Forced logs a release of somebody else's grant. The lock table cannot tell it from any
// other release, so the member that was asked logs it.
func (r *Recorder) Forced(release *command.Command, by, from, reason string) {
	if r != nil {
		r.forced.Warn(r.logger, r.clock.Now(), "a lock was released by force: its holder may still be working",
			"lock", release.Lock, "holder", release.Client, "token", release.Version,
			"by", by, "from", from, "reason", fmt.Sprintf("%.512s", reason))
	}
}

func (r *Recorder) logExpiries(ends []fsm.End) {
	now := r.clock.Now()
	for i := range ends {
		if end := &ends[i]; isLoss(end) {
			logs := &r.expiries
			if input.IsGroupLock(end.Lock) {
				logs = &r.groupExpiries
			}
			logs.Warn(r.logger, now, "a lock expired: its holder did not renew or release it in time",
				"lock", end.Lock, "holder", end.Owner, "token", end.Token, "held_for", micros(end.Held).Round(time.Millisecond).String())
		}
	}
}

// logRefusals returns how many callers were not allowed into a queue.
func (r *Recorder) logRefusals(e *command.Entry, results []command.Result) (refused uint64) {
	for i := range results {
		res, which := &results[i], "the waiters of this lock"
		switch {
		case res.Code == pb.ErrorCode_WAIT_QUEUE_FULL:
		case res.Code == pb.ErrorCode_RATE_LIMITED && res.Lock.Owner != "" && mayWait(&e.Commands[i]):
			which = "the locks, waiters or bytes of the table, or of this caller"
		default:
			continue
		}
		refused++
		r.refusals.Warn(r.logger, r.clock.Now(), "a waiter was refused: a limit is reached",
			"lock", res.Lock.ID, "client", e.Commands[i].Client, "holder", res.Lock.Owner, "limit", res.Limit, "limit_of", which)
	}
	return refused
}

func mayWait(c *command.Command) bool { return c.Wait || c.Kind == command.Enqueue }

func micros(n int64) time.Duration { return time.Duration(n) * time.Microsecond }
