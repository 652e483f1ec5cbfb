package replica

import (
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
)

// clusterClock is a member's view of cluster time. Cluster time moves only by the stamps of
// applied entries. Between entries, each member counts on with its own monotonic clock. So
// the next leader can go on where the last one stopped.
//
// No lock expires early, because the time between two stamps is never more than the real time
// between them. These rules see to that. The tests named TestRule have the same numbers.
//
//  1. Each applied entry, and each loaded snapshot, becomes the anchor: its stamp, and the
//     instant of applying it. So a quiet cluster loses only the time until the next heartbeat,
//     which tells followers of the commit.
//  2. Only time in contact with a leader counts. A new leader starts at the anchor, plus the
//     time until the old leader's last message. A jump between two turns counts only up to
//     maxJump: a paused member had no contact.
//  3. A leader fixes its base when its no-op is applied. It answers nothing, not even reads,
//     until its first stamped entry is applied.
//  4. A leader stamps from its base, which ends with its term. Its own entries do not move
//     the base, or the latency of each commit would be lost.
//  5. A stamp is taken in the loop, right before the proposal, and never falls.
//  6. A deposed leader's entry may commit late, with its old stamp. Its grants then last
//     longer, never shorter. Its callers hear "unknown" unless it is seen applied or overwritten.
//  7. A member that was down or cut off lacks the quiet time. So the leader commits an entry
//     when it hears that member again, when it has sent it a snapshot, and before a hand-over.
//  8. Clock rates differ by at most 500 ppm. A holder's margin covers that (lease.Margin),
//     but only for what is left. So a new leader drops a thousandth of the time since the
//     anchor: the old one may have told ends by a slower clock.
//  9. Go's monotonic clock stops while a machine is suspended. A leader takes that as a
//     jump. A holder must add that time (package clock).
//  10. A command carries its arrival, and expires its lock only if the end had come by then.
//     A stamp is never later than the arrival of a renewal or release that the entry leaves
//     behind. So a slow disk does not expire a lock whose renewal came in time. While
//     such a call is not committed, the leader's messages say so, and do not count as
//     contact (2). So the next leader does not count that time, and the call can be repeated
//     there. That is no promise: a paused member takes old messages for new ones.
//  11. After a fault, the next leader may lack all the time since the last entry. So a quiet
//     leader commits an entry after a tenth of the time to the next end, or after 5 s if
//     that is longer. Without grants and waits, it commits no such entry.
//  12. The only voter counts a graceful stop, if it starts again on the same boot: see stop.go.
//
// A leader tells how long a grant lasts only if its clock has counted all the time since it
// stamped a committed entry. The next leader goes on from that entry, so it cannot be ahead.
// After a jump or a suspend the clock has missed time, and another entry must be committed
// first (3). Not every system tells of a suspend, so followers do not count a long silence either (2).
type clusterClock struct {
	maxJump time.Duration // two election time-outs

	last    time.Time     // the loop's last turn
	counted time.Duration // local time since start, jumps cut to maxJump

	anchor  mark          // the last applied stamped entry
	contact time.Duration // counted time of the last sign of a leader

	leads bool // base is valid
	base  mark // what this member stamps from
}

const (
	// One clock gains at most a driftShare-th of the time on another (rule 8).
	driftShare = 1000
	// harmlessDrift need not be dropped: it is half of a holder's least margin.
	harmlessDrift = 25 * time.Millisecond
	// A leader stays quiet for a quietShare-th of the time to the next end, or leastQuiet (rule 11).
	quietShare = 10
	leastQuiet = 5 * time.Second
)

// mark is an instant on both scales.
type mark struct {
	stamp command.Time
	at    time.Duration // counted local time
}

// turn begins a turn of the loop at the local instant now. It reports whether
// time jumped by more than counts: then a leader's view is behind that of a
// member that was not stopped, and it must commit an entry before it answers
// anything (rule 3).
func (c *clusterClock) turn(now time.Time) (jumped bool) {
	if c.last.IsZero() {
		c.last = now
	}
	step := max(0, now.Sub(c.last)) // package time never goes back; a test's may
	c.last = c.last.Add(step)
	if step > c.maxJump {
		step, jumped = c.maxJump, true
	}
	c.counted += step
	return jumped
}

// heard notes a sign of the current leader: a message of its term, or being it. A silence
// before it of more than an election time-out does not count: the leader's machine may have
// been suspended, and its clock, which ends are told by, with it.
func (c *clusterClock) heard() {
	if silence := c.counted - max(c.contact, c.anchor.at); silence > c.maxJump/2 {
		c.anchor.at += silence
	}
	c.contact = c.counted
}

// applied notes that an entry with this stamp was applied.
func (c *clusterClock) applied(stamp command.Time) {
	c.anchor = mark{stamp, c.counted}
}

// stopped counts time that has passed between the anchor's stamp and the start of this member (rule 12).
func (c *clusterClock) stopped(d time.Duration) {
	c.anchor.stamp = c.anchor.stamp.Plus(command.Span(d))
}

// isQuiet reports whether the last entry was applied more than an election time-out ago.
func (c *clusterClock) isQuiet() bool { return c.counted-c.anchor.at > c.maxJump/2 }

// handedOver drops as much time as a hand-over takes. A member that was paused has counted old
// messages as new, although the leader held renewals back by then (rule 10).
func (c *clusterClock) handedOver() { c.contact = max(c.anchor.at, c.contact-c.maxJump) }

// rebase fixes the cluster time at which this member's leadership begins, and
// returns it. It is called when the no-op of its term is applied.
func (c *clusterClock) rebase() command.Time {
	inContact := max(0, c.contact-c.anchor.at)
	inContact -= (inContact / driftShare).Truncate(harmlessDrift)
	c.base = mark{c.anchor.stamp.Plus(command.Span(inContact)), c.counted}
	c.leads = true
	return c.base.stamp
}

// stop ends the leadership; the base is never used again.
func (c *clusterClock) stop() {
	c.base, c.leads = mark{}, false
}

// now is the leader's cluster time at this turn. It must not be asked of a
// member whose clock does not lead.
func (c *clusterClock) now() command.Time {
	return c.base.stamp.Plus(command.Span(c.counted - c.base.at))
}

// at is the cluster time of an earlier local instant of this term, at most now
// and at least the base.
func (c *clusterClock) at(instant time.Time) command.Time {
	back := command.Span(max(0, c.last.Sub(instant)))
	return max(c.base.stamp, c.now()-command.Time(back))
}

// estimate is a follower's guess: as if its leader lived and it had missed
// nothing. Good for advice, never for a decision.
func (c *clusterClock) estimate() command.Time {
	if c.leads {
		return c.now()
	}
	return c.anchor.stamp.Plus(command.Span(c.counted - c.anchor.at))
}

// until is how long from this turn until cluster time reaches end.
func (c *clusterClock) until(end command.Time) time.Duration {
	return time.Duration(max(0, end-c.now()))
}
