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
