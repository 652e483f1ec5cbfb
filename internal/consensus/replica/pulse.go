package replica

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/membership"
)

// pulse keeps a member from seeming dead during a long turn.
//
// One entry, or one broken stream, can end hundreds of thousands of waits. That takes longer than
// an election timeout. An election would not help: all waiters would come to claim their places.
type pulse struct {
	standing atomic.Pointer[standing]

	// debt grows with each pulse, and falls with each tick. A long turn has only one tick.
	// The pulse stops at a debt of stallTimeouts: a leader that stays slow must be replaced.
	debt atomic.Int64
}

// standing is what Pulse must know of a member. It never changes.
type standing struct {
	term, lead uint64 // lead is 0 if the member must send no pulse
	members    *membership.Roster
}

func (p *pulse) tick() {
	if p.debt.Load() > 0 {
		p.debt.Add(-1)
	}
}

func (r *Replica) noteStanding() {
	now := standing{r.term, r.lead, r.roster}
	// A new term interrupts all waits, which can take long. Meanwhile the winner must hear from its voters.
	if r.lead == 0 && r.vote != r.cfg.Self {
		now.lead = r.vote
	}
	if r.disk.hangs {
		now.lead = 0 // diskWatch decides who hears of this member
	}
	if old := r.pulse.standing.Load(); old == nil || *old != now {
		r.pulse.standing.Store(new(now))
	}
}

// IsQuiet reports whether ticks and heartbeats cannot make a turn long: there is no entry to apply,
// no call to end, and no long run queue.
func (r *Replica) IsQuiet() bool {
	last, _ := r.log.LastIndex() // never fails in memory
	calls := len(r.waiters.attached) + len(r.waiters.forwarded) + len(r.forwards.away) + len(r.forwards.parted)
	return r.applied == last && calls == 0 && r.Idle() && r.Allowance() == 0
}

// Pulse returns a leader's heartbeats, or a follower's answer to one. The owner sends them at
// each tick of a long turn. Unlike all other methods, any goroutine may call it.
//
// The messages commit nothing, confirm no read, and do not count as time in contact (rule 10).
// So it does no harm if they are late.
func (r *Replica) Pulse() (messages []*raftpb.Message) {
	s := r.pulse.standing.Load()
	if s == nil || s.lead == 0 || r.pulse.debt.Load() >= int64(stallTimeouts*r.cfg.ElectionTicks) {
		return nil
	}
	r.pulse.debt.Add(1)
	messages = s.heartbeats(r.cfg.Self)
	for _, m := range messages {
		if m.GetType() == raftpb.MsgHeartbeat {
			markHoldingBack(m)
		}
	}
	return messages
}

// heartbeats makes up a leader's heartbeats, or a follower's answer to one.
func (s *standing) heartbeats(self uint64) (messages []*raftpb.Message) {
	if s.lead == 0 {
		return nil
	}
	if s.lead != self {
		return []*raftpb.Message{{Type: raftpb.MsgHeartbeatResp.Enum(), From: &self, To: &s.lead, Term: &s.term}}
	}
	for _, peer := range s.members.Members {
		if peer.Node != 0 && peer.Node != self {
			messages = append(messages, &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &self, To: new(peer.Node), Term: &s.term})
		}
	}
	return messages
}
