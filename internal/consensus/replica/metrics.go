package replica

import "github.com/raftlock/raftlock/metrics"

// Measure fills in the fields that describe the state of raft, the table and the peers.
func (r *Replica) Measure(m *metrics.Member) {
	m.Raft.HasLeader, m.Raft.IsLeader = r.lead != 0, r.leads()
	m.Raft.Term, m.Raft.CommitIndex, m.Raft.AppliedIndex = r.term, r.commit, r.applied
	m.Raft.Pending = r.intake.pending()
	m.Locks.Held, m.Locks.Contested, m.Locks.Waiters = r.table.HeldCount(), r.table.ContestedCount(), r.table.WaiterCount()
	m.Disk.Hung = r.disk.hangs

	lags := map[uint64]uint64{}
	for _, p := range r.Progress() {
		lags[p.Node] = p.Lag
	}
	if voters := r.roster.Voters(); voters > 0 { // a new member does not know yet who votes
		m.Raft.Voters, m.Raft.Learners = voters, len(r.roster.Members)-voters
	}
	m.Peers = map[string]metrics.Peer{}
	for _, member := range r.roster.Members {
		if member.Node != r.cfg.Self {
			m.Peers[member.Name] = metrics.Peer{Active: r.inContact(member.Node), Lag: lags[member.Node]}
		}
	}
}

// inContact needs a recent message only between leader and follower: followers send each
// other nothing.
func (r *Replica) inContact(peer uint64) bool {
	if r.leads() || peer == r.lead {
		return r.links.reaches(peer, r.ticks)
	}
	return r.links.connected(peer)
}

// LacksMajority reports whether this member is connected to no majority of the voters. A new
// member does not know yet who votes, and reports false.
func (r *Replica) LacksMajority() bool {
	voters, reached := r.voters()
	return voters > 0 && reached <= voters/2
}
