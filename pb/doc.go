// Package pb has the generated code of raftlock's gRPC protocol: its services, messages and
// error codes.
//
//   - raftlock.proto defines raftlock.RaftLock, the lock service.
//   - members.proto defines raftlock.Members, for membership changes.
//   - stream.proto defines raftlock.Calls, which multiplexes many calls on one stream.
//   - discovery.proto defines raftlock.Discovery, which reports the voters' addresses.
//   - diagnostics.proto defines raftlock.Diagnostics, for contention, lost locks and deadlocks.
//
// The protocol stays backward compatible. No field is ever renumbered, renamed, retyped or given
// another meaning, and new fields in raftlock.proto get numbers from 100 up. Tests pin every
// number, and CI checks that the generated code is current.
//
// Most programs should use package client, which adds retries, leader discovery and lease
// tracking. They need only the error codes from this package:
//
//	if res.Error != nil && res.Error.Code == pb.ErrorCode_LOCK_HELD {
//		// somebody else has it
//	}
//
// Run `make gen` after you change a .proto file.
package pb
