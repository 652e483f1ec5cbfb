package grpcclient

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"
)

// lookupFunc finds the addresses of a host.
type lookupFunc func(ctx context.Context, host string) ([]string, error)

// hosts are the configured endpoints by name, and the addresses behind them. A
// name with one address stays a name, which is looked up at each connect; one
// with several is several endpoints.
type hosts struct {
	lookup lookupFunc
	limit  time.Duration // of a look-up
	found  func(name string, addrs []string)
	names  []string // the endpoints that are names, and not addresses

	mu struct {
		sync.Mutex
		done    bool // there was a look-up
		closed  bool
		running chan struct{}      // closed when the look-up that runs is over; nil without one
		cancel  context.CancelFunc // ends that look-up
		asked   time.Time          // when the last one began
	}
}

// lookupInterval is how soon names are looked up again, at the earliest. That happens while
// calls fail. It also happens during a wait, if a member is down, silent or cut off.
const lookupInterval = 5 * time.Second

func newHosts(cfg *Config, found func(name string, addrs []string)) *hosts {
	h := &hosts{lookup: net.DefaultResolver.LookupHost, limit: cfg.DialTimeout, found: found}
	for _, name := range cfg.Endpoints {
		host, _, _ := net.SplitHostPort(name)
		if _, err := netip.ParseAddr(host); err != nil && !cfg.NoLookup {
			h.names = append(h.names, name)
		}
	}
	return h
}

// SetLookup replaces DNS. Call it before the first call.
func (c *Client) SetLookup(lookup func(ctx context.Context, host string) ([]string, error)) {
	c.pool.hosts.lookup = lookup
}

// outdate allows the next look-up at once. A new leader may mean that instances are being replaced.
func (h *hosts) outdate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.asked = time.Time{}
}

// lookUp looks up the names that need it, all at once, and hands on the addresses
// of those that were found. All callers wait for the first look-up. Later ones are made
// only if asked for, and not too often.
//
// A look-up runs in the background, for limit at most. A caller waits half of its time at
// most: members may answer although a name server does not.
func (h *hosts) lookUp(ctx context.Context, again bool) {
	over := h.begin(again)
	if over == nil {
		return
	}
	if deadline, ok := ctx.Deadline(); ok {
		half, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
		ctx = half
	}
	select {
	case <-over:
	case <-ctx.Done():
	}
}

// begin starts a look-up if one is due. It returns what the caller should wait for, nil if
// there is nothing.
func (h *hosts) begin(again bool) <-chan struct{} {
	if len(h.names) == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case h.mu.running != nil && !h.mu.done:
		return h.mu.running
	case h.mu.running != nil, h.mu.closed, h.mu.done && (!again || time.Since(h.mu.asked) < lookupInterval):
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), h.limit)
	over := make(chan struct{})
	h.mu.running, h.mu.cancel, h.mu.asked = over, cancel, time.Now()
	go func() {
		defer close(over)
		defer cancel()
		var all sync.WaitGroup
		for _, name := range h.names {
			all.Go(func() { h.ask(ctx, name) })
		}
		all.Wait()
		h.mu.Lock()
		defer h.mu.Unlock()
		h.mu.running, h.mu.done = nil, true
	}()
	return over
}

// close ends the look-up that runs, and allows no other.
func (h *hosts) close() {
	h.mu.Lock()
	h.mu.closed = true
	running, cancel := h.mu.running, h.mu.cancel
	h.mu.Unlock()
	if running != nil {
		cancel()
		<-running
	}
}

// ask hands on the addresses of a name, unless they cannot be told now.
func (h *hosts) ask(ctx context.Context, name string) {
	host, port, _ := net.SplitHostPort(name)
	found, err := h.lookup(ctx, host)
	if err != nil || len(found) == 0 {
		return
	}
	addrs := make([]string, len(found))
	for i, ip := range found {
		addrs[i] = net.JoinHostPort(ip, port)
	}
	slices.Sort(addrs)
	h.found(name, slices.Compact(addrs))
}

// FaultOfAddress says what keeps an address from being dialled, "" if nothing
// does.
func FaultOfAddress(address string) string {
	host, port, err := net.SplitHostPort(address)
	switch {
	case err != nil:
		return "must be host:port"
	case host == "":
		return "must be host:port, and has no host"
	}
	if number, err := strconv.ParseUint(port, 10, 16); err != nil || number == 0 {
		return "must be host:port, with a port from 1 to 65535"
	}
	return ""
}
