package client

import (
	"cmp"
	"context"
	"time"

	"github.com/raftlock/raftlock/internal/call/callctx"
)

// How Once tells of two periods under one name.

const (
	// periodKey is the metadata of a job's record that names the period of the call that has succeeded.
	periodKey = "once_period"
	// clockSlack is by how much the clocks of two machines may differ before a record looks too long.
	clockSlack = time.Minute
)

// nominalPeriod is the period that a record names, and that is compared with one.
func (j *job) nominalPeriod(ctx context.Context) time.Duration {
	return cmp.Or(callctx.OnceOf(ctx).Period, j.period)
}

// otherPeriod describes the period of a record, unless that is about the same as own. A computed period
// varies a little from call to call. A record may name none: then only one that lasts too long shows.
func otherPeriod(record *LockInfo, own time.Duration, now time.Time) (recorded string, differs bool) {
	if period, err := time.ParseDuration(record.Metadata[periodKey]); err == nil {
		return period.String(), (period - own).Abs() > min(period, own)/10
	}
	until, err := time.Parse(time.RFC3339, record.Metadata[untilKey])
	left := until.Sub(now)
	return "more than " + left.Truncate(time.Second).String(), err == nil && left-clockSlack > own
}

// tellOfOtherPeriod is for a call that the record of the last look has skipped.
func (j *job) tellOfOtherPeriod(ctx context.Context) {
	name, own := j.options.req.LockID, j.nominalPeriod(ctx)
	recorded, differs := otherPeriod(j.seen, own, j.clock.Date())
	switch tell := callctx.OnceOf(ctx).OnOtherPeriod; {
	case !differs:
	case tell != nil:
		tell(recorded)
	default:
		j.log.WarnHourly(ctx, j.done, "Once has skipped a job, because a call with another period has succeeded under its name; "+
			"give each job its own name, and share a lock with And; if you have changed the period, wait, or release the record by force",
			"job", name, "period", own, "recorded_period", recorded, "record", j.done, "until", j.seen.Metadata[untilKey])
	}
}
