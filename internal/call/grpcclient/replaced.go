package grpcclient

import (
	"errors"
	"time"
)

// ErrClusterReplaced is client.ErrClusterReplaced.
var ErrClusterReplaced = errors.New("another cluster has replaced the one that this client works with")

// replacedAfter is how long only another cluster must answer. A wrong DNS entry may last a while.
const replacedAfter = time.Minute

// sighting is an unbroken series of answers that one endpoint has given for another cluster.
type sighting struct {
	cluster     string
	first, last time.Time
}

// noteCluster takes in for which cluster e has answered; "" if it has not. p.mu is held.
func (p *pool) noteCluster(e *endpoint, cluster string) {
	switch cluster {
	case "":
		delete(p.mu.sightings, e)
	case p.mu.cluster:
		p.mu.sightings = nil
	default:
		s, now := p.mu.sightings[e], p.clock.Now()
		if s.cluster != cluster {
			s = sighting{cluster: cluster, first: now}
		}
		if s.last = now; p.mu.sightings == nil {
			p.mu.sightings = map[*endpoint]sighting{}
		}
		p.mu.sightings[e] = s
	}
}

// isReplaced reports whether each configured address has answered for the same other cluster for
// replacedAfter, and nobody for the client's own.
func (p *pool) isReplaced() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	var other string
	for _, e := range p.mu.list {
		if !p.listsAddress(e) {
			continue
		}
		s := p.mu.sightings[e]
		if s.last.Sub(s.first) < replacedAfter || other != "" && other != s.cluster {
			return false
		}
		other = s.cluster
	}
	return other != ""
}
