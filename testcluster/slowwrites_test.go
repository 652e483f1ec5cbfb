package testcluster

import (
	"context"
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
