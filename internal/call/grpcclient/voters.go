package grpcclient

import (
	"context"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/chans"
)

// voter is an address that a member has told. Calls use it only after a connection to it has
// succeeded, so a client behind a balancer or a port-forward loses no time there.
type voter struct {
	addr string
	name string // of its endpoint; "" until it was reached. It belongs to the pool's mutex.
	stop context.CancelFunc
}

// maxReachPause is the longest pause between two tries to reach a voter.
const maxReachPause = time.Minute

// setVoters replaces the voters. It tries to reach the new ones in the background, until ctx ends.
func (p *pool) setVoters(ctx context.Context, addrs []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed {
		return
	}
	var voters []*voter
	for _, v := range p.mu.voters {
		if slices.Contains(addrs, v.addr) {
			voters = append(voters, v)
		} else {
			v.stop()
		}
	}
	for _, addr := range addrs {
		if !slices.ContainsFunc(voters, func(v *voter) bool { return v.addr == addr }) {
			voters = append(voters, p.newVoter(ctx, addr))
		}
	}
	p.mu.voters = voters
	_ = p.rebuild()
}

// newVoter takes over an endpoint with that address, if there is a good one. p.mu is held.
func (p *pool) newVoter(ctx context.Context, addr string) *voter {
	for _, e := range p.mu.list {
		if e.addr == addr && (p.listsAddress(e) || e.ready(laneUrgent)) {
			return &voter{addr: addr, name: e.name, stop: func() {}}
		}
	}
	ctx, stop := context.WithCancel(ctx)
	v := &voter{addr: addr, stop: stop}
	p.closing.Go(func() { p.reach(ctx, v) })
	return v
}

// reach tries a voter until it is connected. Its certificate may name its own address, or only the
// DNS name of all instances.
func (p *pool) reach(ctx context.Context, v *voter) {
	names := append([]string{v.addr}, p.hosts.names...)
	for pause := wakeInterval; ctx.Err() == nil; pause = min(2*pause, maxReachPause) {
		if slices.ContainsFunc(names, func(name string) bool { return p.reachAs(ctx, v, name) }) {
			chans.Signal(p.voterReached)
			return
		}
		p.clock.Sleep(ctx, pause)
	}
}

func (p *pool) reachAs(ctx context.Context, v *voter, name string) bool {
	e, err := newEndpoint(p.cfg, p.tap, name, v.addr)
	if err != nil {
		return false
	}
	e.connect()
	p.settle(ctx, []*endpoint{e}, laneUrgent, p.cfg.DialTimeout)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed || !e.ready(laneUrgent) {
		p.retire([]*endpoint{e})
		return false
	}
	v.name, p.mu.list = name, append(p.mu.list, e)
	_ = p.rebuild() // it retires e if that is a duplicate, or no voter any more
	return true
}
