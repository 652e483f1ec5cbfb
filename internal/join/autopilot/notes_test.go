package autopilot

import "testing"

func TestNoteHasTheTermsOfTheManual(t *testing.T) {
	for reason, want := range map[Reason]string{Silent: "n2 is unreachable", Ephemeral: "n2 has ephemeral storage", Dead: "n2 is dead"} {
		if got := (Step{Reason: reason, About: "n2"}).Note(); got != "membership change pending: "+want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
