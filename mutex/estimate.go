package mutex

import "time"

// estimate learns how long a use of one name takes. It is TCP's estimator of the round-trip
// time: moving averages of the samples, and of their deviation.
type estimate struct{ mean, deviation time.Duration }

// add takes in a use. One that was interrupted tells only that it needs more than it has taken.
func (e *estimate) add(took time.Duration, interrupted bool) {
	switch {
	case interrupted && took < e.mean:
	case e.mean == 0:
		e.mean, e.deviation = took, took/8
	default:
		e.deviation += ((took - e.mean).Abs() - e.deviation) / 4
		e.mean += (took - e.mean) / 8
	}
}

// enough is a time in which most uses finish. A backlog always has a caller with barely more
// than that left, so the mean alone would interrupt every second use.
func (e *estimate) enough() time.Duration { return e.mean + max(4*e.deviation, e.mean/8) }
