package metrics

import (
	"iter"
	"time"
)

// bounds are the upper ends of the buckets: from a fast fsync to a long job.
var bounds = [...]time.Duration{
	100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond,
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond,
	10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond,
	time.Second, 2500 * time.Millisecond, 5 * time.Second, 10 * time.Second, 30 * time.Second,
	time.Minute, 5 * time.Minute, 15 * time.Minute, time.Hour,
}

// Histogram counts durations in fixed buckets, from 100 µs to one hour. The zero
// value is empty. It is not safe for concurrent use.
type Histogram struct {
	// Count is the number of observed durations.
	Count uint64
	// Seconds is the sum of the durations. It is not a time.Duration, because a million held locks
	// would overflow that in less than three hours.
	Seconds float64

	buckets [len(bounds)]uint64
}

// Observe counts one duration. A negative one counts as zero.
func (h *Histogram) Observe(d time.Duration) {
	h.Count++
	h.Seconds += float64(max(d, 0)) / float64(time.Second)
	for i, bound := range bounds[:] {
		if d <= bound {
			h.buckets[i]++
			return
		}
	}
}

// Buckets yields the upper bound and cumulative count of each bucket, in ascending order.
func (h *Histogram) Buckets() iter.Seq2[time.Duration, uint64] {
	return func(yield func(time.Duration, uint64) bool) {
		var sum uint64
		for i, bound := range bounds {
			sum += h.buckets[i]
			if !yield(bound, sum) {
				return
			}
		}
	}
}
