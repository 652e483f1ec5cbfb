package instance

import (
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestReleasedStateIsReadAndWritten(t *testing.T) {
	released.Each(t, "state.json", func(t *testing.T, file string) { released.RoundTrip(t, file, new(state)) })
}

func TestStateNamesTheLocationOfItsArbiter(t *testing.T) {
	var s state
	if released.RoundTrip(t, "testdata/arbiter-location.json", &s); s.Location != "0a1b2c3d" {
		t.Errorf("%+v", s)
	}
}

func TestStateOfARemovedMemberNamesTheGenerationOfItsLog(t *testing.T) {
	var s state
	if released.RoundTrip(t, "testdata/former-generation.json", &s); s.logGeneration() != 200 || s.Generation != 0 {
		t.Errorf("%+v", s)
	}
}
