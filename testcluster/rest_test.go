package testcluster_test

import (
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// Any turn of a member ends a rest. So one rest in an hour is an hour without a tick.
func TestIdleMembersSkipVirtualTime(t *testing.T) {
	for name, test := range map[string]struct {
		fault func(*testcluster.Cluster)
		idle  time.Duration
		rests int32 // at most, but at least one
	}{
		"no fault":       {func(*testcluster.Cluster) {}, time.Hour, 1},
		"crashed leader": {func(c *testcluster.Cluster) { c.CrashLeader() }, 10 * time.Minute, 2}, // the others log its absence after a second
		"paused member":  {func(c *testcluster.Cluster) { c.Pause(2) }, time.Second, 0},
		"skewed clock":   {func(c *testcluster.Cluster) { c.SkewRate(2, 500) }, time.Second, 0},
		"slow link":      {func(c *testcluster.Cluster) { c.Delay(0, 2, time.Millisecond, 0) }, time.Second, 0},
		"no leader":      {func(c *testcluster.Cluster) { c.Partition() }, time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var rests atomic.Int32
				c := testcluster.New(t, 3, testcluster.CountRests(&rests))
				test.fault(c)
				time.Sleep(test.idle)
				if got := rests.Load(); got > test.rests || got < min(1, test.rests) {
					t.Errorf("the members began %d rests, want %d", got, test.rests)
				}
			})
		})
	}
}

func TestRestChangesNoInstant(t *testing.T) {
	// With two processors, what is due at one instant happens in any order. That can cost a millisecond.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	for idle := time.Second; idle < time.Second+clustertest.Election; idle += testsize.Raced(clustertest.Election, 13*time.Millisecond) {
		t.Run(fmt.Sprint(idle), func(t *testing.T) {
			with, without := instants(t, idle), instants(t, idle, clustertest.WithoutRest())
			if !slices.Equal(with, without) {
				t.Errorf("a grant ends, a leader steps down, a grant has left after a failover: %v with rests, %v without", with, without)
			}
		})
	}
}

// instants measures what does not depend on the dice of an election.
func instants(t *testing.T, idle time.Duration, opts ...testcluster.Option) (spans []time.Duration) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, opts...)
		begun := time.Now().Truncate(clustertest.Tick) // the first election, which may have waited for a connection
		leader := c.Leader()
		old, one, two := c.Node(leader), c.Node((leader+1)%3), c.Node((leader+2)%3)
		time.Sleep(time.Until(begun.Add(clustertest.Election + time.Millisecond/2))) // never at the instant of a tick
		for _, req := range []client.AcquireRequest{
			{LockID: "long", ClientID: "a", TTL: time.Minute},
			{LockID: "short", ClientID: "a", TTL: idle},
			{LockID: "short", ClientID: "b", TTL: time.Minute, Wait: true},
		} {
			if _, err := one.Client().Acquire(t.Context(), &req); err != nil {
				t.Fatal(err)
			}
		}
		spans = append(spans, time.Since(begun))

		time.Sleep(idle)
		c.Cut(testcluster.Everyone, leader)
		pollQuietly(t, func() bool { return !old.IsLeader() })
		spans = append(spans, time.Since(begun))

		pollQuietly(t, func() bool { return one.IsLeader() || two.IsLeader() })
		elected := time.Now()
		info, err := one.Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "long"})
		if err != nil {
			t.Fatal(err)
		}
		spans = append(spans, info.ExpiresAt.Sub(elected))
	})
	return spans
}

// pollQuietly looks each millisecond, and calls no method of the cluster: that would end a rest.
func pollQuietly(t *testing.T, holds func() bool) {
	t.Helper()
	for begun := time.Now(); !holds(); time.Sleep(time.Millisecond) {
		if time.Since(begun) > 20*clustertest.Election {
			t.Fatal("it does not happen within 20 election timeouts")
		}
	}
}
