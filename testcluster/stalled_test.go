package testcluster_test

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// stallNextLeader hands over in a cluster of two. The disk of the old leader hangs two ticks
// after the election. That lets raft's no-op be committed, but not the term's first entry.
func stallNextLeader(t *testing.T, c *testcluster.Cluster) (next int) {
	t.Helper()
	old := c.Leader()
	next = 1 - old
	c.Delay(testcluster.Everyone, testcluster.Everyone, tick, 0)
	node := c.Node(old)
	go func() { _ = node.TransferLeadership(t.Context(), name(next)) }() // nobody answers it in time
	for !c.Node(next).IsLeader() {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(2 * tick)
	c.HangDisk(old)
	return next
}

func TestRepeatedReadEndsWithTheRequestTimeout(t *testing.T) {
	const requestTimeout = 30 * time.Second
	bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
		next := stallNextLeader(t, c)
		begun := time.Now()
		_, err := c.Node(next).Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
		wantError(t, err, client.ErrTimeout, pb.ErrorCode_TIMEOUT, "outcome", "not_proposed")
		within(t, "the read", time.Since(begun), requestTimeout, requestTimeout+2*tick)
	})
}

// The member hears its leader, and its streams stay up. So it seems to serve.
func TestRemoteWaitLeavesAMemberThatItsLeaderDoesNotHear(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, mute := c.Leader(), follower(c)
		first := hold(t, c.Client(), "a", "first")
		wait := waiting(t.Context(), remote(t, c, nil, mute, leader), client.AcquireRequest{LockID: "a", ClientID: "me"})
		c.Delay(mute, leader, time.Hour, 0)
		time.Sleep(5 * time.Second)
		give(t, c.Client(), first)
		granted(t, wait, time.Minute)
		c.Heal()
		c.Crash(mute) // this drops its delayed frames
		c.Restart(mute)
	}, testcluster.WithGRPC())
}
