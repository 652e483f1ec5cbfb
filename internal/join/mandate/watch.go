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
	// SawWrite is true if a new write has appeared since the last interruption, or since the first answer.
	SawWrite bool
	// HasFailed is true if any request has failed. WasInterrupted is true if the instance has lost sight of a record that it had read.
	HasFailed, WasInterrupted bool
	// Since is when this primary has first shown the present write to this process.
	Since Reading

	write      write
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

// write identifies a write of the record; the zero value stands for none. A note changes the store's version, but is no write.
type write struct {
	generation      int64
	sequence, nonce uint64
}

// Saw takes an answer of the arbiter. r is nil if the record is missing. It reports whether the answer shows a new write.
func (w *Watch) Saw(r *Record, from Reading, now time.Time, grace time.Duration) (isNew bool) {
	var shown write
	if r != nil {
		shown = write{r.Generation, r.Sequence, r.Nonce}
	}
	isFirst, gap := w.answeredAt.IsZero(), now.Sub(w.answeredAt)
	interrupted := !isFirst && (w.failed || gap > grace/2)
	mayHaveFailedOver := interrupted && from.Primary == ""
	otherPrimary := !isFirst && (from.Primary != w.Since.Primary || mayHaveFailedOver)
	isNew = !isFirst && shown != w.write
	switch {
	case isFirst, interrupted, otherPrimary:
		w.Unchanged, w.SawWrite = 0, false
	case isNew:
		w.Unchanged, w.SawWrite = 0, true
	default:
		w.Unchanged += min(gap, 2*RenewalInterval(grace))
	}
	switch {
	case isFirst:
		w.Since, w.origin = from, Unknown
	case otherPrimary:
		w.Since, w.origin = from, OtherPrimary
	case isNew:
		w.Since, w.origin = from, ThisPrimary
	}
	w.WasInterrupted = w.WasInterrupted || !isFirst && w.failed
	w.write, w.answeredAt, w.failed = shown, now, false
	return isNew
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
	case written == "" || w.Since.Primary == "":
		return w.origin
	case written == w.Since.Primary:
		return ThisPrimary
	}
	return OtherPrimary
}
