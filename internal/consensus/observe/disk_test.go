package observe_test

import (
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/runqueue"
)

func TestBusyHostIsNotLoggedAsASlowDisk(t *testing.T) {
	runqueue.SetVirtualDelay(100 * time.Millisecond)
	defer runqueue.SetVirtualDelay(0)
	inCluster(t, func(c *cluster) {
		for warnings, delay := range []time.Duration{200 * time.Millisecond, 300 * time.Millisecond} {
			c.mu.Lock()
			c.diskDelay = delay
			c.mu.Unlock()
			for range 10 {
				c.take("a", time.Hour)
				time.Sleep(time.Second)
			}
			c.warned(warnings, "member=n3 write_takes=")
		}
	})
}

func TestSlowDiskIsLoggedButASingleStallIsNot(t *testing.T) {
	inCluster(t, func(c *cluster) {
		write := func(times int, delay time.Duration) {
			c.mu.Lock()
			c.diskDelay = delay
			c.mu.Unlock()
			for range times {
				c.take("a", time.Hour)
				time.Sleep(time.Second)
			}
		}
		write(1, 200*time.Millisecond)
		write(5, 0)
		c.warned(0, "the disk is slow")
		write(20, 200*time.Millisecond)
		c.warned(1, `the disk is slow: calls may be slow too" member=n3 write_takes=200ms`)
	})
}
