package replica

import (
	"go.etcd.io/raft/v3/raftpb"
)

// diskWatch finds out that this member's disk hangs: it has not finished a write for
// two election timeouts. It counts ticks, so a paused process is not blamed on the disk.
//
// Heartbeats do not wait for the disk. So a leader whose disk hangs would lead for
// ever, and answer nobody. Instead it offers the leadership to another member. If nobody
// takes it, it sends nothing more until another leader is elected. It does not campaign
// while the disk hangs. When the disk answers again, the member simply goes on.
//
// All disks may be that slow. Then each new leader would give up at its first write, and none
// would ever serve. So a leader waits longer by the time that its election has taken.
// It does not if the others commit without it: then their disks are faster.
//
// watchDisk in election.go takes these steps.
type diskWatch struct {
	electionTicks int

	given, done uint64 // append messages, as of the last tick
	mark        uint64 // what was given at the tick since
	since       int
	hangs       bool

	campaigned int // the tick at which this member last became a candidate
	election   int // how many ticks the election took that it won last
	keptUp     int // the last tick at which the disk had all that was committed

	offered  bool // the leadership was offered
	until    int  // the tick at which the offer ends
	silenced bool // nobody took it

	answered int // the tick of the last heartbeat that was answered
}

// look notes how far the disk has come at a tick. It reports whether hangs has changed.
func (w *diskWatch) look(tick int, given, done uint64) (changed bool) {
	w.given, w.done = given, done
	if done >= w.mark {
		w.mark, w.since = given, tick
	}
	was := w.hangs
	w.hangs = done < w.mark && tick-w.since >= 2*w.electionTicks
	return w.hangs != was
}

// busy reports whether a write was under way at the last tick.
func (w *diskWatch) busy() bool { return w.done < w.given }

// maxWaitingWrites is how many writes may wait for a disk that hangs.
const maxWaitingWrites = 512

// drops reports whether a message of a peer must not go to raft. Its answer would wait for
// the disk, and peers repeat these messages for as long as the disk hangs.
func (w *diskWatch) drops(m *raftpb.Message) bool {
	if !w.hangs || w.given-w.done < maxWaitingWrites {
		return false
	}
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgSnap, raftpb.MsgVote, raftpb.MsgPreVote:
		return true
	}
	return false
}

// outlastsElection reports whether a leader's disk hangs for longer than its election explains.
// An election takes two writes. It may have met a single long one, so there is a limit.
func (w *diskWatch) outlastsElection(tick int) bool {
	return tick-w.since >= min(2*w.electionTicks+w.election, stallTimeouts*w.electionTicks)
}

// lagsAlone reports whether the other disks are faster by as much as counts as a hang.
func (w *diskWatch) lagsAlone(tick int) bool { return tick-w.keptUp > 2*w.electionTicks }

// beginOffer reports whether the leadership is to be offered now.
func (w *diskWatch) beginOffer(tick int) bool {
	if w.offered {
		return false
	}
	w.offered, w.until = true, tick+w.electionTicks
	return true
}

// checkOffer silences the leader when its offer has failed.
func (w *diskWatch) checkOffer(tick int, transferring bool) {
	if !transferring || tick >= w.until {
		w.silenced = true
	}
}

func (w *diskWatch) endOffer() { w.offered, w.silenced = false, false }

// suppresses reports whether a message to a peer must not go out.
//
// A silenced leader sends nothing. A follower whose disk hangs answers only a few
// heartbeats, to show that it lives: after each answer, the leader sends up to a
// megabyte of the log again.
func (w *diskWatch) suppresses(m *raftpb.Message, tick int) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgSnap:
		return w.silenced
	case raftpb.MsgHeartbeatResp:
		if w.hangs && tick-w.answered < w.electionTicks/2 {
			return true
		}
		w.answered = tick
	}
	return false
}
