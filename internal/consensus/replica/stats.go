package replica

import "time"

// statsWindow is the span over which rates and averages are told.
const statsWindow = 60 // seconds

// stats counts what happened to grants in the last minute, for GetStatus. Nothing depends on it,
// and its memory is fixed.
//
// It goes by wall clocks: the leader's tells when an entry was made, and this member's what time
// it is. Cluster time cannot tell the age of an entry, because it stands still during outages.
type stats struct {
	seconds [statsWindow]Tally // of the second that each stands for, see at
	at      [statsWindow]int64 // seconds since 1970
	begun   time.Time          // of the earliest entry that was noted; zero if there was none
}

// Tally is what became of grants.
type Tally struct {
	Granted, Ended, Expired int
	Held                    float64 // by those that ended, together, in µs; a time.Duration would overflow
}

func (t *Tally) add(more Tally) {
	t.Granted += more.Granted
	t.Ended += more.Ended
	t.Expired += more.Expired
	t.Held += more.Held
}

// note counts an entry that was made at the time at, and is applied now.
func (s *stats) note(at, now time.Time, t Tally) {
	if at.After(now) { // the leader's clock is ahead
		at = now.Round(0)
	}
	if s.begun.IsZero() || at.Before(s.begun) {
		s.begun = at
	}
	second := at.Unix()
	if t == (Tally{}) || second <= now.Unix()-statsWindow {
		return
	}
	slot := uint64(second) % statsWindow
	if s.at[slot] != second {
		s.seconds[slot], s.at[slot] = Tally{}, second
	}
	s.seconds[slot].add(t)
}

// last is the sum of the minute that ends at now, and how long that is: less
// than a minute for a member that has not counted for that long.
func (s *stats) last(now time.Time) (sum Tally, over time.Duration) {
	first := now.Unix() - statsWindow + 1
	for i, at := range s.at {
		if at >= first && at <= now.Unix() {
			sum.add(s.seconds[i])
		}
	}
	return sum, max(time.Second, min(now.Sub(s.begun), now.Sub(time.Unix(first, 0))))
}
