// Package storage defines the interface of a member's persistent storage, and implements it in memory.
//
// Most programs do not need it: package embed gives each member a data directory. Implement
// Storage if you keep the log somewhere else. Use MemoryStorage in tests:
//
//	node, err := raftlock.Open(raftlock.Config{Name: "n1", Storage: storage.NewMemoryStorage()})
//
// The comments of Storage say what must be durable when a method returns.
package storage
