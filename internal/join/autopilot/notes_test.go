package autopilot

import (
	"testing"

	"github.com/raftlock/raftlock/internal/base/statustext"
)

func TestRewordChangesOnlyNotes(t *testing.T) {
	for text, want := range map[string]string{
		"n1: " + Step{Reason: Silent, About: "n2"}.Note(): "n1: membership change pending: n2 is unreachable",
		Step{Reason: Ephemeral, About: "n2"}.Note():       "membership change pending: n2 has ephemeral storage",
		statustext.TwoClusters + ": a has 1":              "split brain: the addresses in Join belong to two clusters: a has 1",
		`the lock "shop is closing"`:                      `the lock "shop is closing"`,
	} {
		if got := Reword(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
