package metrics_test

import (
	"maps"
	"math"
	"testing"
	"time"

	"github.com/raftlock/raftlock/metrics"
)

func TestHistogramBucketsAreCumulativeAndIncludeTheirBound(t *testing.T) {
	var h metrics.Histogram
	for _, d := range []time.Duration{-time.Second, time.Millisecond, time.Millisecond + 1, 2 * time.Hour} {
		h.Observe(d)
	}
	got := maps.Collect(h.Buckets())
	for bound, want := range map[time.Duration]uint64{
		100 * time.Microsecond: 1, time.Millisecond: 2, 2500 * time.Microsecond: 3, time.Hour: 3,
	} {
		if got[bound] != want {
			t.Errorf("%d durations up to %v, want %d", got[bound], bound, want)
		}
	}
	if h.Count != 4 || math.Abs(h.Seconds-7200.002) > 1e-6 {
		t.Errorf("count %d, sum %v; want 4 and 7200.002", h.Count, h.Seconds)
	}
}
