package replica

import (
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// A member that refuses a vote says what is committed. Why: a power cut may take the commit
// index from a member while another one is removed. It then needs the vote of the removed
// one, which refuses it if its own log is longer. Nobody could lead. raft's message has room
// for the index, and older builds ignore it.

// refusesVote reports whether a message is the answer of a peer that does not vote for
// this member.
func refusesVote(m *raftpb.Message) bool {
	return m.GetReject() && (m.GetType() == raftpb.MsgVoteResp || m.GetType() == raftpb.MsgPreVoteResp)
}

// tellCommit adds to refused votes which entry is known here to be committed.
func (r *Replica) tellCommit(answers []*raftpb.Message) {
	for _, m := range answers {
		if !refusesVote(m) {
			continue
		}
		if term, err := r.log.Term(r.commit); err == nil { // else it is not on disk yet: the next answer says it
			m.Commit, m.LogTerm = new(r.commit), new(term)
		}
	}
}

// learnCommit raises the commit index to what a refused vote says, if the log has that
// very entry. Raft learns it from heartbeats only, and so it is given one, and told to
// forget the leader that it seems to come from.
func (r *Replica) learnCommit(m *raftpb.Message) error {
	st := r.raw.BasicStatus()
	if m.GetCommit() <= st.GetCommit() || st.Lead != 0 {
		return nil
	}
	if term, err := r.log.Term(m.GetCommit()); err != nil || term != m.GetLogTerm() {
		return nil // this member lacks what is committed, and will not be elected
	}
	err := r.raw.Step(&raftpb.Message{
		Type: raftpb.MsgHeartbeat.Enum(), From: m.From, To: new(r.cfg.Self), Term: new(st.GetTerm()), Commit: m.Commit,
	})
	if err == nil {
		err = r.raw.ForgetLeader()
	}
	if err != nil {
		return fmt.Errorf("learn what is committed: %w", err)
	}
	r.refresh()
	return nil
}
