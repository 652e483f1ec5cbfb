package schedule

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	// warnEvery is the least time between two warnings of one kind, for one call of Run.
	warnEvery = time.Hour
	// longestOverlap is how long two calls of Run may share a name, as when a program reloads its jobs.
	longestOverlap = 10 * time.Second

	sharedName = "two scheduled jobs seem to share one name"
)

// notices is what one call of Run has to warn of, although no run has failed.
type notices struct {
	skipped                int64 // counted by this instance, and not reported yet
	skipsAfter, rivalAfter time.Time
	doubled                time.Time // since when the client has another call for this name
}

// noticeWrite warns of what this instance has just added to the record.
func (j *job) noticeWrite(before jobrecord.Skips, r jobrecord.Record) {
	n, now := &j.notices, j.clock.Now()
	n.skipped += max(0, r.Skips.Count-before.Count)
	if n.skipped > 0 && !now.Before(n.skipsAfter) {
		j.warn("a scheduled job has skipped due times", "skipped due times: %d more, %d in total; the last was %s",
			n.skipped, max(n.skipped, r.Skips.Count), r.Skips.Last.In(j.planner.times.location).Format(time.RFC3339))
		n.skipped, n.skipsAfter = 0, now.Add(warnEvery)
	}
	if other := r.OtherSchedule(j.now()); other != "" && !now.Before(n.rivalAfter) {
		j.warn(sharedName, "the expressions %q and %q have alternated for over an hour; names are cluster-wide, so give each job its own", r.Schedule, other)
		n.rivalAfter = now.Add(warnEvery)
	}
}

// noticeDouble warns once if the client keeps running this name twice.
func (j *job) noticeDouble() {
	switch now := j.clock.Now(); {
	case j.group.count(j.name) < 2:
		j.notices.doubled, j.planner.doubled = time.Time{}, false
	case j.notices.doubled.IsZero():
		j.notices.doubled = now
	case !j.planner.doubled && now.Sub(j.notices.doubled) >= longestOverlap:
		j.planner.doubled = true
		j.warn(sharedName, "one client runs this name twice, and each due time goes to only one of the calls; give each job its own name")
	}
}

func (j *job) warn(message, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); j.onWarning != nil {
		j.onWarning(text)
	} else {
		j.group.warnings.Warn(j.log.Logger(), j.clock.Now(), message, "job", j.name, "warning", text)
	}
}
