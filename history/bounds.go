package history

import "time"

// Bounds are the timing tolerances of [History.Check]. Zero fields select the defaults, which suit
// a cluster with default settings. Higher values of Late and Echo make the check more lenient.
// Higher values of Quick and Keeps make it stricter.
type Bounds struct {
	// Late is how late a grant may expire, or a waiter may be served, while the history shows that
	// the cluster is serving and committing changes. The cluster promises 20 ms, but a busy machine
	// adds to that. The default is 1 s.
	Late time.Duration

	// Quick is the longest gap between responses during which the cluster still counts as serving.
	// It must be shorter than an election, because TTLs stop counting down without a leader. The
	// default is 100 ms.
	Quick time.Duration

	// Keeps is how long a waiting Acquire is assumed to keep its queue position, unless its timeout
	// or TTL is shorter. A caller that is disconnected for more than 2 s may lose its position, and
	// a history does not record disconnects. If there were none, you can set it to an hour. The
	// default is 2 s.
	Keeps time.Duration

	// Echo is how long an abandoned attempt may still take effect after another attempt of the same
	// call was answered. A renewal, or a call without a RequestID, may take effect more than once,
	// so it counts as finished only after this time. The default is 10 s.
	Echo time.Duration
}

func (b Bounds) withDefaults() Bounds {
	set := func(d *time.Duration, otherwise time.Duration) {
		if *d <= 0 {
			*d = otherwise
		}
		*d = min(*d, longest)
	}
	set(&b.Late, time.Second)
	set(&b.Quick, 100*time.Millisecond)
	set(&b.Keeps, 2*time.Second)
	set(&b.Echo, 10*time.Second)
	return b
}

// drift is the share of a time by which clocks may disagree about it: two of 500
// ppm, one going fast and one slow.
const drift = 1000

// atLeast is how long a time lasts that another machine has measured, at least.
func atLeast(d time.Duration) time.Duration { return d - max(d, 0)/drift }

// atMost is how long it lasts at most.
func atMost(d time.Duration) time.Duration { return d + max(d, 0)/drift }
