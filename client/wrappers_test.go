package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
)

// A wrapper gives each call a timeout. That must not end the time of WithWait.
func TestWaitOutlastsTheTimeoutOfAWrapper(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		for _, c := range []client.Client{s.Node(0).Client(), s.dial(0, 1, 2)} {
			m := newMachine(c)
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
				defer cancel()
				return c.Acquire(ctx, req)
			})
			must[*client.AcquireResult](t)(c.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: "another", TTL: 12 * time.Second}))
			equal(t, "Do", client.Do(t.Context(), m, "l", workFor(0), client.WithWait(time.Minute)), nil)
		}
	})
}
