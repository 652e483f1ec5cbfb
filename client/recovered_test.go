package client_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/serve/localclient"
	"github.com/raftlock/raftlock/testcluster"
)

// A recovered cluster refuses each call at once. The deadline passes between two of them.
func TestDeadlineBetweenTwoCallsKeepsTheLastAnswer(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if ctx.Err() != nil {
				return m.RaftLockClient.Acquire(ctx, req)
			}
			return nil, localclient.ErrorOf("Acquire", failure.Paused(time.Minute), nil)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 1050*time.Millisecond)
		defer cancel()
		_, err := client.Hold(ctx, m, "a")
		is(t, "the error", err, client.ErrTimeout, context.DeadlineExceeded)
		if err == nil || !strings.Contains(err.Error(), "the cluster was recovered") {
			t.Errorf("the text is %q", err)
		}
	})
}
