package replica

import (
	"time"

	"github.com/raftlock/raftlock/internal/model/command"
)

// heartbeats is how many heartbeats a leader sends in one election timeout. So a follower
// misses several before it campaigns.
const heartbeats = 5

// heartbeatTicks is how many ticks lie between two heartbeats.
func heartbeatTicks(electionTicks int) int { return max(1, electionTicks/heartbeats) }

// Ticker says when a replica must tick, and how long its owner may sleep.
//
// An idle member sleeps over the ticks at which nothing can happen, and makes up for them
// when it wakes. So an idle cluster wakes only for heartbeats. Ticks that the member did
// not plan to skip are lost, as with a time.Ticker: peers are not blamed for their silence
// while this process was paused.
type Ticker struct {
	interval time.Duration
	last     time.Time // of the last tick that counted
	skip     int       // how many ticks may come at once; at least 1
}

// NewTicker starts to count ticks at the instant now.
func NewTicker(interval time.Duration, now time.Time) *Ticker {
	return &Ticker{interval: interval, last: now, skip: 1}
}

// Due is how many ticks are to be made at the instant now.
func (t *Ticker) Due(now time.Time) int {
	passed := int(now.Sub(t.last) / t.interval)
	if passed <= 0 {
		return 0
	}
	t.last = t.last.Add(time.Duration(passed) * t.interval)
	return min(passed, t.skip)
}

// Sleep returns how long the owner of r may sleep after a turn, if nothing arrives.
func (t *Ticker) Sleep(r *Replica) time.Duration {
	return r.nextDuty(t.next(r.now, r.idleTicks()))
}

// nextDuty is how long it is until this member must do more than tick, but at most wait.
func (r *Replica) nextDuty(wait time.Duration) time.Duration {
	if left, ok := r.nextEnd(); ok {
		wait = min(wait, left)
	}
	if at := r.nextForgetting(); at != command.Never && r.leader.serving() && r.Idle() { // else it ticks anyway
		wait = min(wait, r.clock.until(at))
	}
	if left, ok := r.notices.due(r.now); ok {
		wait = min(wait, left)
	}
	if left, ok := r.nextPartialBatch(); ok {
		wait = min(wait, left)
	}
	if left := r.releaseDelay(); left > 0 {
		wait = min(wait, left)
	}
	if !r.early.next.IsZero() {
		wait = min(wait, r.early.next.Sub(r.now))
	}
	return wait
}

// next plans to sleep for so many ticks, and returns how long that is from now.
func (t *Ticker) next(now time.Time, ticks int) time.Duration {
	t.skip = ticks
	return t.last.Add(time.Duration(ticks) * t.interval).Sub(now)
}

// idleTicks is for how many ticks this member may sleep. A leader must send the next
// heartbeat. A follower that misses a heartbeat wakes at every tick, to campaign in time.
func (r *Replica) idleTicks() int {
	switch {
	case !r.Idle():
		return 1
	case r.leads():
		return max(1, r.beat+heartbeatTicks(r.cfg.ElectionTicks)-r.ticks)
	case r.lead == 0:
		return 1
	}
	return max(1, r.beat+r.cfg.ElectionTicks/2-r.ticks)
}

// Idle reports whether nothing is under way that needs every tick. Grants and calls that
// wait for a lock do not.
func (r *Replica) Idle() bool {
	p, rd := &r.proposals, &r.reads
	switch {
	case r.leads() && !r.leader.serving(), p.refused, r.leader.handingOver:
		return false
	case r.disk.hangs, r.disk.busy(), !r.changes.idle():
		return false
	}
	return r.intake.pending()+len(r.intake.held)+p.waiting()+len(p.flight)+len(rd.queue)+len(rd.rounds) == 0
}

// nextEnd is how long it is until this leader must propose an entry that ends a grant or
// a wait, or tells the time. False means that it need not wake up for one.
func (r *Replica) nextEnd() (time.Duration, bool) {
	p := &r.proposals
	if !r.takesBatch() {
		return 0, false // nothing can be proposed before something else happens
	}
	if end, due := r.table.NextEnd(r.clock.now()); due && end <= p.last {
		return 0, false
	}
	end, ok := r.table.NoEndBefore() // to wake up early costs less than to know exactly
	if !ok {
		return 0, false
	}
	return r.clock.until(min(end, r.regularStamp())), true
}
