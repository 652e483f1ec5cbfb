package replica

import (
	"cmp"

	"go.etcd.io/raft/v3/raftpb"
)

// links is what a replica knows about the streams to and from its peers. Each member
// sends only on streams that it has opened: one for raft's messages, one for calls.
type links struct {
	electionTicks int

	raft  map[uint64]link // by peer
	calls map[uint64]link
	heard map[uint64]int // the tick of each peer's last message
}

// link is a pair of streams between this member and a peer.
type link struct {
	out bool   // this member's stream is up
	in  uint64 // the number of the peer's stream; 0 if there is none
}

func (l link) open() bool { return l.out && l.in != 0 }

// keepLink notes which streams are left. A peer without any leaves no entry: it may be removed.
func keepLink(links map[uint64]link, peer uint64, left link) {
	if links[peer] = left; left == (link{}) {
		delete(links, peer)
	}
}

func newLinks(electionTicks int) links {
	return links{electionTicks: electionTicks, raft: map[uint64]link{}, calls: map[uint64]link{}, heard: map[uint64]int{}}
}

// connected reports whether raft's messages can go to a peer and come back.
func (l *links) connected(peer uint64) bool { return l.raft[peer].open() }

// takesCalls reports whether a call can go to a peer, and its answer can come back.
func (l *links) takesCalls(peer uint64) bool { return l.calls[peer].open() }

// silence is for how many ticks a peer was not heard.
func (l *links) silence(peer uint64, tick int) int { return tick - l.heard[peer] }

// active reports whether raft's messages can go to a peer, and it was heard lately.
func (l *links) active(peer uint64, tick int) bool {
	_, ever := l.heard[peer]
	return l.raft[peer].out && ever && l.silence(peer, tick) <= l.electionTicks
}

// reaches reports whether a peer is both connected and active.
func (l *links) reaches(peer uint64, tick int) bool { return l.connected(peer) && l.active(peer, tick) }

// Cargo is what a stream carries.
type Cargo struct{ Raft, Calls bool }

// OutboundUp takes the news that a stream to a peer is up.
func (r *Replica) OutboundUp(peer uint64, carries Cargo) {
	if carries.Raft {
		r.links.raft[peer] = link{true, r.links.raft[peer].in}
		r.leader.wantStamp() // the peer's cluster time may be behind
		r.campaignFirst()
	}
	if carries.Calls {
		r.links.calls[peer] = link{true, r.links.calls[peer].in}
		r.retryHeld()
	}
}

// OutboundDown takes the news that such a stream has ended. Its last frames may be lost.
func (r *Replica) OutboundDown(peer uint64, carries Cargo) {
	if carries.Calls {
		keepLink(r.links.calls, peer, link{in: r.links.calls[peer].in})
		if peer == r.lead {
			r.failForwards(peer)
		}
	}
	if carries.Raft {
		keepLink(r.links.raft, peer, link{in: r.links.raft[peer].in})
		r.raw.ReportUnreachable(peer)
	}
}

// InboundUp takes the news that a peer has opened a stream. Later streams have greater
// session numbers. The news of an older stream may come after that of a newer one.
func (r *Replica) InboundUp(peer, session uint64, carries Cargo) {
	if old := r.links.raft[peer]; carries.Raft {
		r.links.raft[peer] = link{old.out, max(old.in, session)}
		r.hearFrom(peer)
		r.campaignFirst()
	}
	if old := r.links.calls[peer]; carries.Calls && session > old.in {
		r.dropStream(peer, old.in)
		r.links.calls[peer] = link{old.out, session}
		r.hearFrom(peer)
		if peer == r.lead {
			r.failForwards(peer) // what it answered while it had no stream is lost
		}
		r.retryHeld()
	}
}

// InboundDown takes the news that a peer's stream has ended. Nobody waits for the calls
// that came over it, and answers to this member's calls may be lost.
func (r *Replica) InboundDown(peer, session uint64) {
	if old := r.links.calls[peer]; old.in == session {
		keepLink(r.links.calls, peer, link{out: old.out})
		if peer == r.lead {
			r.failForwards(peer)
		}
	}
	r.dropStream(peer, session)
	if old := r.links.raft[peer]; old.in == session {
		keepLink(r.links.raft, peer, link{out: old.out})
	}
}

// hearFrom notes a sign of a member: a message of raft, a new stream, or a call that waits.
func (r *Replica) hearFrom(member uint64) {
	if member == r.cfg.Self {
		return
	}
	if r.links.silence(member, r.ticks) >= r.cfg.ElectionTicks {
		r.leader.wantStamp() // it did not count the time of its silence
	}
	r.links.heard[member] = r.ticks
}

// tellSilence marks a leader's message to a follower that it does not hear. The follower cannot
// find that out: its streams may seem to be up. raft does not use Reject in these messages.
func (r *Replica) tellSilence(m *raftpb.Message) {
	fromLeader := m.GetType() == raftpb.MsgApp || m.GetType() == raftpb.MsgHeartbeat
	if fromLeader && r.links.silence(m.GetTo(), r.ticks) > r.cfg.ElectionTicks {
		m.Reject = new(true)
	}
}

// noteSilence takes a message of this member's leader, with or without that mark.
func (r *Replica) noteSilence(m *raftpb.Message) {
	if m.GetReject() {
		r.mutedAt = cmp.Or(r.mutedAt, r.ticks, 1)
	} else {
		r.mutedAt = 0
	}
}

// isMuted reports whether this follower hears its leader, but is not heard. A mark alone does not
// show that: after a pause or an election, the follower's first answer is still on its way.
// It must be true before the leader drops this member's waits: their clients need up to 2 s to leave.
func (r *Replica) isMuted() bool { return r.mutedAt != 0 && r.ticks-r.mutedAt > r.cfg.ElectionTicks/2 }
