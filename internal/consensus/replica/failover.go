package replica

import (
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// earlyCampaign is a voter's plan to replace a dead leader before the election timeout.
//
// A leader counts as dead when its streams have ended and its address refuses a connection.
// That may be wrong, and nothing depends on it for safety: each read asks a quorum, and no rule
// of clusterClock needs a pause between two leaders. A campaign begins with a pre-vote, which
// members that still hear the leader ignore. So one broken link deposes nobody.
//
// The voters take turns, or they would split the vote. The turns repeat, because the only voter
// that can win may have asked before the others knew of the death.
type earlyCampaign struct {
	next  time.Time // this member's turn; zero if there is no plan
	every time.Duration
	until time.Time // from then on, raft's own timeout is enough
}

// DialRefused takes the news that nobody listens at a peer's address. The dial took roundTrip.
func (r *Replica) DialRefused(peer uint64, roundTrip time.Duration) {
	if peer != r.lead || r.links.raft[peer] != (link{}) {
		return
	}
	r.succession.refused = true
	_ = r.raw.ForgetLeader() // never fails on a follower
	r.refresh()
	voters := slices.DeleteFunc(slices.Sorted(slices.Values(r.conf.GetVoters())), func(id uint64) bool {
		return id != r.cfg.Self && !r.links.connected(id)
	})
	rank := slices.Index(voters, r.cfg.Self)
	if rank < 0 {
		return
	}
	turn := r.cfg.Tick + roundTrip + r.Allowance()/4
	r.early = earlyCampaign{
		next:  r.now.Add(turn/4 + time.Duration(rank)*turn), // the first gives the others time to notice
		every: time.Duration(len(voters)) * turn,
		until: r.now.Add(r.plainTimeout() + r.Allowance()),
	}
}

// campaignEarly asks for pre-votes if it is this member's turn.
func (r *Replica) campaignEarly() {
	if r.early.next.IsZero() {
		return
	}
	r.refresh() // a pre-vote of this turn may have begun the next term
	switch e := &r.early; {
	case r.now.After(e.until):
		*e = earlyCampaign{}
	case !r.now.Before(e.next):
		e.next = r.now.Add(e.every)
		if !r.disk.hangs && r.mayLead() && !r.letsOthersGoFirst() {
			_ = r.raw.Campaign() // refused if this member may not lead; then another one will
			r.refresh()
		}
	}
}

// yieldToCandidate drops the plan if one of this member's answers grants a pre-vote to another.
// With a slow disk, that one needs more than a turn to ask for the vote.
func (r *Replica) yieldToCandidate(answers []*raftpb.Message) {
	for _, m := range answers {
		if m.GetType() == raftpb.MsgPreVoteResp && !m.GetReject() && m.GetTo() != r.cfg.Self {
			r.early = earlyCampaign{}
		}
	}
}
