package replica

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// commitNotices delays the messages that only say that entries are committed: to a
// peer an append without entries, to the disk a hard state with a new commit index.
// Sent at once, they would double the messages of every commit. The next real
// append says the same, so a notice waits a moment for it.
type commitNotices struct {
	peers map[uint64]*raftpb.Message
	disk  *raftpb.Message
	since time.Time // when the oldest began to wait; zero if none waits

	term, vote uint64 // of the last hard state that went to the disk
}

// maxNoticeDelay is how late a follower may hear of a commit while its leader is idle.
const maxNoticeDelay = time.Millisecond

func newCommitNotices() commitNotices { return commitNotices{peers: map[uint64]*raftpb.Message{}} }

// toPeer puts a message for a peer into out, unless it is a notice.
func (n *commitNotices) toPeer(m *raftpb.Message, now time.Time, out *Output) {
	if m.GetType() == raftpb.MsgApp {
		if len(m.GetEntries()) == 0 {
			n.peers[m.GetTo()] = m
			n.wait(now)
			return
		}
		delete(n.peers, m.GetTo())
	}
	if notice := n.peers[m.GetTo()]; notice != nil && m.GetType() == raftpb.MsgTimeoutNow {
		out.Messages = append(out.Messages, notice) // it may commit the promotion of this successor
		delete(n.peers, m.GetTo())
	}
	out.Messages = append(out.Messages, m)
}

// toDisk puts an append message into out, unless it is a notice.
func (n *commitNotices) toDisk(m *raftpb.Message, now time.Time, out *Output) {
	// Only a new commit index may wait. Entries, a term and a vote must be on disk before raft answers for them.
	onlyCommitIsNew := len(m.GetEntries()) == 0 && m.GetTerm() == n.term && m.GetVote() == n.vote
	answersWait := len(m.GetResponses()) > 0
	if onlyCommitIsNew && !answersWait {
		n.disk = m // its hard state is newer than that of a notice that waits
		n.wait(now)
		return
	}
	if m.Term != nil {
		n.term, n.vote = m.GetTerm(), m.GetVote()
	} else if n.disk != nil {
		out.Appends = append(out.Appends, n.disk)
	}
	n.disk = nil
	out.Appends = append(out.Appends, m)
}

func (n *commitNotices) wait(now time.Time) {
	if n.since.IsZero() {
		n.since = now
	}
}

// due is how long the notices may still wait; false if none waits.
func (n *commitNotices) due(now time.Time) (time.Duration, bool) {
	if n.since.IsZero() {
		return 0, false
	}
	return max(0, maxNoticeDelay-now.Sub(n.since)), true
}

// flush puts the notices into out when they have waited long enough.
func (n *commitNotices) flush(now time.Time, out *Output) {
	if len(n.peers) == 0 && n.disk == nil {
		n.since = time.Time{} // appends have replaced them, and the next notice gets the whole delay
	}
	if left, waits := n.due(now); !waits || left > 0 {
		return
	}
	for _, peer := range slices.Sorted(maps.Keys(n.peers)) {
		out.Messages = append(out.Messages, n.peers[peer])
	}
	clear(n.peers)
	if n.disk != nil {
		out.Appends = append(out.Appends, n.disk)
	}
	n.disk, n.since = nil, time.Time{}
}
