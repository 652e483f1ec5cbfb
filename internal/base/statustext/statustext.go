// Package statustext has the notes of a status, their kinds, and the texts that several packages write.
package statustext

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// Note is a warning in a status. Programs go by its kind, which is "" for most.
type Note struct{ Kind, Text string }

// The kinds of notes and problems. Members exchange them, so they never change.
const (
	// ArbiterFails repeats client.Conditions.ArbiterFailure, and Countdown repeats TakeoverIn.
	ArbiterFails = "arbiter_failure"
	Countdown    = "takeover_countdown"
	Change       = "pending_change"
	LastChange   = "last_change"
	Takeover     = "takeover"
	LongTTLs     = "long_ttls"
	// FewVoters is from each voter, unless a third voter or an arbiter covers a failure.
	FewVoters = "few_voters"
)

// Notef formats a note.
func Notef(kind, format string, args ...any) Note { return Note{kind, fmt.Sprintf(format, args...)} }

// Texts returns the texts of notes.
func Texts(notes []Note) (texts []string) {
	for _, note := range notes {
		texts = append(texts, note.Text)
	}
	return texts
}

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
