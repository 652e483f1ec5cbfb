package testcluster

import (
	"context"
	"errors"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/grantinfo"
)

// What a cluster checks and ends when its test is over.

// cleanup compares the members' tables and stops them.
func (c *Cluster) cleanup() {
	c.tb.Helper()
	defer c.tellSeed()
	c.Heal()
	for i := range c.members.list() {
		c.MendDisk(i)
		c.SkewRate(i, 0)
		c.Resume(i)
	}
	defer c.journal.show(c.tb)
	defer c.end()
	c.mu.Lock()
	clients := c.mu.clients
	c.mu.Unlock()
	for _, cl := range clients {
		cl.machine.free()
	}
	if !c.tb.Failed() {
		c.compare()
		c.checkReleased()
		c.judge()
	}
}

// end ends whatever runs for the test, and waits for it.
func (c *Cluster) end() {
	c.mu.Lock()
	close(c.over)
	clients := c.mu.clients
	c.mu.Unlock()
	for _, cl := range clients {
		cl.machine.free()
		if cl.remote != nil {
			_ = cl.remote.Close() // always nil
		}
	}
	for i := range c.members.list() {
		c.crash(i, (*faultyDisk).keep)
	}
	c.mu.work.Wait()
	grantinfo.Forget(&c.leases)
}

// compare waits until all running members stand at one index, and compares
// their tables there.
func (c *Cluster) compare() {
	c.tb.Helper()
	if c.countRunning() <= c.belong()/2 && !c.serves() {
		return // no quorum: they need not have the same log
	}
	var hashes map[string]uint64
	c.wait("common index of all members", func() bool {
		var same bool
		hashes, same = c.hashes()
		return same
	})
	first, set := uint64(0), false
	for _, m := range c.members.list() {
		hash, ok := hashes[m.name]
		if ok && set && hash != first {
			c.tb.Errorf("testcluster: the lock tables differ: %x", hashes)
			return
		}
		if ok {
			first, set = hash, true
		}
	}
}

// serves reports whether a member can speak for a majority: some of those that
// are down may belong to the cluster no more.
func (c *Cluster) serves() bool {
	for i := range c.members.list() {
		n := c.running(i)
		if n == nil || hasEnded(n) {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), c.glanceAtMembers())
		_, err := n.Members(ctx)
		cancel()
		if err == nil {
			return true
		}
	}
	return false
}

func (c *Cluster) countRunning() (n int) {
	for i := range c.members.list() {
		if node := c.running(i); node != nil && !c.hasGone(i, node) {
			n++
		}
	}
	return n
}

// hasGone reports whether a member has ended because FailDisk broke its disk,
// LoseDisk took it, or it was removed.
func (c *Cluster) hasGone(i int, n *raftlock.Node) bool {
	m := c.members.list()[i]
	m.mu.Lock()
	lost := m.mu.lost
	m.mu.Unlock()
	return hasEnded(n) && explained(n.Err(), lost)
}

// hashes reads the running members' hashes and whether they are of one index.
func (c *Cluster) hashes() (map[string]uint64, bool) {
	hashes := map[string]uint64{}
	var common uint64
	for i, m := range c.members.list() {
		n := c.running(i)
		if n == nil || c.hasGone(i, n) {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), glance)
		index, hash, err := n.StateHash(ctx)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) {
			return nil, false // it has not found the others yet
		}
		if errors.Is(err, raftlock.ErrClosed) {
			<-n.Done()
			if c.hasGone(i, n) {
				continue // it has heard just now
			}
		}
		if err != nil {
			c.tb.Errorf("testcluster: member %d has failed: %v, %v", i, err, n.Err())
			return nil, true
		}
		if len(hashes) > 0 && index != common { // a new member is at index 0
			return nil, false
		}
		common, hashes[m.name] = index, hash
	}
	return hashes, true
}
