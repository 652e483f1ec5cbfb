package testcluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// A disk is lost during the first start, after some members know the cluster. Either none
// was started, and the first start begins anew; or the others serve, and wait for
// ReplaceMember.
func TestDiskLostDuringTheFirstStart(t *testing.T) {
	for victim, after := range []time.Duration{60, 75, 90} {
		t.Run(fmt.Sprint(after*time.Millisecond), func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				for i := range 3 {
					c.LoseDisk(i)
				}
				c.Delay(testcluster.Everyone, testcluster.Everyone, 10*time.Millisecond, 5*time.Millisecond)
				for i := range 3 {
					c.Restart(i)
				}
				time.Sleep(after * time.Millisecond)
				c.LoseDisk(victim)
				c.Restart(victim)
				c.Heal()
				<-c.Node((victim + 1) % 3).Ready()
				<-c.Node((victim + 2) % 3).Ready()
			})
		})
	}
}

// becomesReady fails the test unless a member can serve soon.
func becomesReady(t *testing.T, n *raftlock.Node) {
	t.Helper()
	select {
	case <-n.Ready():
	case <-n.Done():
		t.Fatalf("the member has ended: %v", n.Err())
	case <-time.After(30 * time.Second):
		t.Fatal("the member is not ready")
	}
}

// A member crashes in the last step of the first start. When it comes back, all members that
// it knows were removed. It can ask nobody, but the new members dial it.
func TestLateFounderWhoseOthersWereAllRemoved(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for i := range 3 {
			c.Crash(i)
		}
		c.Unstart(2)
		c.Restart(0)
		c.Restart(1)
		added := c.Add()
		c.Add()
		votes(t, c, 5)
		for i := range 2 {
			if err := c.Node(added).RemoveMember(limit(t, time.Minute), name(i)); err != nil {
				t.Fatal(err)
			}
			_ = over(t, c.Node(i))
		}
		c.Restart(2)
		becomesReady(t, c.Node(2))
	})
}

// One member crashes in the last step of the first start, so no leader gets a stream to
// it. A removal must still take two steps. Otherwise a power cut takes it back, and the members
// that stay wait for the vote of one that has gone.
func TestPowerCutAfterARemovalWhileAFounderNeverRan(t *testing.T) {
	bubble(t, 4, func(t *testing.T, c *testcluster.Cluster) {
		const gone, never = 2, 3
		for i := range 4 {
			c.Crash(i)
			c.Unstart(i)
		}
		c.Delay(never, testcluster.Everyone, 100*time.Millisecond, 0)
		for i := range 4 {
			c.Restart(i)
		}
		time.Sleep(250 * time.Millisecond) // it has answered all, and still asks them in turn
		c.Crash(never)
		c.TransferLeadership(0)
		for i := range 3 {
			c.DelayDisk(i, 20*time.Millisecond, 0)
		}
		if err := c.Node(0).RemoveMember(limit(t, time.Minute), name(gone)); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			c.Crash(i)
		}
		c.Restart(0)
		c.Restart(1)
		becomesReady(t, c.Node(0))
	})
}

// callsInVain has a client make a call that no member can serve.
func callsInVain(t *testing.T, cl client.Client) {
	t.Helper()
	if _, err := cl.Acquire(limit(t, 8*time.Second), &client.AcquireRequest{LockID: "early", ClientID: "a"}); err == nil {
		t.Fatal("a member has served")
	}
}

// A client calls during a first start that begins anew, with another cluster id. It must not
// keep the first id. That holds even if the member that it has met was started.
func TestClientOutlivesAFirstStartThatBeginsAnew(t *testing.T) {
	for _, met := range []string{"not started", "started"} {
		t.Run(met, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				for i := range 3 {
					c.Crash(i)
					c.Unstart(i)
				}
				if met == "started" {
					c.MarkStarted(0)
				}
				c.Restart(0)
				cl := remote(t, c, nil, 0, 1, 2)
				callsInVain(t, cl)
				c.LoseDisk(0)
				for i := range 3 {
					c.Restart(i)
				}
				becomesReady(t, c.Node(0))
				serving(t, cl)
			}, grpcOnly()...)
		})
	}
}
