package testcluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
)

// memberList has the members that the cluster has ever had, by number. It only grows,
// and what list returned stays as it is.
type memberList struct {
	join bool // the members run inside instances; set before the first one is added

	mu  sync.Mutex
	all []*member
}

func (r *memberList) list() []*member {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.all
}

// address is the peer address for a name. That of an instance is a gRPC endpoint, too.
func (r *memberList) address(name string) string {
	if r.join {
		return name + ".invalid:7101"
	}
	return "mem://" + name
}

// add makes the next member, on an empty disk, and returns its number. The seed
// is that of its faults.
func (r *memberList) add(seed uint64) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := len(r.all)
	name := fmt.Sprintf("n%d", i+1)
	m := &member{name: name, addr: r.address(name), warp: clock.NewWarp(), busy: make(chan struct{}, 1)}
	m.faults.mu.dice = dice(seed, "disk", name)
	m.mu.disk = raftlock.NewMemoryStorage()
	r.all = append(slices.Clip(r.all), m) // in a new array: others range over the old one
	return i
}

// Add adds a member, starts it with an empty disk, and returns its number, which is the next unused
// one. It does not wait for the member to catch up and become a voter; use [raftlock.Node.Members]
// to check that. To remove a member, use [raftlock.Node.RemoveMember].
func (c *Cluster) Add() int {
	c.tb.Helper()
	if !c.isAlive("Add") {
		return -1
	}
	i := c.members.add(c.seed)
	m := c.members.list()[i]
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	for {
		err := c.node(c.Leader()).AddMember(ctx, m.name, m.addr)
		if err == nil {
			break
		}
		if errors.Is(err, client.ErrInvalidArgument) || ctx.Err() != nil {
			c.tb.Fatalf("testcluster: add member %d: %v", i, err)
		}
	}
	c.start(i)
	return i
}

// present are the peer addresses of the members that have not been removed, as
// far as their machines have heard.
func (c *Cluster) present() map[string]string {
	addrs := map[string]string{}
	for i, m := range c.members.list() {
		if !c.wasRemoved(i) {
			addrs[m.name] = m.addr
		}
	}
	return addrs
}
