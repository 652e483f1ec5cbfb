package replica

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/membership"
)

// pulse keeps a member from seeming dead while its table works.
//
// One entry can wake or end hundreds of thousands of waiters. That takes longer than an election
// timeout. An election would not help: the next leader must apply the same entry.
//
// Only the table's work counts. A leader that is stuck elsewhere, as in its host's logger,
// must be replaced. So must one that hardly gets out of its table: its machine may be the cause.
type pulse struct {
	last    *standing                // kept, so that an entry allocates nothing
	working atomic.Pointer[standing] // nil unless the table works

	// debt grows with each pulse, and falls with each tick. A long turn has only one tick.
	// The pulse stops at a debt of stallTimeouts.
	debt atomic.Int64
}

func (p *pulse) tick() {
	if p.debt.Load() > 0 {
		p.debt.Add(-1)
	}
}

// standing is what a member knew when its table began to work. It never changes.
type standing struct {
	term, lead uint64
	members    *membership.Roster
}

// beginWork must come before each use of the table that can take long, and endWork after it.
func (r *Replica) beginWork() {
	if r.disk.hangs {
		return // diskWatch decides who hears of this member
	}
	if now := (standing{r.term, r.lead, r.roster}); r.pulse.last == nil || *r.pulse.last != now {
		r.pulse.last = new(now)
	}
	r.pulse.working.Store(r.pulse.last)
}

func (r *Replica) endWork() { r.pulse.working.Store(nil) }

// tableNextEnd is the table's NextEnd, which may have to move millions of outdated deadlines.
func (r *Replica) tableNextEnd(limit command.Time) (command.Time, bool) {
	if bound, ok := r.table.NoEndBefore(); !ok || bound > limit {
		return 0, false
	}
	r.beginWork()
	defer r.endWork()
	return r.table.NextEnd(limit)
}

// Pulse returns a leader's heartbeats, or a follower's answer to one, if the table is working.
// The owner sends them at each tick of a long turn. Unlike all other methods, any goroutine may
// call it.
//
// The messages commit nothing, confirm no read, and do not count as time in contact (rule 10).
// So it does no harm if they are late.
func (r *Replica) Pulse() (messages []*raftpb.Message) {
	s, self := r.pulse.working.Load(), r.cfg.Self
	if s == nil || s.lead == 0 || r.pulse.debt.Load() >= int64(stallTimeouts*r.cfg.ElectionTicks) {
		return nil
	}
	r.pulse.debt.Add(1)
	if s.lead != self {
		return []*raftpb.Message{{Type: raftpb.MsgHeartbeatResp.Enum(), From: &self, To: &s.lead, Term: &s.term}}
	}
	for _, peer := range s.members.Members {
		if peer.Node != 0 && peer.Node != self {
			m := &raftpb.Message{Type: raftpb.MsgHeartbeat.Enum(), From: &self, To: new(peer.Node), Term: &s.term}
			markHoldingBack(m)
			messages = append(messages, m)
		}
	}
	return messages
}
