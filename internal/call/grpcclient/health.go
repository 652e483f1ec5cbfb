package grpcclient

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc/connectivity"
)

// condition is what attempts, pings and headers have shown of an endpoint's connections. Calls
// try endpoints in this order.
type condition int64

const (
	healthy condition = iota
	// suspect has let a call run out of time, or said that it cannot serve. A member that is cut off
	// from the others keeps each call for seconds.
	suspect
	// silent did not answer pings while another served. That is worse than suspect: one call
	// that is too short for any member makes all of them suspect.
	silent
	// foreign has answered for another cluster.
	foreign
)

// suspicion is how long an endpoint stays suspect or silent.
const suspicion = 10 * time.Second

// health is the condition of one endpoint. All detectors report to it. The zero value is healthy.
type health struct{ finding atomic.Pointer[finding] }

type finding struct {
	condition condition
	until     time.Time
}

// at returns what counts at that time. A foreign endpoint stays so until it is cleared.
func (h *health) at(now time.Time) finding {
	if f := h.finding.Load(); f != nil && (f.condition == foreign || now.Before(f.until)) {
		return *f
	}
	return finding{}
}

// report notes a condition, unless a worse one counts.
func (h *health) report(c condition, now time.Time) {
	if c >= h.at(now).condition {
		h.finding.Store(&finding{c, now.Add(suspicion)})
	}
}

// clear ends the conditions that an answer has disproved.
func (h *health) clear(disproved ...condition) {
	if f := h.finding.Load(); f != nil && slices.Contains(disproved, f.condition) {
		h.finding.CompareAndSwap(f, nil)
	}
}

// rank sorts the list: who is connected, who is connecting, who is full of waits, who is down.
// The leader comes first among equals, then they are as configured. Suspects come last and
// take turns: a call without retries may get no further than the first of them.
func (p *pool) rank(list []*endpoint, l lane, leader string) {
	now := p.clock.Now()
	ranks := make(map[*endpoint]standing, len(list))
	for _, e := range list {
		s := standing{finding: e.health.at(now), rank: 2}
		switch state := e.conn(l).GetState(); {
		case state == connectivity.Ready:
			s.rank = 0
		case e.borrows(l):
			s.rank = 1
		case state == connectivity.TransientFailure, state == connectivity.Shutdown:
			s.rank = 3
		}
		if e.isFull(l) {
			s.rank, s.full = max(s.rank, 2), 1 // a new connection comes sooner than a place
		}
		if e.name != leader {
			s.follower = 1
		}
		ranks[e] = s
	}
	slices.SortStableFunc(list, func(a, b *endpoint) int { return ranks[a].compare(ranks[b]) })
}

// standing is what endpoints are sorted by. Less comes first.
type standing struct {
	finding
	rank, full, follower int
}

func (s standing) compare(other standing) int {
	return cmp.Or(cmp.Compare(s.condition, other.condition), cmp.Compare(s.rank, other.rank), s.until.Compare(other.until),
		cmp.Compare(s.full, other.full), cmp.Compare(s.follower, other.follower))
}
