package testcluster

import (
	"crypto/tls"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/consensus/loop"
)

// WithTLS is WithGRPC for clients that use TLS.
func WithTLS(server *tls.Config) Option {
	return func(c *Cluster) {
		WithGRPC()(c)
		c.front.tls = server
	}
}

// WithPeerCertificates has the members refuse a peer that is not at the address that they
// know, as they do with TLS.
func WithPeerCertificates() Option {
	return func(c *Cluster) { c.network.Certified = true }
}

// SpeaksFor lets a member check the certificate of its peer.
func (s socket) SpeaksFor(name, addr string) error {
	return s.PeerStream.(interface{ SpeaksFor(name, addr string) error }).SpeaksFor(name, addr)
}

// WithoutRest has the members send every heartbeat in a bubble, too, as in production.
func WithoutRest() Option {
	return func(c *Cluster) { c.rest = nil }
}

// WithTick gives the members another TickInterval.
func WithTick(d time.Duration) Option {
	return func(c *Cluster) { c.tick = d }
}

// CountRests counts how often the members begin to rest, if they do.
func CountRests(n *atomic.Int32) Option {
	return func(c *Cluster) {
		if c.rest == nil {
			return
		}
		c.rest = loop.NewRest(func() bool {
			may := c.mayRest()
			if may {
				n.Add(1)
			}
			return may
		})
	}
}

// Unseen is a client of member i that the cleanup does not know of.
func (c *Cluster) Unseen(i int) client.Client {
	if !c.isAlive("Unseen") {
		return nil
	}
	return c.node(i).Client()
}

// KeepDisk returns what puts the disk back that member i has now, after LoseDisk
// and whatever followed: the member starts on it with the next Restart.
func (c *Cluster) KeepDisk(i int) (putBack func()) {
	m := c.roll.list()[i]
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

// FailDiskWith is FailDisk with an error that the faults do not explain.
func (c *Cluster) FailDiskWith(i int, err error) {
	if !c.isAlive("FailDiskWith") {
		return
	}
	c.roll.list()[i].faults.fail(err)
}

// Journal is what keeps the members' log.
type Journal = journal

// NewJournal returns an empty one.
func NewJournal() *Journal { return &journal{} }

// Show is show.
func (j *journal) Show(tb testing.TB) { j.show(tb) }

// LogText returns what the members have logged lately.
func (c *Cluster) LogText() string {
	if !c.isAlive("LogText") {
		return ""
	}
	c.journal.mu.Lock()
	defer c.journal.mu.Unlock()
	return string(slices.Concat(c.journal.mu.lines...))
}

// Logged is what is in the log of a member that is down: how many entries, and the
// term that it knows.
func (c *Cluster) Logged(i int) (entries int, term uint64) {
	c.tb.Helper()
	_, found := c.load(i)
	return len(found.Entries), found.Hard.GetTerm()
}

// ErrDiskFails is what ends a member whose disk FailDisk broke.
var ErrDiskFails = errDiskFails

// Running is member i as it runs, nil while it is down; to look at it, and to have
// it change the members, is no fault of the watch's sight.
func (c *Cluster) Running(i int) *raftlock.Node {
	if !c.isAlive("Running") {
		return nil
	}
	return c.running(i)
}

// Enter makes a place on the roll for one more member that is not yet asked for,
// and returns its number, name and address. Restart starts it.
func (c *Cluster) Enter() (i int, name, addr string) {
	if !c.isAlive("Enter") {
		return -1, "", ""
	}
	i = c.roll.enter(c.seed)
	m := c.roll.list()[i]
	return i, m.name, m.addr
}

// Unstart gives member i, which is down, the disk of one that crashed in the last step of
// the first start: it has the cluster, and has not heard that all others have it.
func (c *Cluster) Unstart(i int) {
	c.tb.Helper()
	if !c.isAlive("Unstart") {
		return
	}
	_, found := c.load(i)
	id := *found.Identity
	id.Started = false
	m, disk := c.roll.list()[i], raftlock.NewMemoryStorage()
	m.mu.Lock()
	defer m.mu.Unlock()
	born := raftlock.Identity{Name: id.Name, ClusterName: id.ClusterName, Incarnation: id.Incarnation}
	_, err := disk.Load()
	if err := errors.Join(err, disk.SaveIdentity(born), disk.Bootstrap(id)); err != nil {
		c.tb.Fatal(err)
	}
	m.mu.disk = disk
}

// MarkStarted takes Unstart back, but not the log: member i was started, and has met no leader.
func (c *Cluster) MarkStarted(i int) {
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

// HasCluster reports whether the disk of member i, which is down, has a cluster id.
func (c *Cluster) HasCluster(i int) bool {
	c.tb.Helper()
	if !c.isAlive("HasCluster") {
		return false
	}
	_, found := c.load(i)
	return found.Identity.ClusterID != 0
}

// load loads the disk of member i, which is down.
func (c *Cluster) load(i int) (*raftlock.MemoryStorage, raftlock.Recovered) {
	c.tb.Helper()
	m := c.roll.list()[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.disk = m.mu.disk.Reopen()
	found, err := m.mu.disk.Load()
	if err != nil {
		c.tb.Fatal(err)
	}
	return m.mu.disk, found
}

// Configure gives member i another InitialCluster for its next start: itself and others.
func (c *Cluster) Configure(i int, others ...int) {
	if !c.isAlive("Configure") {
		return
	}
	all := c.roll.list()
	m := all[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.initial = map[string]string{m.name: m.addr}
	for _, other := range others {
		m.mu.initial[all[other].name] = all[other].addr
	}
}

// Move gives member i, which is down, another peer address, and returns it.
func (c *Cluster) Move(i int) string {
	if !c.isAlive("Move") {
		return ""
	}
	m := c.roll.list()[i]
	m.addr += "-moved"
	return m.addr
}

// Wake ends a Pause of member i as a suspended machine wakes up: its monotonic clock has stood still.
func (c *Cluster) Wake(i int) {
	if c.isAlive("Wake") {
		c.roll.list()[i].warp.Wake()
	}
}

// TryOpen returns the error of Open for member i, which is down, and stays so.
func (c *Cluster) TryOpen(i int) error {
	if !c.isAlive("TryOpen") {
		return nil
	}
	node, err := raftlock.Open(c.equip(i, c.present()))
	if err != nil {
		return err
	}
	return node.Close()
}
