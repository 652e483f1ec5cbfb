package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/internal/base/clock"
)

// endpoints are all places where the cluster may be met, and what answers have
// told about it: its id, its leader.
type endpoints struct {
	cfg   *Config
	tap   *wiretap
	clock clock.Clock
	begun time.Time
	hosts *hosts

	mu struct {
		sync.Mutex
		list    []*endpoint
		leader  string // as last heard, a name; "" when unknown
		cluster string // the id that is pinned; "" before the first answer
		teacher string // the endpoint that told it
		closed  bool

		reconnected int64 // when reconnect last ran, by the pool's clock
	}
	// closing is for endpoints that are given up. gRPC may take seconds to close a
	// connection whose other side reads nothing, and no call shall wait for that.
	closing sync.WaitGroup
}

const (
	// wakeInterval is how often at most a dead endpoint's reconnecting is hurried.
	wakeInterval = 100 * time.Millisecond
	// suspicion is how long an endpoint comes last that let a call run out of
	// time, or said that it cannot serve: one that is cut off from the others
	// keeps each call for seconds.
	suspicion = 10 * time.Second
)

// newEndpoints makes the endpoints of a configuration. Each name is one endpoint
// until it has been looked up.
func newEndpoints(cfg *Config, tap *wiretap, lookup lookupFunc) (*endpoints, error) {
	p := &endpoints{cfg: cfg, tap: tap}
	p.begun = p.clock.Now()
	p.hosts = newHosts(cfg.Endpoints, lookup)
	if cfg.NoLookup {
		p.hosts.names = nil
	}
	for _, name := range cfg.Endpoints {
		if slices.ContainsFunc(p.mu.list, func(e *endpoint) bool { return e.name == name }) {
			continue
		}
		e, err := newEndpoint(cfg, tap, name, name)
		if err != nil {
			p.close()
			return nil, err
		}
		p.mu.list = append(p.mu.list, e)
	}
	return p, nil
}

// choose returns the endpoints in the order in which a call should try them. It
// waits, no longer than ctx and the time of one attempt to connect, until one of
// them is connected or none can be. With itself set only configured endpoints
// count, the leader like any other.
func (p *endpoints) choose(ctx context.Context, l lane, itself, again bool) []*endpoint {
	p.hosts.lookUp(ctx, p.clock, p.cfg.DialTimeout, again, p.spread)
	list := p.snapshot()
	for _, e := range list {
		e.connect()
	}
	if !slices.ContainsFunc(list, func(e *endpoint) bool { return e.ready(l) }) {
		p.settle(ctx, list, l, 0) // a spare is enough here: pick waits for a better one
	}
	leader := p.leader()
	if itself {
		leader = ""
		list = slices.DeleteFunc(list, func(e *endpoint) bool { return !p.hosts.configured(e.name) })
	}
	p.rank(list, l, leader)
	return list
}

// lookUpBehind starts a look-up for later calls, if one is due. Calls that are never
// repeated would otherwise stay with the old addresses for good.
func (p *endpoints) lookUpBehind() { p.hosts.begin(p.clock, p.cfg.DialTimeout, true, p.spread) }

// beginningWith is choose for a call whose first attempt is under way at e.
func (p *endpoints) beginningWith(e *endpoint, l lane) []*endpoint {
	others := slices.DeleteFunc(p.snapshot(), func(other *endpoint) bool { return other == e })
	p.rank(others, l, p.leader())
	return slices.Insert(others, 0, e)
}

// after is choose for a wait that was interrupted at e. Equals take turns: first those that
// were next, and e last.
func (p *endpoints) after(ctx context.Context, e *endpoint, next []*endpoint, l lane) []*endpoint {
	turn := func(other *endpoint) int {
		if i := slices.Index(next, other); i >= 0 {
			return i
		}
		if other == e {
			return len(next) + 1
		}
		return len(next)
	}
	list := p.choose(ctx, l, false, false)
	slices.SortStableFunc(list, func(a, b *endpoint) int { return cmp.Compare(turn(a), turn(b)) })
	p.rank(list, l, "")
	return list
}

func (p *endpoints) snapshot() []*endpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.mu.list)
}

// settle waits until one of the list is connected, or all have failed to. A connection that
// breaks just after its handshake is idle again, and gRPC leaves it so. settle starts it anew
// after a pause, so that it does not flood a member that ends every connection.
// After patience, a spare that is up counts as connected.
func (p *endpoints) settle(ctx context.Context, list []*endpoint, l lane, patience time.Duration) {
	ctx, cancel := p.clock.WithTimeout(ctx, p.cfg.DialTimeout)
	defer cancel()
	for begun := p.clock.Now(); ctx.Err() == nil; {
		round := wakeInterval
		if slices.ContainsFunc(list, func(e *endpoint) bool { return e.borrows(l) }) {
			round = min(round, patience-p.clock.Now().Sub(begun))
		}
		if round <= 0 || !p.awaitChange(ctx, list, l, round) {
			return
		}
	}
}

// awaitChange is one round of settle. It reports false, at once, if there is nothing to wait for.
func (p *endpoints) awaitChange(ctx context.Context, list []*endpoint, l lane, limit time.Duration) (waited bool) {
	var watched sync.WaitGroup
	defer watched.Wait()
	round, stop := p.clock.WithTimeout(ctx, limit)
	defer stop()
	for _, e := range list {
		state := e.conn(l).GetState()
		if state == connectivity.Ready {
			return false
		}
		if state == connectivity.Idle || state == connectivity.Connecting {
			waited = true
			watched.Go(func() {
				if !e.conn(l).WaitForStateChange(round, state) && errors.Is(round.Err(), context.DeadlineExceeded) {
					e.conn(l).Connect()
				}
				stop()
			})
		}
	}
	if waited {
		<-round.Done()
	}
	return waited
}

// rank sorts the list: who is connected, who is connecting, who is full of waits, who is down.
// The leader comes first among equals, then they are as configured. Suspects come last and
// take turns: a call without retries may get no further than the first of them.
func (p *endpoints) rank(list []*endpoint, l lane, leader string) {
	now := p.since()
	ranks := make(map[*endpoint]standing, len(list))
	for _, e := range list {
		s := standing{rank: 2}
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
		if until := e.suspectUntil.Load(); now < until {
			s.suspectUntil = until
			s.rank += 10
		}
		if now < e.silentUntil.Load() {
			s.rank += 10
		}
		if e.alien.Load() {
			s.rank += 30
		}
		ranks[e] = s
	}
	slices.SortStableFunc(list, func(a, b *endpoint) int { return ranks[a].compare(ranks[b]) })
}

// standing is what endpoints are sorted by, field by field. Less comes first.
type standing struct{ rank, suspectUntil, full, follower int64 }

func (s standing) compare(other standing) int {
	return cmp.Or(cmp.Compare(s.rank, other.rank), cmp.Compare(s.suspectUntil, other.suspectUntil),
		cmp.Compare(s.full, other.full), cmp.Compare(s.follower, other.follower))
}

// hurry has endpoints that are down try again to connect, instead of waiting for
// their turn: a call has failed.
func (p *endpoints) hurry() {
	now := p.since()
	for _, e := range p.snapshot() {
		last := e.woken.Load()
		if now-last < int64(wakeInterval) || !e.woken.CompareAndSwap(last, now) {
			continue
		}
		for _, conn := range e.conns {
			if conn.GetState() == connectivity.TransientFailure {
				conn.ResetConnectBackoff()
			}
		}
	}
}

// suspect has an endpoint come last for a while.
func (p *endpoints) suspect(e *endpoint) { e.suspectUntil.Store(p.since() + int64(suspicion)) }

func (p *endpoints) isSilent(e *endpoint) bool { return p.since() < e.silentUntil.Load() }

// foundSilent has an endpoint come after the other suspects for a while. One call that is
// too short for any member makes all of them suspect.
func (p *endpoints) foundSilent(e *endpoint) {
	p.suspect(e)
	e.silentUntil.Store(p.since() + int64(suspicion))
}

// since is the time since the client was made, never 0.
func (p *endpoints) since() int64 { return p.sinceAt(p.clock.Now()) }

func (p *endpoints) sinceAt(now time.Time) int64 {
	return int64(now.Sub(p.begun)) + int64(wakeInterval)
}

// use holds an endpoint open for an attempt; done lets go of it. It reports
// false when the endpoint is closed.
func (p *endpoints) use(e *endpoint) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed || e.retired && e.users == 0 {
		return false
	}
	e.users++
	return true
}

func (p *endpoints) done(e *endpoint) {
	p.mu.Lock()
	e.users--
	last, closed := e.retired && e.users == 0, p.mu.closed
	if last && !closed {
		p.closing.Go(e.close)
	}
	p.mu.Unlock()
	if last && closed {
		e.close() // the client's Close waits for this call
	}
}

// heard takes in what the headers of an answer say, and reports why the answer
// must not be believed, "" if nothing speaks against it.
func (p *endpoints) heard(e *endpoint, cluster, leader string) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if cluster != "" && p.mu.cluster == "" {
		p.mu.cluster, p.mu.teacher = cluster, e.label()
	}
	alien := cluster != "" && cluster != p.mu.cluster
	e.alien.Store(alien)
	if alien {
		return fmt.Sprintf("it belongs to cluster %q, and this client works with cluster %q, which it met at %s; "+
			"if that cluster was replaced, restart this program or call Dial again",
			printable(cluster, maxShown), p.mu.cluster, p.mu.teacher)
	}
	if leader != "" && leader != p.mu.leader && faultOfAddress(leader) == "" {
		p.follow(leader)
	}
	return ""
}

// addressed returns the context of an attempt, which says what cluster it is for.
func (p *endpoints) addressed(ctx context.Context) context.Context {
	p.mu.Lock()
	defer p.mu.Unlock()
	return metadata.AppendToOutgoingContext(ctx, clusterHeader, p.mu.cluster)
}

// maxShown is how much of what a server says goes into an error.
const maxShown = 256

// at returns the endpoints of an address that an answer has named, and makes one
// if there is none.
func (p *endpoints) at(address string) []*endpoint {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed || faultOfAddress(address) != "" {
		return nil
	}
	p.follow(address)
	var found []*endpoint
	for _, e := range p.mu.list {
		if e.name == address {
			found = append(found, e)
		}
	}
	return found
}

// follow notes a new leader. One that was not configured gets an endpoint, and
// the one before it, if that was not configured either, goes. p.mu is held.
func (p *endpoints) follow(leader string) {
	p.mu.leader = leader
	if p.mu.closed {
		return
	}
	known := false
	var kept, gone []*endpoint
	for _, e := range p.mu.list {
		if e.name == leader {
			known = true
			e.trust() // whatever it was, it leads now
		}
		if e.name == leader || p.hosts.configured(e.name) {
			kept = append(kept, e)
		} else {
			gone = append(gone, e)
		}
	}
	if !known {
		e, err := newEndpoint(p.cfg, p.tap, leader, leader)
		if err != nil {
			return // the options fit the other addresses: it cannot but fit
		}
		kept = append(kept, e)
		e.connect()
	}
	p.mu.list = kept
	p.retire(gone)
}

// retire closes endpoints that nobody uses; the others are closed when their last
// attempt is over. p.mu is held.
func (p *endpoints) retire(gone []*endpoint) {
	for _, e := range gone {
		e.retired = true
		if e.users == 0 {
			p.closing.Go(e.close)
		}
	}
}

// replace makes a new endpoint for the address of old. If that works, it takes the place of old,
// and is returned. Attempts at old go on.
func (p *endpoints) replace(old *endpoint, works func(*endpoint) bool) *endpoint {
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

// spread replaces the endpoints of a name by one for each address behind it. A name with one
// address is dialled by name, which needs the name server. So if that address already has an
// endpoint, spread keeps it, too.
func (p *endpoints) spread(name string, addrs []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.closed {
		return
	}
	place := slices.IndexFunc(p.mu.list, func(e *endpoint) bool { return e.name == name })
	old := map[string]*endpoint{}
	p.mu.list = slices.DeleteFunc(slices.Clone(p.mu.list), func(e *endpoint) bool {
		if e.name == name {
			old[e.addr] = e
		}
		return e.name == name
	})
	if len(addrs) == 1 {
		addrs = append(slices.DeleteFunc(addrs, func(addr string) bool { return old[addr] == nil }), name)
	}
	var now []*endpoint
	for _, addr := range addrs {
		e, err := old[addr], error(nil)
		if e == nil {
			e, err = newEndpoint(p.cfg, p.tap, name, addr)
		}
		if err == nil { // the options fit the name itself: an address cannot but fit
			now = append(now, e)
		}
		delete(old, addr)
	}
	p.mu.list = slices.Insert(p.mu.list, max(place, 0), now...)
	p.retire(slices.Collect(maps.Values(old)))
}

func (p *endpoints) leader() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.leader
}

// connected reports whether any connection is up.
func (p *endpoints) connected() bool {
	return slices.ContainsFunc(p.snapshot(), func(e *endpoint) bool { return e.ready(laneCalls) || e.ready(laneUrgent) })
}

// close closes all connections, also those that are in use.
func (p *endpoints) close() {
	p.mu.Lock()
	list := p.mu.list
	p.mu.list, p.mu.closed = nil, true
	for _, e := range list {
		p.closing.Go(e.close)
	}
	p.mu.Unlock()
	p.hosts.close()
	p.closing.Wait()
}

// label names an endpoint in an error.
func (e *endpoint) label() string {
	if e.addr == e.name {
		return e.name
	}
	return e.name + " (" + e.addr + ")"
}
