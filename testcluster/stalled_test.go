package testcluster_test

import (
	"errors"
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

// A member cannot always tell whether the fault is its own: an older leader does not say whom it hears.
func TestRemoteWaitHearsOfALeaderThatDoesNotServe(t *testing.T) {
	for _, mode := range []client.StreamMode{client.StreamOn, client.StreamOff} {
		bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
			hold(t, c.Client(), "a", "first")
			cl := streaming(t, remoteBy(t, c, mode, nil, c.Leader()))
			cl.SetRetryPolicy(noRetries())
			wait := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me"})
			old, _ := stallNextLeader(t, c, 0)
			if o := ended(t, wait, 35*time.Second); !errors.Is(o.err, client.ErrOutcomeUnknown) {
				t.Errorf("stream mode %v: %v", mode, o.err)
			}
			c.MendDisk(old)
		}, testcluster.WithGRPC())
	}
}
