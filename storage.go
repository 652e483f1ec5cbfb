package raftlock

import (
	"io"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/raftlock/raftlock/storage"
)

// This file names how a Node (node.go) stores its raft log and its snapshots. Package storage declares the interface,
// and has the implementation in memory.
//
// The implementation on disk is internal/adapter/walstore, which package embed sets up. It keeps the log in etcd's
// write-ahead log (go.etcd.io/etcd/server/v3/storage/wal). It is a separate package because importing that WAL
// registers Prometheus metrics, and links about twenty modules.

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
