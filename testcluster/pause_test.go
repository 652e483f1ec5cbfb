package testcluster_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func testPausedLeader(t *testing.T, c *testcluster.Cluster) {
	const ttl = 10 * time.Second
	paused := c.Leader()
	there := c.ClientOn((paused + 1) % 3)
	old := clustertest.Take(t, there, &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: ttl})
	c.Pause(paused)
	begun := time.Now()
	next := clustertest.Take(t, there, &client.AcquireRequest{LockID: "a", ClientID: "you", Wait: true, TTL: clustertest.LongTTL})
	clustertest.Within(t, "the time until the lock is free", time.Since(begun), ttl, ttl+3*2*clustertest.Election)
	if now := c.Leader(); now == paused {
		t.Error("the paused member leads on")
	}
	if next.Version <= old.Version {
		t.Errorf("token %d after %d", next.Version, old.Version)
	}
	here := c.ClientOn(paused)
	call := clustertest.Waiting(t.Context(), here, client.AcquireRequest{LockID: "b", ClientID: "me", TTL: ttl})
	_, err := here.GetLockInfo(clustertest.Limit(t, time.Second), &client.GetLockInfoRequest{LockID: "a"})
	if !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("a read at the paused member: %v", err)
	}
	time.Sleep(time.Minute)
	clustertest.StillWaits(t, call)

	c.Resume(paused)
	lock := clustertest.Granted(t, call, time.Second)
	clustertest.Within(t, "what is left of the grant that was asked for in the pause", time.Until(lock.ExpiresAt), ttl-time.Second, ttl)
	if info := clustertest.Look(t, here, "a"); info.OwnerID != "you" || info.Version != next.Version {
		t.Errorf("the member that was paused says %+v", info)
	}
	time.Sleep(time.Second)
	if now := c.Leader(); now == paused {
		t.Error("the member leads again")
	}
}

// A paused leader does nothing: another one is elected, calls at it wait, and when
// it goes on it knows that time has passed.
func TestPausedLeader(t *testing.T) {
	for _, size := range []int{3, 5}[:testsize.Raced(1, 2)] {
		clustertest.Bubble(t, size, testPausedLeader)
	}
}

// A pause ends with the member.
func TestCrashWhilePaused(t *testing.T) {
	clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for i := range 3 {
			c.Pause(i)
		}
		cl := c.ClientOn(0)
		call := clustertest.Waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r"})
		for i := range 3 {
			c.Crash(i)
			c.Restart(i)
		}
		clustertest.Granted(t, call, time.Second)
	})
}

// A lock lasts by its leader's clock.
func TestSkewedMembers(t *testing.T) {
	// Each TTL is so long that its skew shows.
	for ppm, ttl := range map[float64]time.Duration{-500: 100 * time.Second, 100_000: 10 * time.Second} {
		clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			for range testsize.Pick(1, 2) {
				leader := c.Leader()
				c.SkewRate(leader, ppm)
				time.Sleep(time.Minute) // by now its clock is off
				for _, at := range []int{leader, (leader + 1) % 3} {
					cl := c.ClientOn(at)
					begun := time.Now()
					lock := clustertest.Take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: ttl})
					clustertest.Within(t, "what its client is told", time.Until(lock.ExpiresAt), ttl-time.Millisecond, ttl)
					clustertest.Take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "you", Wait: true, WaitTimeout: time.Hour, TTL: time.Second})
					want := time.Duration(float64(ttl) / (1 + ppm/1e6))
					clustertest.Within(t, fmt.Sprintf("the grant of a leader with %v ppm", ppm), time.Since(begun), want, want+2*clustertest.Late)
					time.Sleep(2 * time.Second)
				}
				c.Crash(leader)
				c.Restart(leader)
				c.TransferLeadership(leader) // as skewed as before
			}
		})
	}
}
