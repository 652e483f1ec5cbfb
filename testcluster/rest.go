package testcluster

import (
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// mayRest reports whether the members may skip idle time; see loop.Rest. They may not while a
// fault makes one heartbeat differ from the next.
func (c *Cluster) mayRest() bool {
	members := c.members.list()
	for _, from := range members {
		if !from.warp.InStep() {
			return false
		}
		for _, to := range members {
			if from != to && c.network.Weather(from.addr, to.addr) != (memnet.Weather{}) {
				return false
			}
		}
	}
	return true
}
