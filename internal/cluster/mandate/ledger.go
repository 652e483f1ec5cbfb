package mandate

import (
	"time"

	"github.com/raftlock/raftlock/internal/model/fsm"
)

// LeaderState is what a leader has seen after it read the record, and its quorum confirmed it.
type LeaderState struct {
	RaftTerm uint64
	// Configured has this leader's ArbiterGrace and default TTL.
	Configured Terms
	// Asked is the longest TTL of the calls since its last renewal.
	Asked  time.Duration
	Survey fsm.Survey
}

// keptGraces is for how many grace periods a TTL stays allowed after its last use, at least.
const keptGraces = 5

// Ledger is what a leader remembers between renewals, to apply rule 2. The zero value is ready.
type Ledger struct {
	term uint64

	peak  time.Duration // the longest TTL that was asked for since begun
	begun time.Time

	steady      Terms // Record.Current, as read since steadySince
	steadySince time.Time
}

// Revise sets the terms of a record that the leader is about to write.
func (l *Ledger) Revise(r *Record, d *LeaderState, now time.Time) {
	if l.term != d.RaftTerm {
		*l = Ledger{term: d.RaftTerm, begun: now}
	}
	if l.steady != r.Current {
		l.steady, l.steadySince = r.Current, now
	}
	l.peak = max(l.peak, d.Asked, d.Configured.TTL)
	running := time.Duration(max(d.Survey.Lease, d.Survey.Waiting))
	switch {
	case l.peak > r.Current.TTL:
		r.Current.TTL, l.peak, l.begun = l.peak, 0, now
	case now.Sub(l.begun) < keptGraces*r.Current.Grace:
	case running > l.peak: // a holder renews before half of its TTL is used, and that must not need the arbiter
		r.Current.TTL, l.peak, l.begun = min(r.Current.TTL, 2*running), 0, now
	default:
		r.Current.TTL, l.peak, l.begun = l.peak, 0, now
	}
	r.Current.Grace = d.Configured.Grace
	needed := r.Current.covering(l.steady).covering(Terms{TTL: max(running, time.Duration(d.Survey.Pause))})
	if now.Sub(l.steadySince) < r.Longest.Grace { // a follower's older mandate may allow more
		needed = needed.covering(r.Longest)
	}
	r.Longest = needed
}
