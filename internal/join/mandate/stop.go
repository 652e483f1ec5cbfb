package mandate

import (
	"time"

	"github.com/raftlock/raftlock/internal/base/bootclock"
)

// A lease runs out only in time that somebody has counted. If each run of a program is brief, that must be the time between the runs.
// A start on the same boot reads it from the boot clock. A start elsewhere cannot, so it watches the record for a while instead.

const stopVersion = 1

// Stop belongs to a closed mark that has leases or a pause. Its JSON is a stored format: see internal/model/formats.
type Stop struct {
	Version int `json:"version"`
	// At is no earlier than the moment from which the mark's times count.
	At bootclock.Instant `json:"at,omitzero"`
	// Watch is for how long a start elsewhere watches the record, although it has proof that nobody will repair it.
	Watch time.Duration `json:"watch_ns,omitempty"`
	// IsRepeated: a brief run has passed on the leases of an earlier one. So even a start that awaits no repair watches.
	IsRepeated bool `json:"repeated,omitempty"`
}

// Run is the part that the last voter has had in a generation.
type Run struct {
	Length time.Duration
	// Skipped is that of the Step with which it has taken over.
	Skipped time.Duration
}

// NewStop returns the Stop for the closed mark of r.
func NewStop(at bootclock.Instant, r *Record, run Run) Stop {
	s, watch := Stop{Version: stopVersion, At: at}, repairWatch(RenewalInterval(r.Current.Grace))
	hasInherited := r.Began.HasGrants || r.Began.Pause > 0 || r.Began.Reserved > 0
	switch {
	case run.Length < watch:
		s.Watch, s.IsRepeated = watch+run.Skipped, hasInherited
	case run.Length < r.Current.Grace && hasInherited:
		s.Watch = watch
	}
	return s
}

// repairWatch is for how long a newcomer without proof watches a closed record.
func repairWatch(interval time.Duration) time.Duration { return 2 * interval }

// stop is zero for a version that this build does not know.
func (c *Closed) stop() Stop {
	if c.Stop.Version != stopVersion {
		return Stop{}
	}
	return c.Stop
}

// downtime is how long ago the mark's voter has stopped. It is false if the boot clock cannot tell.
func (c *Contender) downtime(mark *Closed) (time.Duration, bool) {
	return c.BootClock.Since(mark.stop().At)
}

// leaseWatch is for how long the record must have been silent, so that brief runs let the mark's leases run out.
func (c *Contender) leaseWatch(mark *Closed) time.Duration {
	stop := mark.stop()
	if _, isCounted := c.downtime(mark); isCounted || c.SawWrite || !c.AwaitsRepair && !stop.IsRepeated {
		return 0
	}
	return min(stop.Watch, mark.Pause.Longest())
}

// skipped is the time that the mark's leases have missed, because proof has spared this start its watch.
func (c *Contender) skipped(read *Record, reason TakeoverReason) time.Duration {
	if reason != WasClosed || !c.AwaitsRepair || read.Closed.Pause.Longest() == 0 {
		return 0
	}
	if _, isCounted := c.downtime(&read.Closed); isCounted {
		return 0
	}
	return max(0, repairWatch(c.Interval)-c.Silence)
}
