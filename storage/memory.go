package storage

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"github.com/raftlock/raftlock/internal/base/errtext"
)

var (
	errStorageClosed    = errtext.New("storage is closed, or was opened again")
	errStorageNotLoaded = errtext.New("storage is not loaded, or loaded twice")
)

// MemoryStorage is an in-memory [Storage] for tests. It is a handle to a simulated disk. The disk
// outlives the handle, so a test can crash a member and restart it with Reopen:
//
//	disk := raftlock.NewMemoryStorage()
//	… a node runs on disk and is crashed …
//	disk = disk.Reopen()
//	… a node runs on disk again, with all data that the first one had synced …
//
// It retains log entries without copying them, so they must not be modified; raft never does. The
// bytes of a committed snapshot are immutable, and are also shared. All other data is copied. It
// never blocks, and uses no files or goroutines. Different handles may be used concurrently.
type MemoryStorage struct {
	disk   *memoryDisk
	loaded bool // guarded by disk
}

// memoryDisk is what several holds share, one after the other.
//
// Invariant: entries follow kept[0], which hard commits; kept rises.
type memoryDisk struct {
	sync.Mutex
	holder *MemoryStorage // nil: closed

	identity *Identity
	kept     []*raftpb.SnapshotMetadata // what the log can stand on; empty before Bootstrap and Join
	hard     *raftpb.HardState
	synced   uint64 // what hard commits, as far as no power cut takes it back
	entries  []*raftpb.Entry
	files    map[uint64]memorySnapshot // the committed ones by index
}

// NewMemoryStorage returns a handle to a new, empty disk.
func NewMemoryStorage() *MemoryStorage {
	m := &MemoryStorage{disk: &memoryDisk{files: map[uint64]memorySnapshot{}}}
	m.disk.holder = m
	return m
}

// Reopen returns a new handle to the same disk, on which Load must be called first. It invalidates
// m, whether or not m was closed. Later calls on m return an error, so the remaining goroutines of
// a crashed member cannot write.
func (m *MemoryStorage) Reopen() *MemoryStorage {
	m.disk.Lock()
	defer m.disk.Unlock()
	again := &MemoryStorage{disk: m.disk}
	m.disk.holder = again
	return again
}

// ReopenTorn is like Reopen, but simulates a power failure, which loses unsynced data. hard and
// entries are the arguments of an Append that was in progress. A prefix of that write survives:
// nothing, the term and vote, those and some entries, or everything. The commit index may revert to
// any value since the last sync. pick makes these choices, and must return a number from 0 to n,
// inclusive.
func (m *MemoryStorage) ReopenTorn(hard *raftpb.HardState, entries []*raftpb.Entry, pick func(n int) int) *MemoryStorage {
	again := m.Reopen()
	m.disk.Lock()
	defer m.disk.Unlock()
	if len(m.disk.kept) > 0 && m.disk.hard != nil {
		m.disk.tear(hard, entries, pick)
	}
	return again
}

func (d *memoryDisk) tear(hard *raftpb.HardState, entries []*raftpb.Entry, pick func(n int) int) {
	commit := d.hard.GetCommit()
	whole := hard
	if raft.IsEmptyHardState(hard) {
		hard, whole = d.hard, nil
	}
	parts := 1 + len(entries)
	if whole != nil {
		parts++
	}
	// What could not have been appended as a whole cannot have been begun.
	switch kept := pick(parts); {
	case kept == 0:
	case kept == parts:
		_ = d.append(whole, entries)
	default:
		uncommitted := &raftpb.HardState{Term: new(hard.GetTerm()), Vote: new(hard.GetVote()), Commit: new(commit)}
		_ = d.append(uncommitted, entries[:kept-1])
	}
	d.hard.Commit = new(d.hard.GetCommit() - uint64(pick(int(d.hard.GetCommit()-d.synced))))
}

// Load implements Storage.
func (m *MemoryStorage) Load() (Recovered, error) {
	d := m.disk
	d.Lock()
	defer d.Unlock()
	switch {
	case d.holder != m:
		return Recovered{}, errStorageClosed
	case m.loaded:
		return Recovered{}, errStorageNotLoaded
	}
	m.loaded = true
	var found Recovered
	if d.identity != nil {
		found.Identity = cloneIdentity(*d.identity)
	}
	d.dropFiles(d.newest().GetIndex() + 1)
	if len(d.kept) > 0 {
		found.Snapshot = proto.CloneOf(d.newest())
		found.Entries = slices.Clone(d.entries[d.newest().GetIndex()-d.kept[0].GetIndex():])
	}
	if d.hard != nil {
		found.Hard = cloneHardState(d.hard)
	}
	return found, nil
}

// SaveIdentity implements Storage.
func (m *MemoryStorage) SaveIdentity(id Identity) error {
	return m.held(func(d *memoryDisk) error {
		switch {
		case len(d.kept) == 0 && (len(id.Members) > 0 || id.Joined):
			return errtext.New("save identity: members are set by Bootstrap and Join")
		case len(d.kept) > 0 && len(id.Members) == 0:
			if err := d.unform(id); err != nil {
				return errtext.Errorf("save identity: %w", err)
			}
		case len(d.kept) > 0:
			want := *cloneIdentity(*d.identity)
			want.Started, want.Forgotten = id.Started, id.Forgotten
			if !sameIdentity(want, id) {
				return errtext.New("save identity: once Members is set, only the fields Started and Forgotten may change")
			}
		}
		d.identity = cloneIdentity(id)
		return nil
	})
}

// unform takes Bootstrap back.
func (d *memoryDisk) unform(id Identity) error {
	want := *cloneIdentity(*d.identity)
	want.ClusterID, want.Members, want.Forgotten = 0, nil, id.Forgotten
	if d.identity.Started || !sameIdentity(want, id) || len(d.entries) > 0 || d.hard.GetTerm() != 1 || d.hard.GetVote() != 0 {
		return errors.New("only a member that was never started forgets its members")
	}
	d.kept, d.hard, d.synced = nil, nil, 0
	return nil
}

// Bootstrap implements Storage.
func (m *MemoryStorage) Bootstrap(id Identity) error {
	return m.held(func(d *memoryDisk) error {
		if id.Joined {
			return errtext.New("bootstrap: an identity that joined")
		}
		if err := d.begin(id); err != nil {
			return errtext.Errorf("bootstrap: %w", err)
		}
		first := AfterBootstrap(*d.identity)
		d.kept, d.hard = []*raftpb.SnapshotMetadata{first.Snapshot}, cloneHardState(first.Hard)
		d.synced = first.Hard.GetCommit()
		return nil
	})
}

// Join implements Storage.
func (m *MemoryStorage) Join(id Identity) error {
	return m.held(func(d *memoryDisk) error {
		if !id.Joined {
			return errtext.New("join: an identity that did not join")
		}
		if err := d.begin(id); err != nil {
			return errtext.Errorf("join: %w", err)
		}
		d.kept = []*raftpb.SnapshotMetadata{AfterJoin()}
		return nil
	})
}

// begin sets the identity that a log is made for.
func (d *memoryDisk) begin(id Identity) error {
	_, member := id.Members[id.Name]
	switch {
	case d.identity == nil:
		return errors.New("no identity is saved yet")
	case len(d.kept) > 0:
		return errors.New("the storage is already initialized")
	case !member || id.ClusterID == 0:
		return errors.New("the identity has no cluster ID, or its name is not among its members")
	}
	seen := map[uint64]bool{0: true}
	for _, member := range id.Members {
		if seen[member.NodeID] {
			return errors.New("a node id is 0 or occurs twice")
		}
		seen[member.NodeID] = true
	}
	d.identity = cloneIdentity(id)
	return nil
}

// Append implements Storage. It rejects writes that would make the log invalid: a gap, a term that
// decreases or exceeds that of the hard state, a commit index that decreases or exceeds the last
// entry, and an entry that overwrites a committed one.
func (m *MemoryStorage) Append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	return m.held(func(d *memoryDisk) error {
		if raft.IsEmptyHardState(hard) {
			hard = nil
		}
		if hard == nil && len(entries) == 0 {
			return nil
		}
		if len(d.kept) == 0 {
			return errtext.New("append: the log is not initialized")
		}
		return d.append(hard, entries)
	})
}

func (d *memoryDisk) append(hard *raftpb.HardState, entries []*raftpb.Entry) error {
	if hard == nil {
		hard = d.hard
	}
	log, base := d.entries, d.kept[0].GetIndex()
	for i, e := range entries {
		last := base + uint64(len(log))
		if i == 0 && e.GetIndex() > max(base, d.hard.GetCommit()) && e.GetIndex() <= last {
			log = slices.Clone(log[:e.GetIndex()-base-1])
			last = e.GetIndex() - 1
		}
		term := d.kept[0].GetTerm()
		if len(log) > 0 {
			term = log[len(log)-1].GetTerm()
		}
		if base == 0 || e.GetIndex() != last+1 || e.GetTerm() < term || e.GetTerm() > hard.GetTerm() {
			return errtext.Errorf("append: entry %d (term %d) cannot follow entry %d (term %d); the current term is %d, and the commit index is %d",
				e.GetIndex(), e.GetTerm(), last, term, hard.GetTerm(), d.hard.GetCommit())
		}
		log = append(log, e)
	}
	last := base + uint64(len(log))
	if hard.GetTerm() < d.hard.GetTerm() || hard.GetCommit() < d.hard.GetCommit() || hard.GetCommit() > last {
		return errtext.Errorf("append: state of term %d that commits %d, after term %d and %d; the last entry is %d",
			hard.GetTerm(), hard.GetCommit(), d.hard.GetTerm(), d.hard.GetCommit(), last)
	}
	if len(entries) > 0 || hard.GetTerm() != d.hard.GetTerm() || hard.GetVote() != d.hard.GetVote() {
		d.synced = hard.GetCommit()
	}
	d.hard, d.entries = cloneHardState(hard), log
	return nil
}

// Close implements Storage.
func (m *MemoryStorage) Close() error {
	m.disk.Lock()
	defer m.disk.Unlock()
	if m.disk.holder == m {
		m.disk.holder = nil
	}
	return nil
}

// held calls do with the disk, if m still has it.
func (m *MemoryStorage) held(do func(*memoryDisk) error) error {
	m.disk.Lock()
	defer m.disk.Unlock()
	switch {
	case m.disk.holder != m:
		return errStorageClosed
	case !m.loaded:
		return errStorageNotLoaded
	}
	return do(m.disk)
}

func cloneHardState(h *raftpb.HardState) *raftpb.HardState {
	return &raftpb.HardState{Term: new(h.GetTerm()), Vote: new(h.GetVote()), Commit: new(h.GetCommit())}
}

func cloneIdentity(id Identity) *Identity {
	id.Members, id.Configured = maps.Clone(id.Members), slices.Clone(id.Configured)
	id.Forgotten = slices.Clone(id.Forgotten)
	for i, was := range id.Forgotten {
		id.Forgotten[i] = *cloneIdentity(was)
	}
	return &id
}

// sameIdentity compares, no members and nil members being the same.
func sameIdentity(a, b Identity) bool {
	return maps.Equal(a.Members, b.Members) && a.Name == b.Name && a.ClusterName == b.ClusterName &&
		a.Incarnation == b.Incarnation && a.ClusterID == b.ClusterID &&
		a.Started == b.Started && a.Joined == b.Joined && a.JoinedAt == b.JoinedAt &&
		slices.Equal(a.Configured, b.Configured) && slices.EqualFunc(a.Forgotten, b.Forgotten, sameIdentity)
}
