package arbitertest

import "github.com/raftlock/raftlock/arbiter"

func checkLocation(t *trial) {
	a, b := arbiter.Describe(t.a), arbiter.Describe(t.b)
	switch {
	case a.Invalid != nil:
		t.Fatalf("the store describes itself as invalid: %v", a.Invalid)
	case a.Location != b.Location:
		t.Fatalf("one record has the locations %q and %q, so a restarted instance would not find its log", a.Location, b.Location)
	case a.Location == "":
		t.Skipf("the store has no arbiter.Description.Location: without a DataDir, voters that are killed and restart in place " +
			"discard their logs, and a cluster that loses its quorum that way has no locks for about 100 s instead of a few")
	}
}

func checkSecrets(t *trial) {
	if !arbiter.Describe(t.a).KeepsSecrets {
		t.Skipf("the store does not set arbiter.Description.KeepsSecrets: the instances need a Secret or certificates of your own")
	}
}
