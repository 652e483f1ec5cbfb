package raftlock

import (
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/storage"
)

// These aliases describe a member's persistent storage. See package storage for their
// documentation.
type (
	Storage       = storage.Storage
	SnapshotSink  = storage.SnapshotSink
	SnapshotFile  = storage.SnapshotFile
	Recovered     = storage.Recovered
	Identity      = storage.Identity
	MemberID      = storage.MemberID
	MemoryStorage = storage.MemoryStorage
)

// NewMemoryStorage returns an empty in-memory Storage, for tests.
func NewMemoryStorage() *MemoryStorage { return storage.NewMemoryStorage() }

// CheckSnapshot verifies a snapshot and returns its metadata. See [storage.CheckSnapshot].
func CheckSnapshot(r io.Reader) (*raftpb.SnapshotMetadata, error) { return storage.CheckSnapshot(r) }
