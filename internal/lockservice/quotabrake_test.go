package lockservice_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/guard"
)

// Each of these tries costs an entry in the log.
func TestTriesBeyondAQuotaAreSlowedDown(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "ada", Lock: []string{"*"}, Limits: access.Limits{Locks: 1}}, nil
		}, nil)
		p.serve(true)
		spinner, other := p.dial(client.StreamOn), p.dial(client.StreamOn)
		serve := func() {
			if _, err := other.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "other", TTL: time.Minute}); err != nil {
				t.Fatal(err)
			}
		}
		spinner.SetRetryPolicy(client.RetryPolicy{})
		begun := time.Now()
		for i := range 1100 {
			if i < 2 { // it fills the quota, and then shows that others need the member
				serve()
			}
			if _, err := spinner.Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "spinner"}); !errors.Is(err, client.ErrRateLimit) {
				t.Fatalf("the error is %v", err)
			}
		}
		if took := time.Since(begun); took != time.Second {
			t.Errorf("the tries took %v, want 1s", took)
		}
	})
}
