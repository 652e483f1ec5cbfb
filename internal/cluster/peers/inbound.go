package peers

import (
	"sync"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/consensus/replica"
)

// inbound is the open streams from one peer.
//
// The replica takes the stream that was accepted last for the peer's present one. That can
// be wrong: a stream that the peer has given up, or has opened before a restart, may arrive
// late. The peer would go on with a stream that this member does not count on. So such a
// stream is closed, and a peer that still uses it opens a new one.
type inbound struct {
	lastCalls atomic.Uint64 // the last session that carries calls; written under mu

	mu       sync.Mutex
	streams  map[uint64]inboundStream // by session
	lastRaft uint64                   // the last session that carries raft's messages
}

type inboundStream struct {
	Stream
	carries replica.Cargo
}

// add notes a stream, and calls announce. It does neither and returns false if a later stream
// of the same kind has come, even if that has ended: this one's hello and calls may be outdated.
// So streams are announced in order. announce must not block.
func (in *inbound) add(session uint64, stream Stream, carries replica.Cargo, announce func()) bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	outdatedForRaft := carries.Raft && session < in.lastRaft
	outdatedForCalls := carries.Calls && in.callsMoved(session)
	if outdatedForRaft || outdatedForCalls {
		return false
	}
	if in.streams == nil {
		in.streams = map[uint64]inboundStream{}
	}
	in.streams[session] = inboundStream{stream, carries}
	if carries.Raft {
		in.lastRaft = session
	}
	if carries.Calls {
		in.lastCalls.Store(session)
	}
	announce()
	return true
}

// callsMoved reports whether a later stream carries the peer's calls. The replica lets no
// call of an earlier one wait for a lock.
func (in *inbound) callsMoved(session uint64) bool { return session < in.lastCalls.Load() }

// remove forgets a stream, after the replica was told of its end. The replica counts no
// stream of this kind as up then, so remove closes the earlier ones.
func (in *inbound) remove(session uint64) {
	var earlier []Stream
	in.mu.Lock()
	ended := in.streams[session].carries
	delete(in.streams, session)
	for number, s := range in.streams {
		bothCarryRaft := ended.Raft && s.carries.Raft
		bothCarryCalls := ended.Calls && s.carries.Calls
		if number < session && (bothCarryRaft || bothCarryCalls) {
			earlier = append(earlier, s)
		}
	}
	in.mu.Unlock()
	for _, s := range earlier {
		_ = s.Close() // it may be closed already
	}
}
