package testcluster_test

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// Each time, the old leader still sends the wait back, and does not hear its return.
// That costs a retry. A wait that has its place again must have all retries again.
func TestWaitOutlivesManyLeaders(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		first := hold(t, c.Client(), "a", "first")
		wait := waiting(t.Context(), c.ClientOn(0), client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r"})
		for range client.DefaultRetryPolicy().MaxRetries + 2 {
			c.TransferLeadership(1)
			time.Sleep(time.Second)
			c.Cut(testcluster.Everyone, 1)
			time.Sleep(time.Second)
			c.Heal()
			time.Sleep(2 * time.Second)
			stillWaits(t, wait)
		}
		give(t, c.Client(), first)
		granted(t, wait, 0)
	})
}
