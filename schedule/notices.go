package schedule

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	// warnEvery is the least time between two warnings of one kind, for one call of Run.
	warnEvery = time.Hour
)

// notices is what one call of Run has to warn of, although no run has failed.
type notices struct {
	skipped    int64 // counted by this instance, and not reported yet
	skipsAfter time.Time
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
}

func (j *job) warn(message, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); j.onWarning != nil {
		j.onWarning(text)
	} else {
		j.group.warnings.Warn(j.log.Logger(), j.clock.Now(), message, "job", j.name, "warning", text)
	}
}
