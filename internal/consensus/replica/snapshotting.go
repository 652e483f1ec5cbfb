package replica

import (
	"cmp"
	"errors"
	"fmt"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// What the replica does when a snapshot is taken, sent or installed. Its owner does the I/O.

// snapshotPause is how many election timeouts pass before a failed snapshot is tried again.
const snapshotPause = 20

// ErrCorruptSnapshot is in the error of a transfer whose snapshot cannot be read back.
var ErrCorruptSnapshot = errors.New("the local snapshot cannot be read back")

// startSnapshot puts the state into the output when a snapshot is due, or when a peer
// needs one. It may replace a corrupt one of the same index: without that peer, there may
// be no majority for another entry.
func (r *Replica) startSnapshot() {
	s, p := &r.snapshots, &r.snapshots.policy
	stateIsReady := r.applied > snapshot.FirstIndex && r.applied >= p.replay // neither empty, nor still replaying the log
	failedLately := p.pause > 0
	mayWrite := !s.taking && !failedLately && !r.disk.hangs
	if !stateIsReady || !mayWrite {
		return
	}
	isNeeded := p.due() || r.log.wanted
	if !isNeeded || len(s.arriving) > 0 {
		return
	}
	r.log.wanted = false
	taken, err := r.Freeze()
	if err != nil {
		r.cfg.Logger.Error("failed to start a snapshot", "error", err)
		r.SnapshotFailed()
		return
	}
	s.taking, r.out.Snapshot = true, taken
}

// Freeze returns the state of this replica as it is now.
func (r *Replica) Freeze() (*TakenSnapshot, error) {
	term, err := r.log.Term(r.applied)
	if err != nil {
		return nil, fmt.Errorf("term of entry %d: %w", r.applied, err)
	}
	header := snapshot.Header{
		Format:  max(r.newestApplied, command.OldestFormat), // raft's empty entries have none
		Cluster: r.cfg.Cluster, Index: r.applied, Term: term,
		Conf: snapshot.ConfOf(r.conf), Members: *r.roster, StampTerm: r.stampTerm,
	}
	return &TakenSnapshot{Header: header, view: r.table.View(), total: r.snapshots.policy.total}, nil
}

// SnapshotTaken takes the news that a snapshot is committed, and cuts the log in memory.
func (r *Replica) SnapshotTaken(s *TakenSnapshot) {
	r.snapshots.taking = false
	r.log.wanted = false // raft asks again if this one does not do
	if s.Header.Index == r.log.corrupt {
		r.log.corrupt = 0 // its file is replaced
	}
	if s.Header.Index < r.log.snapshot().GetIndex() {
		return // the leader has sent a newer one meanwhile
	}
	cut := r.snapshots.taken(s, r.followersAt())
	if first, err := r.log.FirstIndex(); err != nil || cut < first {
		return
	}
	if err := r.log.Compact(cut); err != nil && !errors.Is(err, raft.ErrCompacted) {
		r.cfg.Logger.Error("log compaction failed", "index", cut, "error", err)
	}
}

// followersAt returns the last entry of each member that answers this leader, and can go on from the log.
func (r *Replica) followersAt() (last []uint64) {
	if !r.leads() {
		return nil
	}
	r.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		has := pr.Match
		if pr.State == tracker.StateProbe { // after a snapshot, Match is old until the follower has installed it
			has = pr.Next - 1
		}
		if r.links.active(id, r.ticks) && !r.log.lacks(has+1) {
			last = append(last, has)
		}
	})
	return last
}

// watchLog tells the compaction policy the rate of calls, and the room on the disk. Call it at each tick.
func (r *Replica) watchLog() {
	p := &r.snapshots.policy
	if r.ticks%(rateTimeouts*r.cfg.ElectionTicks) == 0 {
		p.sampleRate()
	}
	if r.cfg.FreeBytes != nil {
		p.free = r.cfg.FreeBytes()
	}
}

// SnapshotFailed takes the news that a snapshot could not be written.
func (r *Replica) SnapshotFailed() {
	r.snapshots.taking = false
	r.snapshots.policy.pause = snapshotPause * r.cfg.ElectionTicks
}

// SnapshotMoved takes the news that a peer has taken a part of its snapshot.
func (r *Replica) SnapshotMoved(to uint64) { r.snapshots.moved(to) }

// SnapshotSent takes the end of a transfer to a peer. A snapshot that is corrupt is never
// sent again: raft gets a new one.
func (r *Replica) SnapshotSent(to uint64, err error) {
	isMember := r.roster.ByNode(to) != nil // nothing is kept about others
	index := r.snapshots.sent(to, err != nil && isMember)
	corrupt := errors.Is(err, ErrCorruptSnapshot)
	if corrupt {
		r.log.corrupt = max(r.log.corrupt, index)
	}
	if corrupt && isMember {
		r.snapshots.unreadable[to]++
	} else {
		delete(r.snapshots.unreadable, to)
	}
	if err == nil {
		r.leader.wantStamp() // the peer's cluster time lacks the time of the transfer
	}
}

// watchOwnSnapshots hands over if this leader's disk keeps a snapshot from a peer for long. The
// majority may not need that peer. But it answers no read, and only a leader can help it.
func (r *Replica) watchOwnSnapshots() {
	s, patience := &r.snapshots, int(TransferPatience/r.cfg.Tick)
	if !r.leader.servesAndStays() || !r.failsAPeer(patience) {
		s.withheld = 0
		return
	}
	if s.withheld++; s.withheld <= max(1, patience-r.cfg.ElectionTicks) {
		s.lately = r.commit
	}
	if s.withheld < patience {
		return
	}
	if to := r.successor(); to != 0 && r.raw.Status().Progress[to].Match >= r.commit {
		r.cfg.Logger.Warn("transferring leadership, because this member cannot send a snapshot; check its disk")
		s.withheld = 0
		r.leader.enough = s.lately // else only the fastest members would take turns, and their disks may all be bad
		r.HandOver()
	}
}

// failsAPeer reports whether a peer needs a snapshot that this member cannot write or read. A
// transfer that waits for its receiver is broken off after patience ticks. One that stands
// still for longer waits for this member's disk.
func (r *Replica) failsAPeer(patience int) (fails bool) {
	s := &r.snapshots
	r.raw.WithProgress(func(id uint64, _ raft.ProgressType, pr tracker.Progress) {
		if !r.links.active(id, r.ticks) || !r.needsSnapshot(&pr) {
			return
		}
		t, underWay := s.sending[id]
		hasNone := !underWay && r.log.withholds(r.log.snapshot().GetIndex())
		cannotRead := s.unreadable[id] >= maxFailures
		if hasNone || t.stuck(patience) || cannotRead {
			fails = true
		}
	})
	return fails
}

// needsSnapshot reports whether a peer is being sent a snapshot, or needs entries that are cut off.
func (r *Replica) needsSnapshot(pr *tracker.Progress) bool {
	return pr.State == tracker.StateSnapshot || r.log.lacks(pr.Next)
}

// ReportSnapshot tells raft how a transfer ended. raft sends that peer nothing until then.
func (r *Replica) ReportSnapshot(to uint64, err error) {
	status := raft.SnapshotFinish
	if err != nil {
		status = raft.SnapshotFailure
	}
	r.raw.ReportSnapshot(to, status)
}

// OfferSnapshot gives raft the leader's snapshot, which is on disk and loaded. state is
// nil if this member's log has all of it.
func (r *Replica) OfferSnapshot(m *raftpb.Message, state *fsm.Loaded) {
	r.snapshots.offer = state
	step := r.Step
	// A late snapshot that brings nothing would only delay an election. A candidate has all committed entries.
	bringsNews := m.GetSnapshot().GetMetadata().GetIndex() > r.commit
	isLate := m.GetTerm() < r.term
	isLeaderOrCandidate := r.leads() || r.role == raft.StateCandidate
	if isLate && bringsNews && !isLeaderOrCandidate {
		step = r.stepLate
	}
	if err := step(m); err != nil {
		r.cfg.Logger.Error("failed to accept the leader's snapshot", "error", err)
	}
}

// stepLate gives raft a snapshot of an earlier term, as if the present leader had sent it. That
// is safe: a snapshot is committed, so every later leader has its entries. raft would drop it,
// and a snapshot that takes longer than a stalled leader waits would never be installed.
// It is no sign that the present leader lives, so cluster time does not count it.
//
// There may be no leader: a transfer that fills a slow link delays heartbeats and votes. Then the
// sender stands in for the leader, and raft forgets it at once.
func (r *Replica) stepLate(m *raftpb.Message) error {
	if r.disk.drops(m) {
		return nil
	}
	from := cmp.Or(r.lead, m.GetFrom())
	err := r.raw.Step(&raftpb.Message{Type: m.Type, From: &from, To: m.To, Term: new(r.term), Snapshot: m.Snapshot})
	if err == nil && r.lead == 0 {
		err = r.raw.ForgetLeader()
		r.refresh()
	}
	return err
}

// install replaces the table by the leader's snapshot. The log on disk begins there now.
func (r *Replica) install(snap *raftpb.Snapshot) error {
	index := snap.GetMetadata().GetIndex()
	state, err := r.snapshots.arrived(index)
	if err != nil {
		return err
	}
	r.dispatch(r.proposals.skipTo(index))
	r.dispatch(r.changes.skipTo(index))
	r.restore(state)
	r.cfg.Logger.Info("snapshot installed", "index", index, "term", state.Header.Term)
	return nil
}

// restore makes the state of a snapshot this replica's own.
func (r *Replica) restore(s *fsm.Loaded) {
	h := s.Header
	r.table, r.applied, r.stampTerm, r.newestApplied = s.Table, h.Index, h.StampTerm, h.Format
	r.commit, r.mayPause = max(r.commit, h.Index), true
	r.roster, r.conf = &h.Members, h.Meta().GetConfState()
	r.log.floor = r.roster.Index
	r.clock.applied(r.table.Now())
	r.stats, r.lastWall = stats{}, 0 // they lack the entries that the snapshot replaces
	r.cfg.Recorder.Skipped()
	r.snapshots.policy.restart(s.Size)
	if w := r.cfg.Watchers; w != nil {
		w.Reset(r.table.Revision())
	}
}
