package instance

import (
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

func TestReleasedStateIsReadAndWritten(t *testing.T) {
	released.Each(t, "state.json", func(t *testing.T, file string) { released.RoundTrip(t, file, new(state)) })
}
