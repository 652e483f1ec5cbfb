package testcluster_test

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

// What a client holds ends by its own clock, wherever it was told of the end.
func TestSkewedClientsCountByTheirClocks(t *testing.T) {
	const ttl = 100 * time.Second
	for _, ppm := range []float64{0, 500, -500} {
		clustertest.Bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
			cl := c.Client()
			cl.SkewRate(ppm)
			time.Sleep(time.Minute) // by now the clock is off
			handle, err := client.NewLockHandle(cl, "a", "me")
			if err != nil {
				t.Fatal(err)
			}
			if err := handle.Acquire(t.Context(), ttl, false); err != nil {
				t.Fatal(err)
			}
			begun := time.Now()
			now := cl.Clock().Now()
			left := map[string]time.Duration{"Acquire": handle.Lock().ExpiresAt.Sub(now), "GetLockInfo": clustertest.Look(t, cl, "a").ExpiresAt.Sub(now)}
			listed, err := cl.GetLocks(t.Context(), &client.GetLocksRequest{})
			if err != nil {
				t.Fatal(err)
			}
			left["GetLocks"] = listed.Locks[0].ExpiresAt.Sub(now)
			for call, left := range left {
				if left != ttl {
					t.Errorf("%v ppm: by %s the grant lasts for %v", ppm, call, left)
				}
			}
			end := time.Duration(float64(ttl-time.Second) / (1 + ppm/1e6))
			time.Sleep(end - time.Millisecond - time.Since(begun))
			if !handle.IsHeld() {
				t.Errorf("%v ppm: the handle lost its lock before %v", ppm, end)
			}
			time.Sleep(2 * time.Millisecond)
			if handle.IsHeld() {
				t.Errorf("%v ppm: the handle holds its lock after %v", ppm, end)
			}
		})
	}
}

// A filter's instants are by the same clock as the ends that the client is told.
func TestFilterOfASkewedClientGoesByItsClock(t *testing.T) {
	clustertest.Bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		cl.SkewRate(500)
		c.SkewRate(0, -500)
		time.Sleep(10 * time.Minute) // now each clock is off by 300 ms
		grant, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		const near = 100 * time.Millisecond
		filter := &client.LockFilter{ExpiresAfter: new(grant.Lock.ExpiresAt.Add(-near)), ExpiresBefore: new(grant.Lock.ExpiresAt.Add(near))}
		if listed, err := cl.GetLocks(t.Context(), &client.GetLocksRequest{Filter: filter}); err != nil || len(listed.Locks) != 1 {
			t.Errorf("%d locks end near the end of the grant: %v", len(listed.Locks), err)
		}
	})
}
