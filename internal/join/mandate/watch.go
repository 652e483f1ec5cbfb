package mandate

import "time"

// Watch is what an instance concludes from its reads of the record. The zero value is ready.
//
// A database may fail over to a replica that lacks the last writes. Those may be renewals, or another
// instance's takeover. So on another primary, the record can look unchanged, although it was not.
// A store that names no primary counts as having a new one after each interruption.
type Watch struct {
	// Unchanged is for how long one primary has shown the same write, without an interruption.
	// So a living cluster also gets the first try after an outage.
	Unchanged time.Duration
	// Silence is Unchanged with the time that other instances, or earlier processes, have counted in the record.
	Silence time.Duration
	// SawWrite is true if a new write has appeared since the last interruption, or since the first answer.
	SawWrite bool
	// SawRenewal is true if the last answer has shown one of the next writes of a cluster. Nobody renews a copy.
	SawRenewal bool
	// HasFailed is true if any request has failed. WasInterrupted is true if the instance has lost sight of a record that it had read.
	HasFailed, WasInterrupted bool

	primary    string    // of the last answer
	record     *Record   // of that answer
	answeredAt time.Time // the last answer
	failed     bool      // a request has failed since then
	origin     Origin    // of the present write, as far as this process has seen
}

// Origin says whether a record was written on the primary that answers now. If so, no later write is lost.
type Origin uint8

// The origins.
const (
	// Unknown is for a write that names no primary, and that was there before this process.
	Unknown Origin = iota
	ThisPrimary
	OtherPrimary
)

// WriteID identifies one write of a record. Its JSON is part of an instance's state file.
type WriteID struct {
	Generation int64  `json:"generation,string"`
	Sequence   uint64 `json:"sequence"`
	Nonce      uint64 `json:"nonce,string"`
}

// WriteID stays the same when a waiting instance adds its count, its application or its address.
func (r *Record) WriteID() WriteID { return WriteID{r.Generation, r.Sequence, r.Nonce} }

// isSameWrite compares two records, which may be nil. A count changes the store's version, but is no write.
func isSameWrite(a, b *Record) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.WriteID() == b.WriteID()
}

// Saw takes an answer of the arbiter. r is nil if the record is missing. It reports whether the answer shows a new write.
func (w *Watch) Saw(r *Record, primary string, now time.Time, grace time.Duration) (isNew bool) {
	isFirst, gap := w.answeredAt.IsZero(), now.Sub(w.answeredAt)
	interrupted := !isFirst && (w.failed || gap > grace/2)
	mayHaveFailedOver := interrupted && primary == ""
	otherPrimary := !isFirst && (primary != w.primary || mayHaveFailedOver)
	isNew = !isFirst && !isSameWrite(r, w.record)
	switch {
	case isFirst, interrupted, otherPrimary:
		w.Unchanged, w.Silence, w.SawWrite = 0, 0, false
	case isNew:
		w.Unchanged, w.Silence, w.SawWrite = 0, 0, true
	default:
		watched := min(gap, 2*RenewalInterval(grace))
		w.Unchanged, w.Silence = w.Unchanged+watched, w.Silence+watched
	}
	switch {
	case otherPrimary:
		w.origin = OtherPrimary
	case isNew:
		w.origin = ThisPrimary
	}
	// Several instances watch at once, so the longer time counts, and not the sum.
	if mayBeOfAnotherPrimary := primary == "" && w.origin == OtherPrimary; r != nil && !mayBeOfAnotherPrimary {
		w.Silence = max(w.Silence, r.Count.on(primary))
	}
	w.WasInterrupted = w.WasInterrupted || !isFirst && w.failed
	w.SawRenewal = r != nil && r.Renews(w.record)
	w.primary, w.record, w.answeredAt, w.failed = primary, r, now, false
	return isNew
}

// countToWrite reports whether the record's count should be raised now, and to what.
//
// Each such write makes a leader's swap fail, if that has read the record before. So the pauses
// between them grow, until even a leader with a slow connection gets through.
func (w *Watch) countToWrite(r *Record, interval time.Duration) (Count, bool) {
	hasNoLeader := w.Unchanged >= missedRenewals*interval
	isDue := w.Silence-r.Count.on(w.primary) >= max(interval, w.Unchanged/4)
	return Count{countVersion, w.primary, w.Silence}, hasNoLeader && isDue
}

// Failed takes a request without an answer, or another reason to doubt what was read.
func (w *Watch) Failed() {
	w.Unchanged, w.SawWrite, w.failed = 0, false, true
	w.HasFailed = true
}

// OriginOf is for the record of the last answer. Where the store or the writer names no primary, a process
// knows only what it has seen itself.
func (w *Watch) OriginOf(r *Record) Origin {
	switch written := r.Written.primary(); {
	case written == "" || w.primary == "":
		return w.origin
	case written == w.primary:
		return ThisPrimary
	}
	return OtherPrimary
}
