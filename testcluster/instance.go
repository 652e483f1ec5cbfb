package testcluster

import "github.com/raftlock/raftlock/client"

// Instance returns the client that instance i of a service gets from embed.Start, when all
// instances have the same configuration. The first ones are the members, and have a client
// in process. Each further one is a client over gRPC, which needs a cluster made WithGRPC.
func (c *Cluster) Instance(i int) *Client {
	c.tb.Helper()
	if i < len(c.roll.list()) {
		return c.ClientOn(i)
	}
	if c.front == nil {
		c.tb.Fatalf("testcluster: instance %d is not a member: it needs a cluster made WithGRPC", i)
	}
	cfg := client.DefaultClientConfig()
	for member := range c.roll.list() {
		cfg.Endpoints = append(cfg.Endpoints, clientAddress(member))
	}
	return c.Dial(cfg)
}
