package grpcclient

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/call/failure"
)

// Behind a load balancer, one address leads to many instances, and their own addresses may be out of reach.
// So a client that is refused tries new connections, and no call waits for a dial to an address that an
// answer has named.

// redialInterval is how often at most refusals make a client dial. In an outage, all clients do that.
const redialInterval = 2 * time.Second

// outagePatience is how long the default policy lasts at a member without a leader, which keeps each attempt for 5 s.
const outagePatience = 20 * time.Second

// outlastsOutage reports whether a call goes on although its retries are used up. An instance without
// a vote refuses at once, so they last for less than a second there, and less than redialInterval.
func (x *exchange) outlastsOutage(f *failure.Failure) bool {
	isUsedUp := x.Retries >= x.Policy.MaxRetries && x.Policy.IsPatient()
	return f.Details[failure.DetailOutage] != "" && isUsedUp && x.Clock.Now().Sub(x.Begun) < outagePatience
}

// leaveRefusing is for an endpoint whose instance has said that it cannot serve. Unless another endpoint
// can take the calls, it looks for a better instance at the same address, in the background.
func (c *Client) leaveRefusing(e *endpoint, l lane) {
	if !c.pool.takeRedial(e, l) || !c.Calls.Begin() {
		return
	}
	go func() {
		defer c.Calls.End()
		ctx, cancel := c.clock.WithTimeout(c.life, runqueue.Stretch(redialInterval))
		defer cancel()
		c.redial(ctx, e, l)
	}()
}

// takeRedial reports whether a redial of e is needed and due.
func (p *pool) takeRedial(e *endpoint, l lane) bool {
	now := p.clock.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	mayServe := func(other *endpoint) bool { return other.ready(l) && other.health.at(now).condition == healthy }
	if e.retired || now.Sub(p.mu.redialled) < redialInterval || slices.ContainsFunc(p.mu.list, mayServe) {
		return false
	}
	p.mu.redialled = now
	return true
}

// isOnlyNamed reports whether nothing shows that this client can reach e: an answer has named it as the
// leader, and it is not connected. p.mu is held.
func (p *pool) isOnlyNamed(e *endpoint) bool {
	isVoter := func(v *voter) bool { return v.name == e.name && v.addr == e.addr }
	return e.name == p.mu.leader && !e.ready(laneCalls) && !e.ready(laneUrgent) &&
		!p.listsAddress(e) && !slices.ContainsFunc(p.mu.voters, isVoter)
}

// usable removes the endpoints from a list that a call must not wait for.
func (p *pool) usable(list []*endpoint) []*endpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(list, p.isOnlyNamed)
}
