package testcluster_test

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// stallNextLeader hands over in a cluster of two. The disk of the old leader hangs some time
// after the election. Two ticks let raft's no-op be committed, but not the term's first entry.
func stallNextLeader(t *testing.T, c *testcluster.Cluster, after time.Duration) (old, next int) {
	t.Helper()
	old = c.Leader()
	next = 1 - old
	c.Delay(testcluster.Everyone, testcluster.Everyone, tick, 0)
	node := c.Node(old)
	go func() { _ = node.TransferLeadership(t.Context(), name(next)) }() // nobody answers it in time
	for !c.Node(next).IsLeader() {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(after)
	c.HangDisk(old)
	return old, next
}

func TestRepeatedReadEndsWithTheRequestTimeout(t *testing.T) {
	const requestTimeout = 30 * time.Second
	bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
		_, next := stallNextLeader(t, c, 2*tick)
		begun := time.Now()
		_, err := c.Node(next).Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
		wantError(t, err, client.ErrTimeout, pb.ErrorCode_TIMEOUT, "outcome", "not_proposed")
		within(t, "the read", time.Since(begun), requestTimeout, requestTimeout+2*tick)
	})
}

// The claim of a forwarded wait is given back, or times out. Neither costs a retry.
func TestWaitOutlivesALeaderThatDoesNotServe(t *testing.T) {
	for name, after := range map[string]time.Duration{"not proposed": 0, "not committed": 2 * tick} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
				cl := c.Node(c.Leader()).Client()
				first := hold(t, cl, "a", "first")
				cl.SetRetryPolicy(noRetries())
				wait := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me"})
				old, _ := stallNextLeader(t, c, after)
				time.Sleep(35 * time.Second)
				c.MendDisk(old)
				stillWaits(t, wait)
				give(t, c.Client(), first)
				granted(t, wait, time.Second)
			})
		})
	}
}
