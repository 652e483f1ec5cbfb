package client

import (
	"context"
	"errors"
	"testing"

	"github.com/raftlock/raftlock/internal/call/failure"
)

// ErrLeaderUnavailable promises that nothing was proposed.
func TestUnknownOutcomeIsNeverAMissingLeader(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := stillUnknown(endedAfter(ctx, publicErrors.Of("Acquire", failure.NoLeader)))
	if errors.Is(err, ErrLeaderUnavailable) || !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
