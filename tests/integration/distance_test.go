package integration_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

// distantCluster has members that are a round trip apart. Call it in a bubble.
func distantCluster(t *testing.T, size int, roundTrip time.Duration) *testcluster.Cluster {
	c := testcluster.New(t, size, clustertest.WithTick(50*time.Millisecond))
	c.Delay(testcluster.Everyone, testcluster.Everyone, roundTrip/2, 0)
	time.Sleep(3 * time.Second)
	return c
}

// timeToGrant is how much virtual time it takes to get a free lock at a member.
func timeToGrant(t *testing.T, c *testcluster.Cluster, member int, lock string) time.Duration {
	begun := time.Now()
	if _, err := c.Node(member).Client().Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "me", RequestID: lock}); err != nil {
		t.Error(err)
	}
	return time.Since(begun)
}

func TestKilledLeaderCostsNoElectionTimeout(t *testing.T) {
	for _, size := range []int{3, 5} {
		for _, roundTrip := range []time.Duration{0, 2 * time.Millisecond, 40 * time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				c := distantCluster(t, size, roundTrip)
				took := timeToGrant(t, c, (c.CrashLeader()+1)%size, "a")
				if took > 100*time.Millisecond+8*roundTrip {
					t.Errorf("%d members, %v apart: the next grant took %v", size, roundTrip, took)
				}
			})
		}
	}
}

func TestSilentDeathCostsTheElectionTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := distantCluster(t, 3, 0)
		leader := c.Leader()
		c.Isolate(leader)
		c.Crash(leader)
		// The timeout of 500 ms counts whole ticks, from the last heartbeat.
		if took := timeToGrant(t, c, (leader+1)%3, "a"); took < 350*time.Millisecond {
			t.Errorf("the next grant took only %v", took)
		}
	})
}

func TestDistantCallDoesNotWaitForTheCommitBeforeIt(t *testing.T) {
	for _, roundTrip := range []time.Duration{30 * time.Millisecond, 150 * time.Millisecond, 300 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := distantCluster(t, 3, roundTrip)
			leader := c.Leader()
			timeToGrant(t, c, leader, "first") // the leader learns how long a commit takes now
			var calls sync.WaitGroup
			for i := range 60 {
				time.Sleep(roundTrip / 17)
				calls.Go(func() {
					if took := timeToGrant(t, c, leader, fmt.Sprint(i)); took > roundTrip*6/5 {
						t.Errorf("%v apart: call %d took %v", roundTrip, i, took)
					}
				})
			}
			calls.Wait()
		})
	}
}
