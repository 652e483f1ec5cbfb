package testcluster

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/join/instance"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/serve/nodehooks"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
)

// After UseJoin, each member of a Cluster runs inside an instance, as with embed.Config.Join.
// So one test serves both modes. The voters stay the same: changes of roles need a Deployment.

func (c hooks) UseJoin() { c.members.join, c.rest = true, nil }

func (c hooks) UseArbiter() {
	c.UseJoin()
	c.arbiter = &Arbiter{dice: dice(c.seed, "arbiter", "")}
}

func (c hooks) JoinClient(i int) client.Client {
	m := c.members.list()[i]
	m.mu.Lock()
	in := m.mu.instance
	m.mu.Unlock()
	return c.clientOf(in)
}

func (c hooks) NonVoterClient() client.Client { return c.clientOf(c.startNonVoter()) }

func (c hooks) ServeNonVoter() (address string) {
	const at = "192.0.2.100:7001"
	in := c.startNonVoter()
	c.clientOf(in)
	service := lockservice.New(lockservice.Config{Backend: in.Backend(), Cluster: in.ClusterID, Leader: in.Leader})
	c.servers.serve(at, service, newProcess(clock.Clock{}))
	c.behind(func() {
		<-c.over
		c.servers.shut(at).stop()
	})
	return at
}

func (c *Cluster) startNonVoter() *instance.Instance {
	const name = "nonvoter"
	addr := c.members.address(name)
	in, err := c.openInstance(raftlock.Config{
		Name: name, ClusterName: clusterName, Transport: c.network.Transport(addr),
		Logger: c.journal.logger(), TickInterval: c.tick, Limits: c.limits, Hooks: nodehooks.Hooks{Leases: &c.leases},
	}, addr, &instanceDisk{Disk: emptyDisk(), faults: new(faults), process: newProcess(clock.Clock{})})
	if err != nil {
		c.tb.Fatalf("testcluster: start an instance: %v", err)
	}
	c.behind(func() {
		<-c.over
		if role := in.Role(); role != "client" || in.Err() != nil {
			c.tb.Errorf("testcluster: the instance without a vote ends as a %s: %v", role, in.Err())
		}
		_ = in.Close() // in memory: no error
	})
	return in
}

// clientOf returns the client of an instance, when that has heard who votes.
func (c *Cluster) clientOf(in *instance.Instance) client.Client {
	c.watch.partial.Store(true) // its calls are not recorded
	c.wait("ready instance", func() bool { return chans.IsClosed(in.Ready()) })
	if c.arbiter != nil { // the cluster was formed without it, so the record begins as off
		c.wait("arbiter in use", func() bool {
			a := in.Metrics(context.Background()).Instance.Arbiter
			return !a.Off && (a.MandateLeft > 0 || in.Node() == nil)
		})
	}
	time.Sleep(40 * c.tick) // a voter is ready before the leader's first view
	return in.Client()
}

// open starts a member, alone or in its instance.
func (c *Cluster) open(m *member, cfg raftlock.Config) (*raftlock.Node, error) {
	if !c.members.join {
		return raftlock.Open(cfg)
	}
	disk := cfg.Storage.(*faultyDisk)
	own := &instanceDisk{Disk: clusterhooks.Disk{Log: disk.MemoryStorage}, faults: disk.faults, process: disk.process}
	if m.instanceDisk != nil {
		own.State = m.instanceDisk.State
	}
	m.instanceDisk = own
	in, err := c.openInstance(cfg, m.addr, own)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.instance = in
	return in.Node(), nil
}

func (c *Cluster) openInstance(cfg raftlock.Config, addr string, disk *instanceDisk) (*instance.Instance, error) {
	transport, voters := cfg.Transport, slices.Collect(maps.Values(c.present()))
	cfg.Transport, cfg.Storage, cfg.InitialCluster = nil, nil, nil
	var store arbiter.Store
	if c.arbiter != nil {
		store = arbiterLink{c.arbiter, &Instance{process: &disk.process}}
	}
	return instance.Open(instance.Config{
		Node: cfg, Address: addr, Voters: len(voters), Disk: disk, Transport: transport, Arbiter: store,
		Grace: 24 * time.Hour, ArbiterGrace: 24 * time.Hour, // so nobody is replaced, and nobody takes over
		Resolve: func(context.Context) ([]string, error) { return slices.Clone(voters), nil },
	})
}
