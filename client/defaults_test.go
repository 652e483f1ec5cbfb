package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// Only the cluster knows its default TTL and its default wait.

// The answer to the first attempt is lost, and its repeat finds little of the grant left.
func TestLateAnswerDoesNotShortenADefaultTTL(t *testing.T) {
	const ttl = 10 * time.Second
	for _, remote := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl}))
			m := newMachine(c.Client())
			if remote {
				m = newMachine(c.Dial(c.ClientConfig()))
			}
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				_, _ = m.RaftLockClient.Acquire(ctx, req)
				time.Sleep(ttl - time.Second)
				req.Attempt = 2
				return m.RaftLockClient.Acquire(ctx, req)
			})
			h := newHandle(t, m, "a")
			succeeds(t, h.Acquire(t.Context(), 0, false))
			equal(t, "what is left of the grant", time.Until(h.Lock().ExpiresAt).Round(time.Second), ttl)
		})
	}
}
