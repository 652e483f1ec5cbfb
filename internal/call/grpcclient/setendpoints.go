package grpcclient

import (
	"slices"
)

// SetEndpoints replaces the endpoints of a client with NoLookup. addrs must not be empty, and
// belongs to the client afterwards. Attempts at other endpoints go on, and the leader stays known.
func (c *Client) SetEndpoints(addrs []string) {
	p := c.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed || slices.Equal(addrs, *p.hosts.all.Load()) {
		return
	}
	p.hosts.all.Store(&addrs)
	var kept, gone []*endpoint
	for _, e := range p.mu.list {
		if e.name == p.mu.leader || slices.Contains(addrs, e.name) {
			kept = append(kept, e)
		} else {
			gone = append(gone, e)
		}
	}
	for _, addr := range addrs {
		if slices.ContainsFunc(kept, func(e *endpoint) bool { return e.name == addr }) {
			continue
		}
		if e, err := newEndpoint(p.cfg, p.tap, addr, addr); err == nil { // New has validated these options
			kept = append(kept, e)
			e.connect()
		}
	}
	p.mu.list = kept
	p.retire(gone)
}
