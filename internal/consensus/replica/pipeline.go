package replica

import "time"

// minPipelineGap is the least time between two partial batches in flight. Members that
// commit faster gain more from large batches.
const minPipelineGap = 5 * time.Millisecond

// nextPartialBatch is how long the calls that wait must still gather, while other batches are
// in flight. False means that they wait for a commit.
//
// Between distant members, a leader spreads its batches over the time of one commit. So a call
// takes little more than one round trip. The leader stops that while its disk is behind, or a
// commit is overdue. It may be deposed then, and only calls that it has not proposed can go to
// the next leader with a known outcome.
func (r *Replica) nextPartialBatch() (time.Duration, bool) {
	p := &r.proposals
	if len(p.flight) == 0 || p.waiting() == 0 || !r.takesBatch() {
		return 0, false
	}
	oldest, newest := p.flight[0], p.flight[len(p.flight)-1]
	commitTime := max(p.commitTime, r.Allowance()/4) // at the start of a spike, the last commit says nothing
	gap := max(minPipelineGap, commitTime/(maxInflight-1))
	left := max(0, gap-r.now.Sub(newest.proposed))
	if r.now.Sub(oldest.proposed)+left >= 2*commitTime {
		return 0, false
	}
	written, _ := r.log.LastIndex() // never fails
	return left, written >= newest.index
}

// takesBatch reports whether this member serves, and has room for one more batch in flight.
func (r *Replica) takesBatch() bool {
	hasRoom := len(r.proposals.flight) < maxInflight
	return r.leader.servesAndStays() && !r.proposals.refused && hasRoom
}
