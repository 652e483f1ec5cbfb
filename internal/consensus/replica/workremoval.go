package replica

import (
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// The release of a record waits for the arbiter, as its creation does. Otherwise a takeover could bring the
// record back, and the work would be skipped.

// noteRemovals comes before an entry is applied, because the result of a release does not say what the grant was.
func (r *Replica) noteRemovals(e *command.Entry) {
	if r.cfg.SaveWork == nil {
		return
	}
	for i := range e.Commands {
		c := &e.Commands[i]
		if c.Kind != command.Release || !strings.HasSuffix(c.Lock, input.DoneSuffix) {
			continue
		}
		l := r.table.Peek(c.Lock)
		endsRecord := l.Version == c.Version && l.Owner == c.Client && IsRecord(l.ID, l.Owner, l.Metadata)
		if endsRecord && !r.isOutdated(&l, time.UnixMicro(e.Wall)) {
			r.notePending(recordWrite{command.Release, c.Lock, c.Version}, 0)
		}
	}
}

// isOutdated reports whether a record would change nothing if it came back. Jobs and Once release such records
// before a run, which must also begin during an outage of the arbiter.
func (r *Replica) isOutdated(record *command.Lock, now time.Time) bool {
	if i := slices.IndexFunc(record.Metadata, isUntil); i >= 0 {
		until, err := time.Parse(time.RFC3339, record.Metadata[i].Value)
		return err == nil && !now.Before(until)
	}
	const fewRecords = 8
	series := input.JobRecordSeries(record.ID)
	listed := r.table.View().List(&fsm.Query{Filter: fsm.Filter{OnlyHeld: true}, StartAfter: series, Limit: fewRecords, Uncounted: true})
	return slices.ContainsFunc(listed.Locks, func(l fsm.Listed) bool {
		return l.Version > record.Version && input.JobRecordSeries(l.ID) == series
	})
}

// showsRemoval reports whether a result would tell its caller that a record is gone. A retry takes a refusal
// for that, and a leader that has saved nothing yet does not know what its predecessor has saved.
func (r *Replica) showsRemoval(c *Call, res *command.Result) bool {
	if r.cfg.SaveWork == nil || c.Cmd.Kind != command.Release || !strings.HasSuffix(c.Cmd.Lock, input.DoneSuffix) {
		return false
	}
	_, isPending := r.work.pending[writeOf(c, res)]
	wasGone := res.Code != pb.ErrorCode_OK && !(res.Lock.Held() && res.Lock.Version == c.Cmd.Version)
	return isPending || wasGone && r.work.saved.Term == 0
}

// awaitsRemoval reports whether a caller waits for the save of a removal.
func (w *unsavedWork) awaitsRemoval() bool {
	for write, p := range w.pending {
		if write.kind == command.Release && !p.isSaved {
			return true
		}
	}
	return false
}
