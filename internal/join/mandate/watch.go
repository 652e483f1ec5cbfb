package mandate

import "time"

// maxQuietGap is the longest time between two answers that is no interruption. It is shorter than
// the 6 s that the other voter of a pair waits before it takes over.
const maxQuietGap = 5 * time.Second

// Watch is what an instance concludes from its reads of the record. The zero value is ready.
//
// While the arbiter does not answer, its database may fail over to a replica that lacks the last writes.
// Those may be renewals, or another instance's takeover. So the record can look unchanged, although it was not.
type Watch struct {
	// Unchanged is for how long the answers have shown the same version, without an interruption.
	// So a living cluster also gets the first try after an outage.
	Unchanged time.Duration
	// SawWrite is true if the version has changed since the last interruption, or since the first answer.
	// So the present database has had a writer, and that one has not missed a takeover.
	SawWrite bool
	// HasFailed is true if any request has failed.
	HasFailed bool

	version       string
	answeredAt    time.Time // the last answer
	failed        bool      // a request has failed since then
	interruptedAt time.Time // the last time that it has lost sight of the record
}

// Saw takes an answer of the arbiter. leaderAt is when the instance has last heard a leader, or zero.
func (w *Watch) Saw(version string, now, leaderAt time.Time, grace time.Duration) {
	gap := now.Sub(w.answeredAt)
	switch {
	case w.failed || gap > grace/2:
		w.Unchanged, w.SawWrite = 0, false
	case version != w.version:
		w.Unchanged, w.SawWrite = 0, true
	default:
		w.Unchanged += min(gap, 2*RenewalInterval(grace))
	}
	if !leaderAt.IsZero() && min(gap, now.Sub(leaderAt)) > maxQuietGap {
		w.interruptedAt = now
	}
	w.version, w.answeredAt, w.failed = version, now, false
}

// Failed takes a request without an answer, or another reason to doubt what was read.
func (w *Watch) Failed(now time.Time) {
	w.Unchanged, w.SawWrite, w.failed = 0, false, true
	w.HasFailed = true
	if !w.answeredAt.IsZero() { // at its start, a service often waits for its database
		w.interruptedAt = now
	}
}

// TrustsPair reports whether the instance has kept sight of the record since it last heard a leader.
// Otherwise the other voter may have taken over, in a write that is lost. A process that has never heard one cannot know.
func (w *Watch) TrustsPair(leaderAt time.Time) bool {
	return !leaderAt.IsZero() && !w.interruptedAt.After(leaderAt)
}

// TrustsClosed reports whether a closed mark cannot be one that a failover has brought back, as far as this process has seen.
func (w *Watch) TrustsClosed() bool { return w.interruptedAt.IsZero() || w.SawWrite }
