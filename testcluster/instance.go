package testcluster

import "github.com/raftlock/raftlock/client"

// Instance returns the client that instance i of a service would get from embed.Start if all
// instances had the same InitialCluster. If i is a member's number, the client is in process. For a
// higher i, it is a non-member's gRPC client, which requires [WithGRPC].
func (c *Cluster) Instance(i int) *Client {
	c.tb.Helper()
	if i < len(c.members.list()) {
		return c.ClientOn(i)
	}
	if c.servers == nil {
		c.tb.Fatalf("testcluster: instance %d is not a member: it needs a cluster made WithGRPC", i)
	}
	cfg := client.DefaultClientConfig()
	for member := range c.members.list() {
		cfg.Endpoints = append(cfg.Endpoints, clientAddress(member))
	}
	return c.Dial(cfg)
}
