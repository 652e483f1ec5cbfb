// Package statustext has the texts of a status that several packages write or look for.
package statustext

import (
	"slices"
	"strings"
	"time"
)

// The beginnings of warnings.
const (
	TwoClusters  = "the addresses behind Join lead to two clusters"
	Change       = "a change of the voters is waiting: "
	LastChange   = "the last change was to "
	ArbiterFails = "cannot use the arbiter: "
	Takeover     = "recovered: "
	LongTTLs     = "long TTLs: "
	// FewVoters is from each voter, unless a third voter or an arbiter covers a failure.
	FewVoters = "with fewer than three voters"
)

// The ends of the Change warnings that are no reason to keep a voter running.
const (
	NoSuccessor = "no instance is free to become a voter: start one"
	NoReport    = "has not reported: it may run without Join"
)

// TakesOverIn precedes the countdown in the text of an instance that waits for a takeover.
const TakesOverIn = "takes over in "

// The values of client.Conditions.Transition.
const (
	Joining = "joining"
	Leaving = "leaving"
)

// PlannedFor is how long a planned change may take before it is worth a warning.
const PlannedFor = 30 * time.Second

// Join makes one text of the parts of a health message. It leaves out the empty ones.
func Join(parts ...string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(parts), func(part string) bool { return part == "" }), "; ")
}
