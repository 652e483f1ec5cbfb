package replica

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// What a test cluster needs to skip idle virtual time; see loop.Rest. A member in production
// calls none of this.

// MayRest reports whether only heartbeats happen until the next call or the next end of a
// grant.
func (r *Replica) MayRest() bool {
	return r.lead != 0 && r.stampTerm == r.term && r.Idle() && r.snapshots.policy.pause == 0
}

// Beats reports whether this member leads, and has sent a heartbeat at this instant.
func (t *Ticker) Beats(r *Replica) bool {
	return r.leads() && r.beat == r.ticks && t.last.Equal(r.now)
}

// Rest is Sleep for a member that does not tick.
func (t *Ticker) Rest(r *Replica) time.Duration { return r.nextDuty(time.Hour) }

// Rested takes the news that all members have rested for so long, since a heartbeat. It
// leaves r as if each heartbeat had been sent and answered. Call it before Begin.
func (t *Ticker) Rested(r *Replica, rested time.Duration) {
	every := heartbeatTicks(r.cfg.ElectionTicks)
	ticks := int(rested/t.interval) / every * every
	if ticks == 0 {
		return
	}
	skipped := time.Duration(ticks) * t.interval
	t.last = t.last.Add(skipped)
	r.clock.skip(skipped)
	if r.leads() {
		r.beatSilently(ticks % r.cfg.ElectionTicks)
	}
	for peer := range r.links.heard {
		if r.links.silence(peer, r.ticks) <= r.cfg.ElectionTicks {
			r.links.heard[peer] += ticks
		}
	}
	r.ticks += ticks
	r.beat += ticks
}

// beatSilently ticks raft, and answers its heartbeats for the peers that answered before.
// So a leader checks its quorum at the same instants as without the rest.
func (r *Replica) beatSilently(ticks int) {
	for range ticks {
		r.raw.Tick()
		for _, m := range r.raw.Ready().Messages {
			if m.GetType() == raftpb.MsgHeartbeat && r.links.active(m.GetTo(), r.ticks) {
				answer := &raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: m.To, To: m.From, Term: m.Term}
				_ = r.raw.Step(answer) // raft refuses only strangers, and has just written to this peer
			}
		}
	}
}

// skip counts d as time in contact with a leader.
func (c *clusterClock) skip(d time.Duration) {
	c.last = c.last.Add(d)
	c.counted += d
	c.contact += d
}
