package grpcclient

import (
	"cmp"
	"slices"
)

// rebuild makes the list anew: an endpoint for each address of the configured names, of the leader,
// and of the voters that were reached. It keeps those that exist, and retires all others. p.mu is held.
//
// Only the first call can fail, because all endpoints have the same options.
func (p *pool) rebuild() (err error) {
	if p.mu.closed {
		return nil
	}
	old := p.mu.list
	p.mu.list = nil
	for _, name := range append(slices.Clone(p.mu.configured), p.mu.leader) {
		addrs := p.mu.resolved[name]
		if addrs == nil && name != "" {
			addrs = []string{name}
		}
		for _, addr := range addrs {
			err = cmp.Or(err, p.add(old, name, addr))
		}
	}
	for _, v := range p.mu.voters {
		if v.name != "" {
			err = cmp.Or(err, p.add(old, v.name, v.addr))
		}
	}
	p.retire(slices.DeleteFunc(old, func(e *endpoint) bool { return slices.Contains(p.mu.list, e) }))
	return err
}

func (p *pool) add(old []*endpoint, name, addr string) (err error) {
	if find(p.mu.list, name, addr) != nil {
		return nil
	}
	e := find(old, name, addr)
	if e == nil {
		if e, err = newEndpoint(p.cfg, p.tap, name, addr); err != nil {
			return err
		}
		if old != nil { // otherwise the first call connects
			e.connect()
		}
	}
	p.mu.list = append(p.mu.list, e)
	return nil
}

func find(list []*endpoint, name, addr string) *endpoint {
	if i := slices.IndexFunc(list, func(e *endpoint) bool { return e.name == name && e.addr == addr }); i >= 0 {
		return list[i]
	}
	return nil
}

// follow notes the leader, and returns its endpoints. p.mu is held.
func (p *pool) follow(leader string) (found []*endpoint) {
	if p.mu.leader != leader {
		p.hosts.outdate()
		p.mu.leader = leader
		_ = p.rebuild()
	}
	for _, e := range p.mu.list {
		if e.name == leader {
			e.health.clear(suspect) // but not silent: an instance without a vote may still name an old leader
			found = append(found, e)
		}
	}
	return found
}

// spread notes the addresses behind a name. A name with one address is dialled by name, which
// needs the name server. So if that address already has an endpoint, spread keeps it, too.
func (p *pool) spread(name string, addrs []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(addrs) == 1 {
		addrs = append(slices.DeleteFunc(addrs, func(addr string) bool { return find(p.mu.list, name, addr) == nil }), name)
	}
	p.mu.resolved[name] = addrs
	_ = p.rebuild()
}

// SetEndpoints replaces the endpoints of a client with NoLookup. addrs must not be empty, and
// belongs to the client afterwards. Attempts at other endpoints go on, and the leader stays known.
func (c *Client) SetEndpoints(addrs []string) {
	c.pool.mu.Lock()
	defer c.pool.mu.Unlock()
	c.pool.mu.configured = addrs
	_ = c.pool.rebuild()
}

func (p *pool) isConfigured(e *endpoint) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.listsAddress(e)
}

// listsAddress reports whether the configured endpoints lead to e. p.mu is held.
func (p *pool) listsAddress(e *endpoint) bool {
	return slices.Contains(p.mu.configured, e.name) && (e.addr == e.name || slices.Contains(p.mu.resolved[e.name], e.addr))
}

// retire closes endpoints that nobody uses; the others are closed when their last
// attempt is over. p.mu is held.
func (p *pool) retire(gone []*endpoint) {
	for _, e := range gone {
		e.retired = true
		delete(p.mu.sightings, e)
		if e.users == 0 {
			p.closing.Go(e.close)
		}
	}
}

// replace makes a new endpoint for the address of old. If that works, it takes the place of old,
// and is returned. Attempts at old go on.
func (p *pool) replace(old *endpoint, works func(*endpoint) bool) *endpoint {
	fresh, err := newEndpoint(p.cfg, p.tap, old.name, old.addr)
	if err != nil {
		return nil // the same options have made old
	}
	fresh.users, fresh.retired = 1, true // done closes it, unless it gets into the list
	defer p.done(fresh)
	if !works(fresh) {
		return nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.mu.list, old)
	if i < 0 { // it is retired or closed already
		return nil
	}
	p.mu.list[i], fresh.retired = fresh, false
	p.retire([]*endpoint{old})
	return fresh
}
