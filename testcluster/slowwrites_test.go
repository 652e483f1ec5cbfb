package testcluster

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
)

// Writes that take less than a twentieth of the TTL must not cost the lock.
func TestHolderAtAFollowerOutlastsSlowWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 3 * time.Second
		c := New(t, 3, func(c *Cluster) { c.tick = 50 * time.Millisecond })
		follower := c.Node((c.Leader() + 1) % 3).Client()
		for i := range 3 {
			c.DelayDisk(i, ttl/21, 0)
		}
		err := client.Do(t.Context(), follower, "l", func(context.Context, int64) error {
			time.Sleep(6 * ttl)
			return nil
		}, client.WithTTL(ttl))
		if err != nil {
			t.Error(err)
		}
	})
}

// Each write takes so long that the disk counts as hanging. If each new leader gave up at its
// first write, none would ever serve.
func TestClusterServesIfAllDisksAreVerySlow(t *testing.T) {
	for _, write := range []time.Duration{25 * tick, 40 * tick} {
		synctest.Test(t, func(t *testing.T) {
			c := New(t, 3)
			other := c.Node((c.CrashLeader() + 1) % 3).Client()
			for i := range 3 {
				c.DelayDisk(i, write, 0)
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			if _, err := other.Acquire(ctx, &client.AcquireRequest{LockID: "l", ClientID: "me", TTL: time.Minute}); err != nil {
				t.Errorf("writes of %v: %v", write, err)
			}
		})
	}
}

// Slow disks are uneven. A leader that trusted a quick write would give up at the next slow one,
// and holders would lose their locks in one slow election after another.
func TestLeaderOfSlowDisksStaysAfterAQuickWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := New(t, 3)
		other := c.Node((c.CrashLeader() + 1) % 3).Client()
		var leaders []int
		for _, write := range []time.Duration{25 * tick, 0, 25 * tick} {
			for i := range 3 {
				c.DelayDisk(i, write, 0)
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			lock := fmt.Sprint("l", len(leaders))
			if _, err := other.Acquire(ctx, &client.AcquireRequest{LockID: lock, ClientID: "me", TTL: time.Minute}); err != nil {
				t.Fatalf("writes of %v: %v", write, err)
			}
			leaders = append(leaders, c.Leader())
		}
		if leaders[2] != leaders[0] {
			t.Errorf("the leaders were %v", leaders)
		}
	})
}
