package mandate

import "time"

// Watch measures for how long a record has been unchanged. Time in which the arbiter did not answer
// does not count, so a living cluster gets the first try after an outage. The zero value is ready.
type Watch struct {
	Unchanged time.Duration
	version   string
	last      time.Time // zero after a failure
}

// Saw takes an answer of the arbiter. Of the time since the last one, at most limit counts.
func (w *Watch) Saw(version string, now time.Time, limit time.Duration) {
	switch {
	case version != w.version:
		w.Unchanged = 0
	case !w.last.IsZero():
		w.Unchanged += min(now.Sub(w.last), limit)
	}
	w.version, w.last = version, now
}

// Failed takes a request without an answer. The next takeover comes at least setback later.
func (w *Watch) Failed(setback time.Duration) {
	w.Unchanged, w.last = max(0, w.Unchanged-setback), time.Time{}
}
