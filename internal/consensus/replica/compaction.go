package replica

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// Compaction says when a member takes a snapshot, and how much log it keeps behind one.
// raftlock.Snapshots explains the fields.
type Compaction struct {
	MinLogBytes  int
	KeepLogBytes int
}

const (
	snapshotGrowth = 4  // a snapshot is due when the log is so many times the last one
	entryOverhead  = 48 // bytes that an entry takes besides its data
	cutMarks       = 16 // marks within the bytes that are kept
	transferLog    = 16 // times KeepLogBytes are kept for a peer that is sent a snapshot
)

// compactionPolicy decides when a snapshot is due, and where the log is cut. It counts
// the bytes of applied entries.
type compactionPolicy struct {
	Compaction

	total uint64 // bytes since the start
	since uint64 // total at the last snapshot
	size  uint64 // bytes of the last snapshot
	// marks are where the log may be cut. A mark for each entry would take too much memory.
	marks []cutMark

	replay uint64 // committed before the start; no snapshot is taken until it is applied again
	pause  int    // ticks until a failed snapshot may be tried again
}

type cutMark struct{ index, total uint64 }

// note counts an applied entry.
func (p *compactionPolicy) note(index uint64, bytes int) {
	p.total += uint64(bytes) + entryOverhead
	var last uint64
	if n := len(p.marks); n > 0 {
		last = p.marks[n-1].total
	}
	if p.total-last >= uint64(p.KeepLogBytes)/cutMarks {
		p.marks = append(p.marks, cutMark{index, p.total})
	}
}

// due reports whether the log has grown enough for a snapshot.
func (p *compactionPolicy) due() bool {
	return p.total-p.since >= max(uint64(p.MinLogBytes), snapshotGrowth*p.size)
}

// cut returns the index up to which the log is not needed after a snapshot that was
// taken at total.
func (p *compactionPolicy) cut(total uint64) (index uint64) {
	gone := 0
	for gone < len(p.marks) && p.marks[gone].total+uint64(p.KeepLogBytes) <= total {
		index = p.marks[gone].index
		gone++
	}
	p.marks = append(p.marks[:0], p.marks[gone:]...)
	return index
}

// holdsFor reports whether the log is kept for a peer that is being sent a snapshot. A
// peer that is too slow will never catch up, and must not fill the leader's memory.
func (p *compactionPolicy) holdsFor(t transfer) bool {
	return p.total-t.total <= max(transferLog*uint64(p.KeepLogBytes), snapshotGrowth*p.size)
}

// restart counts anew from a snapshot that was loaded.
func (p *compactionPolicy) restart(size uint64) {
	p.since, p.size, p.marks = p.total, size, nil
}

// logStore is the log as raft reads it. Of a snapshot, raft gets only the metadata. The
// bytes go to the peer straight from the disk.
type logStore struct {
	*raft.MemoryStorage
	// floor is at least the index at which the newest member came. That one would refuse an
	// older snapshot, and be sent it again for ever. Other changes do not raise the floor:
	// while they go on, each snapshot could be too old before it is written.
	floor uint64
	// corrupt is the index of a snapshot that cannot be read back.
	corrupt uint64
	// wanted: raft has asked for a snapshot, and there was none to give.
	wanted bool
}

// Snapshot implements raft.Storage.
func (s *logStore) Snapshot() (*raftpb.Snapshot, error) {
	snap, err := s.MemoryStorage.Snapshot()
	if err != nil {
		return nil, err
	}
	if s.withholds(snap.GetMetadata().GetIndex()) {
		s.wanted = true
		return nil, raft.ErrSnapshotTemporarilyUnavailable
	}
	return snap, nil
}

// withholds reports whether the snapshot of an index must not be sent.
func (s *logStore) withholds(index uint64) bool {
	return index <= max(snapshot.FirstIndex, s.corrupt) || index < s.floor
}

// lacks reports whether an entry is cut off, so that a peer needs a snapshot in its place.
func (s *logStore) lacks(index uint64) bool {
	first, _ := s.FirstIndex() // a log in memory has no error
	return index < first
}

// snapshot describes the snapshot that the log begins after.
func (s *logStore) snapshot() *raftpb.SnapshotMetadata {
	newest, _ := s.MemoryStorage.Snapshot() // a log in memory has no error
	return newest.GetMetadata()
}
