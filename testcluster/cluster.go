package testcluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/consensus/loop"
	"github.com/raftlock/raftlock/internal/join/instance"
	"github.com/raftlock/raftlock/internal/serve/nodehooks"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

const (
	// tick makes an election take a fifth of a second outside a bubble.
	tick = 10 * time.Millisecond
	// patience is how long a helper waits for what must come about.
	patience = 30 * time.Second
	// poll is how often it looks.
	poll = 2 * time.Millisecond
	// glance is how long a look at a member may take that could not answer.
	glance = 20 * tick
)

// A Cluster is an in-memory lock cluster for one test. Its members are numbered from 0.
//
// It is safe for concurrent use. But methods that wait for a condition fail the test on a timeout,
// so call those from the test's goroutine.
type Cluster struct {
	hookCarrier

	tb      testing.TB
	network *memnet.Network
	limits  raftlock.Limits
	snaps   raftlock.Snapshots
	readmit bool
	members memberList
	servers *serverSet // nil unless WithGRPC
	rest    *loop.Rest // nil outside of a bubble
	arbiter *Arbiter   // nil unless UseArbiter
	leases  callctx.Leases

	keepsWindow atomic.Bool // see beforeFault
	journal     journal
	watch       watch
	tick        time.Duration // the members' TickInterval
	seed        uint64        // of the faults
	over        chan struct{} // closed, under mu, when the test has ended

	mu struct {
		sync.Mutex
		released bool           // it wants every lock released by then
		work     sync.WaitGroup // what clients do behind their callers' backs
		clients  []*Client
	}
}

// behind does something beside the test, and before its cleanup ends; it reports
// false, and does nothing, after that.
func (c *Cluster) behind(do func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isOver() {
		return false
	}
	c.mu.work.Go(do)
	return true
}

// adopt has the cleanup see to a client.
func (c *Cluster) adopt(cl *Client) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.clients = append(c.mu.clients, cl)
}

// member is one of the cluster's machines.
type member struct {
	name, addr string
	faults     faults
	warp       *clock.Warp
	// busy holds a token during a start or a crash. A start may wait for the other members, and
	// in a bubble no time passes while somebody waits for a mutex.
	busy chan struct{}
	// instanceDisk has the state of its last instance. It is nil without Join, and guarded by busy.
	instanceDisk *instanceDisk

	mu struct {
		sync.Mutex
		disk      *raftlock.MemoryStorage
		hold      *faultyDisk // the running member's
		transport *memnet.Transport
		node      *raftlock.Node     // nil while it is down
		instance  *instance.Instance // around node; nil without Join
		former    *raftlock.Node     // the same, and stays
		initial   map[string]string  // its InitialCluster, as of its first start on this disk
		lost      bool               // it has had a disk that LoseDisk took
		removed   bool               // it was down when last looked at, and had been removed before
	}
}

// An Option configures a cluster created by [New].
type Option func(*Cluster)

// WithLimits sets the members' limits.
func WithLimits(limits raftlock.Limits) Option {
	return func(c *Cluster) { c.limits = limits }
}

// WithSnapshots sets the thresholds for snapshots and log compaction. Use a few kilobytes to
// trigger both during a test.
func WithSnapshots(s raftlock.Snapshots) Option {
	return func(c *Cluster) { c.snaps = s }
}

// WithReadmit lets a member rejoin automatically after LoseDisk and Restart.
func WithReadmit() Option {
	return func(c *Cluster) { c.readmit = true }
}

// New starts a cluster of 1 to 9 members, and waits until it has a leader. It registers a cleanup
// that compares the members' lock tables and shuts them down.
func New(tb testing.TB, size int, opts ...Option) *Cluster {
	tb.Helper()
	if size < 1 || size > 9 {
		tb.Fatalf("testcluster: size is %d, must be 1 to 9", size)
	}
	checkBubble(tb)
	checkSockets(tb)
	c := &Cluster{tb: tb, tick: tick, network: memnet.New(), seed: rand.Uint64(), over: make(chan struct{})}
	c.hookCarrier = clusterhooks.Carry(hooks{c})
	if inBubble() {
		c.rest = loop.NewRest(c.mayRest)
	}
	for _, opt := range opts {
		opt(c)
	}
	c.network.Seed = c.seed
	c.watch.recorder = history.New()
	for range size {
		c.members.add(c.seed)
	}
	c.makeDisks()
	tb.Cleanup(c.cleanup)
	for i := range c.members.list() {
		c.start(i)
	}
	c.Leader()
	return c
}

// makeDisks gives every member a disk on which the cluster is already formed:
// the meeting of empty members takes a while and is not what is tested here.
func (c *Cluster) makeDisks() {
	ids := map[string]raftlock.MemberID{}
	for _, m := range c.members.list() {
		id := rand.Uint64() >> 1
		ids[m.name] = raftlock.MemberID{NodeID: id, Incarnation: id}
	}
	clusterID := rand.Uint64() >> 1
	for _, m := range c.members.list() {
		born := raftlock.Identity{Name: m.name, ClusterName: clusterName, Incarnation: ids[m.name].Incarnation}
		formed := born
		formed.ClusterID, formed.Members = clusterID, ids
		started := formed
		started.Started = true
		disk := raftlock.NewMemoryStorage()
		_, err := disk.Load()
		for _, step := range []func() error{
			func() error { return disk.SaveIdentity(born) },
			func() error { return disk.Bootstrap(formed) },
			func() error { return disk.SaveIdentity(started) },
		} {
			if err == nil {
				err = step()
			}
		}
		if err != nil {
			c.tb.Fatalf("testcluster: make disk of %s: %v", m.name, err)
		}
		m.mu.disk = disk
	}
}

const clusterName = "testcluster"

// start starts a member that is down on the disk that it left.
func (c *Cluster) start(i int) {
	c.tb.Helper()
	m := c.members.list()[i]
	if n := c.running(i); n != nil && hasEnded(n) {
		c.crash(i, (*faultyDisk).keep) // it ended by itself
	}
	present := c.present()
	present[m.name] = m.addr
	m.busy <- struct{}{}
	defer func() { <-m.busy }()
	if c.running(i) != nil {
		c.tb.Fatalf("testcluster: member %d is already running", i)
	}
	node, err := c.open(m, c.equip(i, present))
	if err != nil {
		c.tb.Fatalf("testcluster: start member %d: %v", i, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.node, m.mu.former, m.mu.removed = node, node, false
	if c.servers != nil {
		c.servers.open(clientAddress(i), node, m.mu.hold.process)
	}
}

// equip gives member i its disk and its network for one run. At its first start on that disk,
// its InitialCluster is present.
func (c *Cluster) equip(i int, present map[string]string) raftlock.Config {
	m := c.members.list()[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	m.mu.disk = m.mu.disk.Reopen()
	m.mu.hold = newFaultyDisk(m.mu.disk, &m.faults, newProcess(m.warp.Clock()))
	m.mu.transport = c.network.Transport(m.addr)
	if m.mu.initial == nil {
		m.mu.initial = present
	}
	return raftlock.Config{
		Name: m.name, ClusterName: clusterName, InitialCluster: m.mu.initial, Readmit: c.readmit,
		Storage: m.mu.hold, Transport: nic{m.mu.transport, m.mu.hold.process},
		Logger: c.journal.logger(), Hooks: nodehooks.Hooks{Clock: m.warp.Clock(), Rest: c.rest, Leases: &c.leases},
		ClientAddress: c.clientAddress(i), TickInterval: c.tick, Limits: c.limits, Snapshots: c.snaps,
	}
}

// clientAddress is where member i serves clients, "" if it does not.
func (c *Cluster) clientAddress(i int) string {
	if c.servers == nil {
		return ""
	}
	return clientAddress(i)
}

// Node returns member i; it fails the test when the member is down.
func (c *Cluster) Node(i int) *raftlock.Node {
	c.tb.Helper()
	if !c.isAlive("Node") {
		return c.members.list()[i].last()
	}
	c.watch.partial.Store(true) // what the test does with its client, nobody sees
	return c.node(i)
}

// node is Node for this package.
func (c *Cluster) node(i int) *raftlock.Node {
	c.tb.Helper()
	n := c.running(i)
	if n == nil {
		c.tb.Fatalf("testcluster: member %d is down", i)
	}
	return n
}

// last returns the member as it ran last, nil if it never did.
func (m *member) last() *raftlock.Node {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.former
}

// running returns member i, nil when it is down.
func (c *Cluster) running(i int) *raftlock.Node {
	m := c.members.list()[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.mu.node
}

// Leader waits until a quorum follows one leader, and returns the leader's number.
func (c *Cluster) Leader() int {
	c.tb.Helper()
	if !c.isAlive("Leader") {
		return -1
	}
	leader := -1
	c.wait("leader", func() bool {
		leader = c.leader()
		return leader >= 0
	})
	return leader
}

// leader returns the member that leads by its own word and that of a majority.
func (c *Cluster) leader() int {
	follows := map[string]string{}
	for i, m := range c.members.list() {
		if n := c.awake(i); n != nil {
			follows[m.name], _ = n.Leader()
		}
	}
	for i, m := range c.members.list() {
		n := c.awake(i)
		if n != nil && n.IsLeader() && isReady(n) && c.elected(n, m.name, follows) {
			return i
		}
	}
	return -1
}

// elected reports whether most of those who vote follow node n, which says so.
func (c *Cluster) elected(n *raftlock.Node, name string, follows map[string]string) bool {
	ctx, cancel := context.WithTimeout(context.Background(), c.glanceAtMembers())
	defer cancel()
	members, err := n.Members(ctx)
	voters, votes := 0, 0
	for _, m := range members {
		if m.Voter {
			voters++
		}
		if m.Voter && follows[m.Name] == name {
			votes++
		}
	}
	return err == nil && votes > voters/2 && n.IsLeader()
}

// belong counts the members that have not been removed.
func (c *Cluster) belong() int { return len(c.present()) }

// wasRemoved reports whether member i has ended because it was removed.
func (c *Cluster) wasRemoved(i int) bool {
	m := c.members.list()[i]
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := m.mu.node; n != nil {
		return endedWith(n, raftlock.ErrRemoved)
	}
	return m.mu.removed
}

func endedWith(n *raftlock.Node, err error) bool { return hasEnded(n) && errors.Is(n.Err(), err) }

func isReady(n *raftlock.Node) bool {
	select {
	case <-n.Ready():
		return true
	default:
		return false
	}
}

// wait waits until holds does, and fails the test if it never does.
func (c *Cluster) wait(what string, holds func() bool) {
	c.tb.Helper()
	limit := time.NewTimer(patience)
	defer limit.Stop()
	ticker := time.NewTicker(poll)
	defer ticker.Stop()
	for !holds() {
		select {
		case <-ticker.C:
		case <-limit.C:
			c.tb.Fatalf("testcluster: no %s within %v", what, patience)
		}
	}
}

// Crash stops member i immediately, without a leadership transfer. Its disk keeps all synced data.
// The other members see its connections reset, as after kill -9. To simulate a machine that just
// stops responding, call Isolate first.
func (c *Cluster) Crash(i int) {
	c.tb.Helper()
	if !c.beforeFault("Crash") {
		return
	}
	if !c.crash(i, (*faultyDisk).keep) {
		c.tb.Fatalf("testcluster: member %d is already down", i)
	}
}

// checkEnd fails the test if a member ends by itself and nothing explains it that
// the test has done: a panic, above all, is recovered into Err.
func (c *Cluster) checkEnd(name string, n *raftlock.Node, lost bool) {
	c.tb.Helper()
	if err := n.Err(); err != nil && !explained(err, lost) { // it may be unable to let go of its disk, and never be done
		c.tb.Errorf("testcluster: member %s stopped unexpectedly: %v", name, err)
	}
}

// explained reports whether FailDisk, LoseDisk or RemoveMember ends members so.
func explained(err error, lost bool) bool {
	return errors.Is(err, errDiskFails) || errors.Is(err, raftlock.ErrRemoved) || lost && errors.Is(err, raftlock.ErrDiskLost)
}

// crash stops a member; take leaves its disk as it will find it.
func (c *Cluster) crash(i int, take func(*faultyDisk) *raftlock.MemoryStorage) bool {
	m := c.members.list()[i]
	m.busy <- struct{}{}
	defer func() { <-m.busy }()
	return c.stop(i, take)
}

// stop is crash for a caller that has the member's token.
func (c *Cluster) stop(i int, take func(*faultyDisk) *raftlock.MemoryStorage) bool {
	m := c.members.list()[i]
	m.mu.Lock()
	node, transport, in := m.mu.node, m.mu.transport, m.mu.instance
	m.mu.node = nil
	if node != nil {
		c.checkEnd(m.name, node, m.mu.lost)
		m.mu.removed = endedWith(node, raftlock.ErrRemoved)
		m.mu.disk = take(m.mu.hold) // from now on the old member writes nothing
		m.mu.hold.process.kill()    // and sends nothing
	}
	m.mu.Unlock()
	if node == nil {
		return false
	}
	if c.servers != nil {
		defer c.servers.shut(clientAddress(i)).stop()
	}
	callctx.SkipReleases(node.Client())
	m.warp.Resume()       // so that it can end
	_ = transport.Close() // the network in memory has no error to tell
	_ = node.Close()      // what the disk says to a member that has lost it is no news
	if in != nil {
		_ = in.Close() // likewise
	}
	return true
}

// CrashLeader crashes the leader and returns its number.
func (c *Cluster) CrashLeader() int {
	c.tb.Helper()
	if !c.isAlive("CrashLeader") {
		return -1
	}
	i := c.Leader()
	c.Crash(i)
	return i
}

// Restart starts member i again with its existing disk. The member must be down. Restart does not
// wait until it is ready.
func (c *Cluster) Restart(i int) {
	c.tb.Helper()
	if !c.isAlive("Restart") {
		return
	}
	c.start(i)
}

// Isolate disconnects member i from all other members until Heal is called. A [Client] that calls this member
// stays with it, as on its machine. For calls on the other side, use a new Client, or [Cluster.ClientOn].
func (c *Cluster) Isolate(i int) {
	if !c.beforeFault("Isolate") {
		return
	}
	c.network.Isolate(c.members.list()[i].addr)
}

// Partition splits the members into groups that cannot reach each other until Heal is called. A
// member that is in no group is isolated.
func (c *Cluster) Partition(groups ...[]int) {
	if !c.beforeFault("Partition") {
		return
	}
	var addrs [][]string
	for _, m := range c.members.list() {
		addrs = append(addrs, []string{m.addr})
	}
	for _, group := range groups {
		var names []string
		for _, i := range group {
			names = append(names, c.members.list()[i].addr)
		}
		addrs = append(addrs, names)
	}
	c.network.Partition(addrs...)
}

// Heal removes all network faults between members. Messages in flight keep their delay.
func (c *Cluster) Heal() {
	if !c.isAlive("Heal") {
		return
	}
	c.network.Heal()
}
