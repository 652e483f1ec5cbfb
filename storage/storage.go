package storage

import (
	"context"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/internal/base/errtext"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// Storage persists a member's identity, raft log and snapshots. One Node owns it from Open until
// Close, and calls it from one goroutine at a time. The exceptions are CreateSnapshot, OpenSnapshot
// and the values that they return, which may be used concurrently with other calls once Load has
// returned. Any method may block on the disk.
//
// Errors are fatal, except for those from Load, CreateSnapshot, OpenSnapshot, [SnapshotSink] and
// [SnapshotFile]. After a fatal error, the node fails and calls only Close, because a file cannot
// be trusted after a failed write or fsync.
//
// The log continues from a base snapshot. On an initial member, the first base is the empty state
// at index 1 and term 1, which Bootstrap creates and which has no file. On a member that joined a
// running cluster, the base has index 0 until the first snapshot arrives.
//
// A new snapshot is stored in three steps. CreateSnapshot writes it to a temporary location, and
// Commit makes it durable. Then SaveSnapshot records it in the log, or InstallSnapshot if it came
// from the leader. The snapshot takes effect only with this last step, which also starts
// compaction. Compaction keeps the two newest snapshots that can serve as a base, counting the
// initial empty state, and all entries after the older one.
type Storage interface {
	// Load returns the durable state. It is called once, before any other method. It repairs a last
	// record that a crash has torn, and removes the remains of unfinished calls. For any other
	// damage, it changes nothing, and returns an error that wraps ErrCorrupt and names the file and
	// offset.
	//
	// Load starts from the newest snapshot. If its file is damaged, it logs that and uses the older
	// one. No data is lost, because the log still has the entries in between. If no usable snapshot
	// remains, the error wraps ErrCorrupt. If the newest snapshot has a newer version's format, the
	// error wraps raftlock.ErrUnknownFormat.
	Load() (Recovered, error)

	// SaveIdentity replaces the identity atomically and durably. Before Bootstrap or Join, it is
	// called with Members unset. Afterwards it is called only to set Started, or to clear it as the
	// last call before Close. If Started was never set, it may also clear ClusterID and Members.
	// That undoes Bootstrap, which may then be called again. Any of these calls may also change
	// Forgotten.
	SaveIdentity(id Identity) error

	// Bootstrap durably stores id, whose Members are set, and the initial state: an empty log that
	// begins after index 1 of term 1, with the node IDs of id.Members as voters. It is called only
	// while the stored identity has no Members, and never after Join. It must be atomic: after a
	// crash, Load returns the state from either before or after the call.
	Bootstrap(id Identity) error

	// Join is like Bootstrap, for a member that joins a running cluster. id.Members is the
	// membership that it received, including itself, and id.Joined is set. The log starts at index
	// 0, with no voters and no hard state. Until InstallSnapshot is called, Append accepts no
	// entries, and only hard states with a commit index of 0.
	Join(id Identity) error

	// Append durably stores entries. It also stores hard, unless hard is empty. It uses one write
	// and one fsync, plus another if the entries come with a new term, so that a crash never leaves
	// an entry with a higher term than the hard state.
	//
	// The first entry's index is at most one past the end of the log. Existing entries from that
	// index on are replaced, and must not be committed. Append does not take ownership of its
	// arguments.
	//
	// Once Append has returned nil, Load must return the data even after a power failure. As an
	// exception, a hard state that changes only the commit index need not be synced, and may be
	// lost in a crash. That is safe: raft recovers the commit index, and until then raftlock reads
	// membership changes from the entries.
	Append(hard *raftpb.HardState, entries []*raftpb.Entry) error

	// CreateSnapshot starts writing a snapshot to a temporary location. The index, term and members
	// in meta must match the data that is written. The snapshot has no effect until it is committed
	// and passed to SaveSnapshot or InstallSnapshot. If the process crashes before that, Load
	// removes it.
	//
	// Several snapshots may be in progress at once. If they have the same index, the last one to be
	// committed wins. Errors are not fatal, even for a full disk, which may still have room for the
	// log. The caller should discard the snapshot, report the error, and retry later.
	CreateSnapshot(meta *raftpb.SnapshotMetadata) (SnapshotSink, error)

	// SaveSnapshot records a local snapshot in the log, after its Commit. The log contains the
	// snapshot's last entry, which raft has committed. If the stored commit index is lower,
	// SaveSnapshot first updates the hard state. Once it has returned nil, Load returns this
	// snapshot, unless its file is damaged. SaveSnapshot then compacts the log, as described at
	// [Storage].
	//
	// If a newer snapshot was installed in the meantime, SaveSnapshot removes this one and returns
	// nil. It rejects a snapshot that is older than a damaged one.
	SaveSnapshot(meta *raftpb.SnapshotMetadata) error

	// InstallSnapshot records a snapshot from the leader in the log, after its Commit, and durably
	// stores hard. The snapshot's index is above the local commit index, and at most that of hard.
	// If the log has an entry with the snapshot's index and term, the log is kept. Otherwise the
	// snapshot replaces all entries and earlier snapshots. The call must be atomic, like Bootstrap.
	InstallSnapshot(meta *raftpb.SnapshotMetadata, hard *raftpb.HardState) error

	// OpenSnapshot opens the committed snapshot with the given index. The file stays readable until
	// it is closed, even if the snapshot is deleted. If there is no such snapshot, the error wraps
	// fs.ErrNotExist. That includes the initial state at index 1, which has no file.
	OpenSnapshot(index uint64) (SnapshotFile, error)

	// Close releases files and file locks, without writing any new data. After that, Close returns
	// nil, and all other methods return an error, as do those of a SnapshotSink. An open
	// SnapshotFile stays readable.
	Close() error
}

// A SnapshotSink receives the data of a new snapshot. It is used by one goroutine at a time, which
// must finish with Commit or Discard. After Write or Commit has failed, only Discard may be called.
type SnapshotSink interface {
	io.Writer

	// Commit makes the snapshot durable. OpenSnapshot can open it immediately, but Load returns it
	// only after SaveSnapshot or InstallSnapshot. If Commit fails, the snapshot is removed.
	//
	// The disk implementation first reads the snapshot back, and verifies it against the metadata
	// given to CreateSnapshot; MemoryStorage does not. Cancelling ctx aborts the verification, so
	// that a large snapshot does not delay a shutdown.
	Commit(ctx context.Context) error

	// Discard removes the snapshot. After Commit or Discard it does nothing,
	// so that it can be deferred.
	Discard() error
}

// A SnapshotFile is a snapshot that is open for reading. It is safe for concurrent use.
type SnapshotFile interface {
	io.ReaderAt
	io.Closer

	// Size returns the snapshot's size in bytes.
	Size() int64
}

// Recovered is the durable state that Storage.Load returns.
type Recovered struct {
	// Identity is nil when the storage is empty.
	Identity *Identity
	// Snapshot describes the base snapshot, from which the log continues. It is nil until Identity
	// has Members. If its index is above 1, OpenSnapshot returns its data. Index 0 means that the
	// member has joined, but has not received a snapshot yet.
	Snapshot *raftpb.SnapshotMetadata
	// Hard is the last hard state; nil when none was saved.
	Hard *raftpb.HardState
	// Entries follow Snapshot without a gap.
	Entries []*raftpb.Entry
}

// AfterBootstrap returns the state that Load must return after Bootstrap(id).
func AfterBootstrap(id Identity) Recovered {
	var voters []uint64
	for _, m := range id.Members {
		voters = append(voters, m.NodeID)
	}
	slices.Sort(voters)
	index, term := uint64(snapshot.FirstIndex), uint64(1)
	return Recovered{
		Snapshot: &raftpb.SnapshotMetadata{ConfState: &raftpb.ConfState{Voters: voters}, Index: &index, Term: &term},
		Hard:     &raftpb.HardState{Term: &term, Commit: &index},
	}
}

// ErrCorrupt is wrapped in the error of raftlock.Open if a file in the data directory is damaged,
// other than by a torn last write after a crash. The message names the file and offset, and says
// what to do. The directory is left unchanged.
var ErrCorrupt = errtext.New("data directory is corrupt")

// ErrLocked is wrapped in the error of raftlock.Open if the data directory is in use by another
// process, or by another member in this process.
var ErrLocked = errtext.New("data directory is in use")

// CheckSnapshot reads a snapshot from r until EOF, verifies all its checksums, and returns its
// index, term and raft members. It buffers at most a megabyte, and is meant for implementations of
// Storage.
//
// If the snapshot was written by a newer version, the error wraps raftlock.ErrUnknownFormat. Any
// other error either comes from r, or means that the snapshot is damaged.
func CheckSnapshot(r io.Reader) (*raftpb.SnapshotMetadata, error) {
	header, _, err := snapshot.Read(r, nil)
	if err != nil {
		return nil, fmt.Errorf("check snapshot: %w", err)
	}
	return header.Meta(), nil
}
