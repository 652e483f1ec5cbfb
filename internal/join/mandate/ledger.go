package mandate

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/model/fsm"
)

// keptFor is how long a lock's TTL stays allowed after a call has asked for it. The next such call
// within that time needs no write, so it also works while the arbiter is down.
const keptFor = 5 * time.Minute

// LeaderState is what a leader has seen after it read the record, and its quorum confirmed it.
type LeaderState struct {
	RaftTerm uint64
	// Configured has this leader's ArbiterGrace and default TTL.
	Configured Limits
	// Asked has the longer TTLs of the calls since its last renewal.
	Asked  fsm.Leases
	Survey fsm.Survey
}

// Ledger is what a leader remembers between renewals, to apply rule 2. The zero value is ready.
type Ledger struct {
	raftTerm uint64
	asked    memory // what calls have asked for
	allowed  memory // what the mandates that may still run allow
}

// Revise sets the limits of a record that the leader is about to write.
func (l *Ledger) Revise(r *Record, s *LeaderState, now time.Time) {
	if l.raftTerm != s.RaftTerm { // only the record knows which mandates were given before this term
		*l = Ledger{raftTerm: s.RaftTerm}
		l.allowed.keep(r.Longest, now, r.Longest.Grace)
	}
	// A follower may have renewed a moment ago, and got a mandate for the limits that were read.
	l.allowed.keep(r.Current, now, r.Current.Grace)
	l.asked.keep(Limits{TTL: s.Asked}, now, keptFor)

	renewals := Limits{TTL: s.expectedRenewals(r.Current.TTL)}
	r.Current = s.Configured.covering(l.asked.recall(now)).covering(renewals)

	running := s.Survey.Held.Covering(s.Survey.Waiting).Covering(fsm.Leases{Others: time.Duration(s.Survey.Pause)})
	r.Longest = r.Current.covering(l.allowed.recall(now)).covering(Limits{TTL: running})
}

// expectedRenewals keeps the TTLs of held locks allowed, so that their renewals need no arbiter.
// A holder renews before half of its TTL is used.
func (s *LeaderState) expectedRenewals(allowed fsm.Leases) (expected fsm.Leases) {
	usual, held := s.Configured.TTL.Others, s.Survey.Held
	if held.Others > usual {
		expected.Others = min(allowed.Others, 2*held.Others)
	}
	for lock, left := range held.ByName {
		if left > usual {
			expected.Add(lock, min(allowed.Of(lock), 2*left))
		}
	}
	return expected
}

// memory keeps limits for a while. To stay small, it keeps each up to a tenth longer than asked.
type memory []remembered

type remembered struct {
	Limits
	since, until time.Time
}

func (m *memory) keep(l Limits, now time.Time, duration time.Duration) {
	until := now.Add(duration)
	if len(*m) > 0 {
		last := &(*m)[len(*m)-1]
		if now.Sub(last.since) < duration/10 && !until.Before(last.until) {
			last.Limits, last.until = last.covering(l), until
			return
		}
	}
	*m = append(*m, remembered{l, now, until})
}

// recall covers all limits that are still kept.
func (m *memory) recall(now time.Time) (all Limits) {
	*m = slices.DeleteFunc(*m, func(r remembered) bool { return !now.Before(r.until) })
	for _, r := range *m {
		all = all.covering(r.Limits)
	}
	return all
}
