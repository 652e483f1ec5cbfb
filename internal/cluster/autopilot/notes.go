package autopilot

import (
	"slices"
	"strings"
)

// ChangeText begins a leader's note about its next step. Builds read each other's notes, so
// change neither this text, nor Why of the steps that are at rest.
const ChangeText = "a change of the voters is waiting: "

// ArbiterFailsText begins the problem or warning of an instance that cannot use its arbiter. Other builds look for it.
const ArbiterFailsText = "cannot use the arbiter: "

// resting are the reasons of waits that may last while all voters are well: there are few
// instances, or a member has no Join yet.
var resting = []Reason{NoSuccessor, NoReport}

// IsAtRest reports whether this step leaves the voters as they are, and says nothing against one.
func (s Step) IsAtRest() bool {
	return s.Action == None || s.Action == Wait && slices.Contains(resting, s.Reason)
}

// Note is the step as a warning in a status.
func (s Step) Note() string { return ChangeText + s.Why() }

// TellsOfChange reports whether a warning is the Note of a step that is not at rest.
func TellsOfChange(note string) bool {
	atRest := slices.ContainsFunc(resting, func(r Reason) bool { return strings.HasSuffix(note, Step{Reason: r}.Why()) })
	return strings.HasPrefix(note, ChangeText) && !atRest
}

// Reword puts the notes in a status text into the manual's terms. Use it only for display:
// other builds parse the originals, and JSON and audit records contain them.
func Reword(text string) string {
	text = strings.ReplaceAll(text, TwoClustersText, "split brain: the addresses in Join belong to two clusters")
	before, why, found := strings.Cut(text, ChangeText)
	if !found {
		return text
	}
	return before + strings.NewReplacer(
		ChangeText, "membership change pending: ",
		Step{Reason: Silent}.Why(), "is unreachable",
		Step{Reason: Resigned}.Why(), "is shutting down, and has ephemeral storage",
		Step{Reason: Closing}.Why(), "is shutting down",
		Step{Reason: Ephemeral}.Why(), "has ephemeral storage",
	).Replace(ChangeText+why)
}
