package httpserver

import (
	"context"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/raftlock/raftlock/cmd/raftlock/internal/poll"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// patience is how long a test waits for what must come about.
const patience = 60 * time.Second

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := poll.Until(ctx, holds); err != nil {
		t.Fatalf("not within %v: %s", patience, what)
	}
}

func TestMain(m *testing.M) {
	goleak.VerifyTestMain(m)
}
