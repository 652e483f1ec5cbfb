package autopilot

import (
	"cmp"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/raftlock/raftlock/internal/base/sockerr"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// An arbiter is one record that instances change by compare-and-swap. It decides what an operator
// would decide with init and recover. arbiter.pml checks these rules.
//
//  1. A member leads only under a mandate. It gets one by renewing the record of its generation.
//     The mandate lasts for the grace period, counted from before the write. Each member has its
//     own, so a failover needs no arbiter. A member without a quorum stops renewing.
//  2. A longer TTL is recorded before it is granted. The bound falls only when no mandate or lease
//     can rely on it any more.
//  3. If the record stays unchanged for the grace period, all mandates have ended. Then any instance
//     may begin a generation. That pauses for the recorded TTL, and its tokens start above the record's.
//  4. One of a recorded pair may stop its node, and begin a generation at once. Its log has every
//     committed entry, and the other one cannot commit without it.
//  5. The only voter marks the record as closed after it has stopped. The next start need not wait.
//  6. The record is off while a member does not use it. Nobody takes such a record over.
//
// A write that has timed out can still land. So a leader sets marks only on a version that it has
// read before its quorum confirmed it, and it writes the record before it changes the voters.

// RenewalInterval is how often a leader renews the record, and how often an instance without a leader reads it.
func RenewalInterval(grace time.Duration) time.Duration { return min(grace/12, 3*time.Second) }

// Member is what a member knows when it renews the record.
type Member struct {
	// Generation is 0 if it does not know its own: its leader has no arbiter, or its log is from a backup.
	Generation int64
	Roster     uint64 // the index of its roster
	Node       uint64 // its raft id
	// LeaderLacks: it follows a leader that has no arbiter.
	LeaderLacks bool
	// Supersedes is the highest generation whose record it may overwrite, or 0. While its mandate runs, that
	// is its own: nobody can have taken it for abandoned. After a manual recovery, it is the one that the operator has ended.
	Supersedes int64
	// Known is the newest record that it has seen; it may be nil.
	Known *Record
}

// Renewable returns the record that a member may write to get a mandate. read is nil if the record is
// missing, and fresh is what the member would create then. False means that it belongs to another generation.
//
// It repairs a record that was deleted or rolled back.
func Renewable(read *Record, m Member, fresh Record) (next Record, ok bool) {
	switch {
	case read == nil && m.Known == nil:
		next = fresh
		next.Generation, next.Off = cmp.Or(m.Generation, int64(m.Roster)), true
	case read != nil && !read.Off && m.LeaderLacks && int64(m.Roster) >= read.Generation: // an operator has recovered it without the arbiter
		next = *read
		next.Off, next.Pair = true, Pair{}
		if int64(m.Roster) >= read.bound() {
			next.Generation = int64(m.Roster)
		}
	case read == nil && m.Known.Generation <= m.Supersedes,
		read != nil && read.Generation != m.Generation && read.Generation <= m.Supersedes,
		read != nil && read.Generation == m.Generation && m.Known.IsAfter(read) && m.Known.Generation == m.Generation:
		next = newest(read, m.Known)
		next.Generation = m.Generation
	case read == nil, read.Closed.Node != 0 && read.Closed.Node != m.Node:
		return Record{}, false
	case read.Generation == m.Generation && int64(m.Roster) < read.bound(), // an offline recovery has higher indexes
		read.Off && int64(m.Roster) >= read.Generation: // and a replaced generation has lower ones
		next = *read
	default:
		return Record{}, false
	}
	next.Closed, next.Longest = Closed{}, next.Longest.covering(next.Current)
	return next, true
}

// IsAfter reports whether r was written later than o. It is false if r is nil.
func (r *Record) IsAfter(o *Record) bool {
	return r != nil && cmp.Or(cmp.Compare(r.Generation, o.Generation), cmp.Compare(r.Sequence, o.Sequence)) > 0
}

// newest merges a record with what an instance remembers of it. One of them may be nil. It drops
// the marks that allow a quick takeover: they may be outdated.
func newest(read, known *Record) Record {
	if read = cmp.Or(read, known); !known.IsAfter(read) {
		known = read
	}
	r := *known
	r.Tokens, r.Longest, r.Off = max(r.Tokens, read.Tokens), r.Longest.covering(read.Longest), r.Off || read.Off
	r.Pair, r.Closed = Pair{}, Closed{}
	return r
}

// Demand is what a leader has seen after it read the record, and its quorum confirmed it.
type Demand struct {
	Term uint64
	// Least has its own grace period, and its default TTL.
	Least Terms
	// Asked is the longest TTL of the calls since its last demand.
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
func (l *Ledger) Revise(r *Record, d *Demand, now time.Time) {
	if l.term != d.Term {
		*l = Ledger{term: d.Term, begun: now}
	}
	if l.steady != r.Current {
		l.steady, l.steadySince = r.Current, now
	}
	l.peak = max(l.peak, d.Asked, d.Least.TTL)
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
	r.Current.Grace = d.Least.Grace
	needed := r.Current.covering(l.steady).covering(Terms{TTL: max(running, time.Duration(d.Survey.Pause))})
	if now.Sub(l.steadySince) < r.Longest.Grace { // a follower's older mandate may allow more
		needed = needed.covering(r.Longest)
	}
	r.Longest = needed
}

// Enrolment counts the members by the record that they report. A member that has not reported is unknown.
type Enrolment struct{ Others, Unknown int }

// Mark sets the marks of a record that the leader is about to write. It reports whether that write
// allows a change of the voters.
func Mark(r *Record, pair Pair, e Enrolment) (mayChange bool) {
	if r.Off, r.Pair = e.Others > 0 || r.Off && e.Unknown > 0, pair; r.Off {
		r.Pair = Pair{}
	}
	return r.Pair == Pair{}
}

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

// TakeoverReason says why a generation may begin. The values are stored, and are those of a metric's label.
type TakeoverReason string

// The reasons.
const (
	Bootstrap TakeoverReason = "bootstrap"
	WasClosed TakeoverReason = "closed"
	LastOfTwo TakeoverReason = "pair"
	Abandoned TakeoverReason = "abandoned"
	Manual    TakeoverReason = "manual"
)

// Candidate is an instance without a leader.
type Candidate struct {
	// Known is the newest record that it has seen; it may be nil.
	Known *Record
	// Unchanged is that of its Watch. Interval is its RenewalInterval.
	Unchanged, Interval time.Duration
	// Alone is its raft id if it has waited long enough for another voter. Otherwise it is 0.
	Alone        uint64
	KnowsCluster bool
}

// ErrOff is why nobody takes over a record that is off.
var ErrOff = errors.New("the arbiter is off, because an instance without it was a member: if all voters are gone for good, " +
	"run `raftlock recover --live`, or delete the record and restart the instances")

// MayTakeOver returns why the candidate may replace the record now. read is nil if that is missing.
// Otherwise the error says what it waits for.
func MayTakeOver(read *Record, c Candidate) (TakeoverReason, error) {
	if read == nil && c.Known == nil {
		if c.KnowsCluster {
			return "", errors.New("the arbiter has no record of this cluster: restart voters to restore the quorum, or run `raftlock recover --live`")
		}
		if c.Unchanged < 3*c.Interval { // a living cluster would write a deleted record again
			return "", errors.New("the arbiter has no record, so a cluster is bootstrapped in a few seconds")
		}
		return Bootstrap, nil
	}
	r, intact := newest(read, c.Known), read != nil && !c.Known.IsAfter(read)
	switch {
	case r.Off:
		return "", ErrOff
	case intact && read.Closed.Node != 0:
		return WasClosed, nil
	case intact && read.Pair.Has(c.Alone):
		return LastOfTwo, nil
	case c.Unchanged >= r.Longest.Grace:
		return Abandoned, nil
	}
	return "", fmt.Errorf("the arbiter's record was last written from %.100q; unless a voter renews it, an instance takes over in %v",
		r.Writer, (r.Longest.Grace - c.Unchanged).Round(time.Second))
}

// Yields returns why an instance leaves the takeover to others, or nil. asked includes the instance
// itself. Only a bootstrap depends on this for safety: it has no record that keeps an older cluster from serving.
func Yields(self uint64, reason TakeoverReason, r *Record, asked []Survivor) error {
	var own Log
	var unanswered []Answer
	for _, s := range asked {
		if s.Err == nil && s.Report.ID == self {
			own = s.Log
		}
	}
	for _, s := range asked {
		switch other := s.cluster(); {
		case other != 0 && other != r.Cluster, reason == Bootstrap && s.Report.KnowsCluster:
			return fmt.Errorf("%s knows of a cluster that does not have the arbiter's record", s.Address)
		case s.Err != nil && !sockerr.Is(s.Err, syscall.ECONNREFUSED):
			unanswered = append(unanswered, s.Answer)
		case s.HasLeader:
			return fmt.Errorf("%s is connected to a leader", s.Report.Name)
		case s.Report.Arbiter == r.ID && !s.Report.ArbiterFails && s.Log.Compare(&own) > 0:
			return fmt.Errorf("%s has a better log, and is about to take over", s.Report.Name)
		}
	}
	if reason == Bootstrap {
		return Unanswered(unanswered)
	}
	return nil
}

// bound is above all tokens and indexes of the record's generation. Those grow by less than one
// in a microsecond, and a leader records them within each grace period.
func (r *Record) bound() int64 { return r.Tokens + (2*r.Longest.Grace + time.Minute).Microseconds() }

// NextFloor is where the tokens and indexes of the next generation begin. now is the wall clock.
func (r *Record) NextFloor(now time.Time) int64 {
	floor := r.bound()
	if byClock := now.UnixMicro() + fsm.TokenLead; byClock < fsm.MaxTokenFloor {
		return max(floor, byClock) // as after init and recover, so that tokens also rise if the record is lost
	}
	return floor
}

// Claim is what an instance would begin a generation with.
type Claim struct {
	Takeover // without its pause
	// Index and Left are of its log, if it has one.
	Index  uint64
	Left   fsm.Survey
	Random uint64
}

// Successor is the first record of the next generation. fresh is used if there was no record.
func Successor(read, known *Record, fresh Record, c *Claim) Record {
	r, t, left := fresh, c.Takeover, &c.Left
	if read != nil || known != nil {
		r = newest(read, known)
	}
	r.Tokens = max(r.Tokens, int64(c.Index)) // a log from a backup begins at its own floor
	switch t.Reason {
	case LastOfTwo: // it knows all leases
	case WasClosed:
		t.Pause = read.Closed.Pause
	default:
		t.Pause = r.Longest.TTL
	}
	t.Pause = max(t.Pause, time.Duration(left.Pause))            // of an earlier takeover, or of an operator's restore
	r.Generation = r.NextFloor(t.At) + int64(c.Random%1_000_000) // two instances may come to the same floor
	r.Tokens, r.Began = r.Generation, t
	r.Longest = r.Longest.covering(r.Current).covering(Terms{TTL: max(t.Pause, time.Duration(left.Lease))})
	return r
}
