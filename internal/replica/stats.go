package replica

import (
	"time"

	"github.com/raftlock/raftlock/internal/command"
)

// statsWindow is the span over which rates and averages are told.
const statsWindow = 60 // seconds

// stats counts what happened to grants in the last minute, for GetStatus. Every
// member counts as it applies, by cluster time plus outages. So what it reads back at a
// start counts as old as it is. Nothing depends on it, and its memory is fixed.
type stats struct {
	seconds [statsWindow]Tally // of the second that each stands for, see at
	at      [statsWindow]int64
	begun   command.Time // of the first entry that was counted
	counts  bool         // there was one

	lead    time.Duration // of a wall clock over its stamp: the greatest in this term
	outages command.Span  // what cluster time has missed
}

// Tally is what became of grants.
type Tally struct {
	Granted, Ended, Expired int
	Held                    time.Duration // by those that ended, together
}

func (t *Tally) add(more Tally) {
	t.Granted += more.Granted
	t.Ended += more.Ended
	t.Expired += more.Expired
	t.Held += more.Held
}

// timeOf is the time at which the next entry counts. Only wall clocks can tell how long the
// cluster was down, or its leader was paused. The lead varies a little from entry to entry. So
// only a new maximum counts, or the variations would add up.
func (s *stats) timeOf(e *command.Entry, stamp command.Time) command.Time {
	lead := time.Duration(e.Wall)*time.Microsecond - time.Duration(stamp)
	if s.counts {
		s.outages += command.Span(max(0, lead-s.lead))
	}
	if e.First || !s.counts || lead > s.lead {
		s.lead = lead
	}
	return stamp.Plus(s.outages)
}

// note counts an entry at the time at. Only the first entries of a member
// can be noted late, and only among each other, so that a slot is never older
// than what it is to count.
func (s *stats) note(at command.Time, t Tally) {
	if !s.counts {
		s.begun, s.counts = at, true
	}
	if t == (Tally{}) {
		return
	}
	second := int64(at) / int64(time.Second)
	slot := second % statsWindow
	if s.at[slot] != second {
		s.seconds[slot], s.at[slot] = Tally{}, second
	}
	s.seconds[slot].add(t)
}

// last is the sum of the minute that ends at now, and how long that is: less
// than a minute for a member that has not counted for that long.
func (s *stats) last(now command.Time) (sum Tally, over time.Duration) {
	now = now.Plus(s.outages)
	second := int64(now) / int64(time.Second)
	first := second - statsWindow + 1
	for i, at := range s.at {
		if at >= first && at <= second {
			sum.add(s.seconds[i])
		}
	}
	begun := max(s.begun, command.Time(first*int64(time.Second)))
	return sum, max(time.Second, time.Duration(now-begun))
}
