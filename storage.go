package raftlock

import (
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/storage"
)

// A member's disk. Package storage defines and explains these types.
type (
	Storage       = storage.Storage
	SnapshotSink  = storage.SnapshotSink
	SnapshotFile  = storage.SnapshotFile
	Recovered     = storage.Recovered
	Identity      = storage.Identity
	MemberID      = storage.MemberID
	MemoryStorage = storage.MemoryStorage
)

// NewMemoryStorage returns an empty disk in memory, for tests.
func NewMemoryStorage() *MemoryStorage { return storage.NewMemoryStorage() }

// CheckSnapshot is [storage.CheckSnapshot].
func CheckSnapshot(r io.Reader) (*raftpb.SnapshotMetadata, error) { return storage.CheckSnapshot(r) }
