package schedule

import (
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/jobrecord"
)

const (
	// maxLag bounds the delay of a start, because it may be the leader's clock that is wrong.
	maxLag = 5 * time.Minute
	// measureEvery is how often an instance reads the leader's clock while a difference holds its job up.
	measureEvery = 15 * time.Second
)

// skew holds an instance back while its clock is ahead of the leader's. Instances with a right
// clock then come first.
type skew struct {
	lag time.Duration // is taken off the instance's clock
	// until also delays the first start, which may be due by more than the lag. It is monotonic.
	until time.Time
}

// measure takes in the wall clocks of this instance before a write, and of the leader during it.
// It returns a warning when a lag begins.
func (s *skew) measure(sent, written, now time.Time) error {
	ahead, before := sent.Sub(written).Round(time.Second), s.lag
	if written.IsZero() || ahead <= jobrecord.ClockTolerance {
		*s = skew{}
		return nil
	}
	if s.lag = min(ahead, maxLag); before > 0 {
		return nil
	}
	s.until = now.Add(s.lag)
	return fmt.Errorf("%w: this instance is %v ahead of the leader, and delays each start by %v; check both clocks", ErrClock, ahead, s.lag)
}

// wait is positive while nothing may start.
func (s *skew) wait(now time.Time) time.Duration { return s.until.Sub(now) }

// nextMeasurement returns how soon the leader's clock must be read again, if the run at r.Next depends on it.
// date is this instance's wall clock.
func (s *skew) nextMeasurement(r jobrecord.Record, date time.Time) (_ time.Duration, needed bool) {
	if later(r.Due, r.Changed).Sub(date) > jobrecord.ClockTolerance && r.Ahead(date) == 0 {
		return measureEvery, true // either this instance is behind, or the leader was ahead at the last write
	}
	return max(r.Next.Sub(date), measureEvery), s.lag > 0
}
