package fsm

import (
	"github.com/raftlock/raftlock/internal/model/command"
)

// These bound the first token of a cluster that follows a lost one.
const (
	// TokenLead is how far it is ahead of the clock, in µs: one day.
	TokenLead int64 = 24 * 60 * 60 * 1_000_000
	// MaxTokenFloor keeps tokens exact in JSON, with room to grow.
	MaxTokenFloor int64 = 1 << 52
)

// Pause takes PauseLock in the first table of such a cluster. wall is the clock in µs.
func Pause(table Machine, format command.Format, d command.Span, wall int64) {
	const unbounded = 1<<63 - 1
	table.ApplyEach(&command.Entry{
		Format: format, Stamp: table.Now(), Wall: wall, Bounds: command.Bounds{Locks: unbounded, Bytes: unbounded},
		Commands: []command.Command{{Kind: command.Acquire, Lock: PauseLock, Client: "recovery", TTL: d, Arrival: table.Now()}},
	}, nil)
}
