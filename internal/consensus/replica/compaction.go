package replica

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// Compaction says when a member takes a snapshot, and how much log it keeps behind one.
type Compaction struct {
	// MinLog makes a snapshot due, and KeepLog stays in memory behind it. raftlock.Snapshots explains them.
	MinLog, KeepLog LogSize
}

// LogSize is a number of bytes of log. Between its bounds, it follows the table and the rate of calls.
type LogSize struct{ Least, Most uint64 }

// FixedLog returns a size that follows nothing.
func FixedLog(bytes int) LogSize { return LogSize{uint64(bytes), uint64(bytes)} }

func (s LogSize) nearest(bytes uint64) uint64 { return min(max(bytes, s.Least), s.Most) }

const (
	snapshotGrowth = 4  // a snapshot is due when the log is at least so many times the last one
	cheapGrowth    = 16 // with so many times as much log, snapshots take no time that callers notice
	rateTimeouts   = 2  // election timeouts over which the rate is counted
	entryOverhead  = 48 // bytes that an entry takes besides its data
	cutMarks       = 16 // marks within the bytes that are kept
	followerLog    = 4  // times the kept bytes are kept for a follower that is catching up
	transferLog    = 16 // times the kept bytes are kept for a peer that is sent a snapshot

	// The log may take one of roomShares of the free disk space before a snapshot is due. The
	// disk deletes it only after the second snapshot, and in whole segments.
	roomShares = 3
	// leastLog is the log between two snapshots on a full disk, unless the table is large.
	leastLog = 1 << 20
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

	rate    uint64 // bytes in the last period of rateTimeouts
	sampled uint64 // total at the end of that period
	free    int64  // bytes on the disk; negative if unknown

	replay uint64 // committed before the start; no snapshot is taken until it is applied again
	pause  int    // ticks until a failed snapshot may be tried again
}

type cutMark struct{ index, total uint64 }

func newCompactionPolicy(c Compaction) compactionPolicy {
	return compactionPolicy{Compaction: c, free: -1}
}

// note counts an applied entry.
func (p *compactionPolicy) note(index uint64, bytes int) {
	p.total += uint64(bytes) + entryOverhead
	var last uint64
	if n := len(p.marks); n > 0 {
		last = p.marks[n-1].total
	}
	if p.total-last >= p.kept()/cutMarks {
		p.marks = append(p.marks, cutMark{index, p.total})
	}
}

// sampleRate ends a period of rateTimeouts.
func (p *compactionPolicy) sampleRate() { p.rate, p.sampled = p.total-p.sampled, p.total }

// worthwhile is how much log saves more than it costs. A snapshot takes time for each byte of the
// table, to write it or to send it. It also takes a few syncs, however small the table is.
func (p *compactionPolicy) worthwhile() uint64 { return max(cheapGrowth*p.size, p.rate) }

// kept is how much log stays behind a snapshot.
func (p *compactionPolicy) kept() uint64 { return p.KeepLog.nearest(p.worthwhile()) }

// due reports whether the log has grown enough for a snapshot.
func (p *compactionPolicy) due() bool {
	grown := p.total - p.since
	return grown >= max(p.MinLog.nearest(p.worthwhile()), snapshotGrowth*p.size) || p.fillsDisk(grown)
}

// fillsDisk reports whether the disk needs a snapshot after so much log. The next snapshot needs room, too.
func (p *compactionPolicy) fillsDisk(grown uint64) bool {
	return p.free >= 0 && grown >= max(leastLog, p.size/snapshotGrowth) && roomShares*grown+p.size >= uint64(p.free)
}

// cut returns the index up to which the log is not needed after a snapshot that was taken at total.
//
// followers is the last entry of each follower that answers. One that is a little behind keeps
// the entries it lacks: if it needed a snapshot, it could fall behind again while it installs that.
func (p *compactionPolicy) cut(total uint64, followers []uint64) (index uint64) {
	index = p.markBefore(total, p.kept())
	farthest := p.markBefore(total, p.KeepLog.nearest(followerLog*p.kept()))
	for _, last := range followers {
		if last >= farthest {
			index = min(index, last)
		}
	}
	// farthest stays, or the next cut could not tell how far behind a follower is.
	p.marks = slices.DeleteFunc(p.marks, func(m cutMark) bool { return m.index < farthest })
	return index
}

// markBefore returns the index of the last mark that is at least so many bytes before total, or 0.
func (p *compactionPolicy) markBefore(total, bytes uint64) (index uint64) {
	for _, m := range p.marks {
		if m.total+bytes <= total {
			index = m.index
		}
	}
	return index
}

// holdsFor reports whether the log is kept for a peer that is being sent a snapshot. A
// peer that is too slow will never catch up, and must not fill the leader's memory.
func (p *compactionPolicy) holdsFor(t transfer) bool {
	return p.total-t.total <= max(transferLog*p.kept(), snapshotGrowth*p.size)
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
