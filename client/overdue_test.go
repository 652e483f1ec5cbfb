package client_test

import (
	"context"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// A reader has got its share, but the answer is late. A second reader joins meanwhile.
func TestLateShareIsNotNamedAsTheHolder(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		time.Sleep(2 * time.Second) // a new cluster begins with the oldest format
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			_, _ = m.RaftLockClient.Acquire(ctx, req)
			m.mend()
			other := mustHold(t, c.Client(), "a", client.Shared())
			<-ctx.Done()
			_ = other.Release(ctx)
			return nil, client.NewClientError("Acquire", unknown(ctx.Err()), 0, nil)
		})
		_, err := client.Hold(t.Context(), m, "a", client.Shared(), client.WithWait(3*time.Second))
		is(t, "the error", err, context.DeadlineExceeded)
		isNot(t, "the error", err, client.ErrLockHeld)
	})
}
