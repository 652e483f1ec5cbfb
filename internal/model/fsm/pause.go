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
	applyUnbounded(table, &command.Entry{
		Format: format, Wall: wall, Commands: []command.Command{{Kind: command.Acquire, Lock: PauseLock, Client: "recovery", TTL: d}},
	})
}

// applyUnbounded applies an entry at the table's own time, without limits.
func applyUnbounded(table Machine, e *command.Entry) {
	const unbounded = 1<<63 - 1
	e.Stamp, e.Bounds = table.Now(), command.Bounds{Locks: unbounded, Bytes: unbounded}
	for i := range e.Commands {
		e.Commands[i].Arrival = e.Stamp
	}
	table.ApplyEach(e, nil)
}
