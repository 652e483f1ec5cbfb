package testcluster_test

import (
	"testing"

	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

func TestTransferLeadershipTo(t *testing.T) {
	clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for i := range 6 {
			c.TransferLeadership(i % 3)
			if leader := c.Leader(); leader != i%3 {
				t.Errorf("member %d leads, not %d", leader, i%3)
			}
			c.TransferLeadership(i % 3) // again is nothing
		}
	})
}
