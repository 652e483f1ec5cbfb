// Package storage is the contract of a member's disk, and a disk in memory.
//
// Most programs never see it: package embed gives each member a data directory. Implement
// Storage if you keep the log somewhere else. Use MemoryStorage in tests:
//
//	node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: storage.NewMemoryStorage()})
//
// The comments of Storage say what must be durable when a method returns.
package storage
