// Package snapshot is the format of a snapshot file.
//
// A snapshot has a Header, the records of the lock table, and an end. file.go describes the
// blocks and checksums, header.go the fields, and records.go their order.
// The table writes and reads its own records:
// see statemachine_snapshot.go in the root package.
//
//	w := snapshot.NewWriter(file, &header)
//	w.Add(snapshot.RecordLock, lock.appendTo)
//	err := w.Close(hash)
//
// Read verifies every byte, and keeps at most a megabyte in memory. It tells damage from a
// format that is only newer.
package snapshot
