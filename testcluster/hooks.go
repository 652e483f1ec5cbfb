package testcluster

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"slices"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
)

// hookCarrier keeps the name of the field that Cluster embeds unexported.
type hookCarrier = clusterhooks.Carrier

// hooks implements [clusterhooks.Hooks], which documents the methods.
type hooks struct{ *Cluster }

func (c hooks) SetTLS(server *tls.Config) { c.servers.tls = server }
func (c hooks) SetTick(d time.Duration)   { c.tick = d }
func (c hooks) CheckPeerCertificates()    { c.network.Certified = true }
func (c hooks) DisableRest()              { c.rest = nil }
func (c hooks) KeepReleaseWindow()        { c.keepsWindow.Store(true) }
func (c hooks) DiskError() error          { return errDiskFails }

func (c hooks) Connect(ctx context.Context, address string) (net.Conn, error) {
	return c.servers.dial(ctx, address)
}

func (c hooks) LogText() string {
	if !c.isAlive("LogText") {
		return ""
	}
	c.journal.mu.Lock()
	defer c.journal.mu.Unlock()
	return string(slices.Concat(c.journal.mu.lines...))
}

func (c hooks) Running(i int) *raftlock.Node {
	if !c.isAlive("Running") {
		return nil
	}
	return c.running(i)
}

func (c hooks) Enter() (i int, name, addr string) {
	if !c.isAlive("Enter") {
		return -1, "", ""
	}
	i = c.members.add(c.seed)
	m := c.members.list()[i]
	return i, m.name, m.addr
}

func (c hooks) Configure(i int, others ...int) {
	if !c.isAlive("Configure") {
		return
	}
	all := c.members.list()
	m := all[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.initial = map[string]string{m.name: m.addr}
	for _, other := range others {
		m.mu.initial[all[other].name] = all[other].addr
	}
}

func (c hooks) Move(i int) string {
	if !c.isAlive("Move") {
		return ""
	}
	m := c.members.list()[i]
	m.addr += "-moved"
	return m.addr
}

func (c hooks) KeepDisk(i int) (putBack func()) {
	m := c.members.list()[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	disk, initial := m.mu.disk, m.mu.initial
	return func() {
		c.crash(i, (*faultyDisk).keep)
		m.mu.Lock()
		defer m.mu.Unlock()
		m.mu.disk, m.mu.initial = disk, initial
	}
}

func (c hooks) Unstart(i int) {
	c.tb.Helper()
	if !c.isAlive("Unstart") {
		return
	}
	_, found := c.load(i)
	id := *found.Identity
	id.Started = false
	m, disk := c.members.list()[i], raftlock.NewMemoryStorage()
	m.mu.Lock()
	defer m.mu.Unlock()
	born := raftlock.Identity{Name: id.Name, ClusterName: id.ClusterName, Incarnation: id.Incarnation}
	_, err := disk.Load()
	if err := errors.Join(err, disk.SaveIdentity(born), disk.Bootstrap(id)); err != nil {
		c.tb.Fatal(err)
	}
	m.mu.disk = disk
}

func (c hooks) MarkStarted(i int) {
	c.tb.Helper()
	if !c.isAlive("MarkStarted") {
		return
	}
	disk, found := c.load(i)
	id := *found.Identity
	id.Started = true
	if err := disk.SaveIdentity(id); err != nil {
		c.tb.Fatal(err)
	}
}

func (c hooks) HasCluster(i int) bool {
	c.tb.Helper()
	if !c.isAlive("HasCluster") {
		return false
	}
	_, found := c.load(i)
	return found.Identity.ClusterID != 0
}

func (c hooks) Wake(i int) {
	if c.isAlive("Wake") {
		c.members.list()[i].warp.Wake()
	}
}

func (c hooks) TryOpen(i int) error {
	if !c.isAlive("TryOpen") {
		return nil
	}
	node, err := raftlock.Open(c.equip(i, c.present()))
	if err != nil {
		return err
	}
	return node.Close()
}

// load loads the disk of member i, which is down.
func (c *Cluster) load(i int) (*raftlock.MemoryStorage, raftlock.Recovered) {
	c.tb.Helper()
	m := c.members.list()[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.disk = m.mu.disk.Reopen()
	found, err := m.mu.disk.Load()
	if err != nil {
		c.tb.Fatal(err)
	}
	return m.mu.disk, found
}
