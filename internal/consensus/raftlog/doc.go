// Package raftlog writes raft's log to a member's disk.
//
// An Appender takes raft's append messages, and writes all that have gathered with one
// fsync. It delivers their responses only when the write is durable.
//
//	a := raftlog.NewAppender(disk, log, deliver)
//	go func() { err = a.Run(stop) }()
//	a.Append(messages)
//
// The first error of the disk is final. NewLogger connects raft's logging to slog.
package raftlog
