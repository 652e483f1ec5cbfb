package connlimit

import (
	"container/list"
	"context"
	"crypto/tls"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

const (
	// spared is how many unclaimed connections each group may always keep.
	spared = 16
	// displaced is how many are closed at a time. The new connection keeps its high file
	// number until it is the oldest. So a group of n needs n/displaced high numbers.
	displaced = 8
	// maxClosing is how long the Close of a host's connection may wait for the client.
	maxClosing = 10 * time.Millisecond
)

// Conn is a connection of a Listener. It is unclaimed until a call on it is accepted.
// Without Authorize, calls of gRPC's health and reflection do not count.
type Conn struct {
	net.Conn
	listener *Listener
	claimed  atomic.Bool
	gone     chan struct{}
	markGone func()
	meter    Meter // may be nil

	// These belong to the listener's mutex.
	group  string
	place  *list.Element // in its group, while it is unclaimed
	closed func()        // of the claim
}

// localAddr leads from a gRPC call back to its connection.
type localAddr struct {
	net.Addr
	conn *Conn
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return localAddr{c.Conn.LocalAddr(), c} }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return ClientAddr(c.Conn.RemoteAddr()) }

// ClientAddr is the address to use for a client, in limits and in logs. The client of a Unix socket
// chooses its own name. If that looks like host:port, it counts as unnamed. Otherwise it could pose as any host.
// It never returns nil, which RemoteAddr of a host's connection may do.
func ClientAddr(addr net.Addr) net.Addr {
	if addr == nil {
		return &net.UnixAddr{} // it has no host, and its pointer tells connections apart
	}
	if socket, ok := addr.(*net.UnixAddr); ok && strings.Contains(socket.String(), ":") {
		return &net.UnixAddr{Net: socket.Net, Name: "@"}
	}
	return addr
}

// Of returns the connection of a gRPC call, or nil if it does not come from a Listener.
func Of(ctx context.Context) *Conn {
	if call, ok := grpc.ServerTransportStreamFromContext(ctx).(interface{ Context() context.Context }); ok {
		ctx = call.Context() // an interceptor may have replaced the peer in ctx
	}
	from, ok := peer.FromContext(ctx)
	if !ok {
		return nil
	}
	addr, _ := from.LocalAddr.(localAddr)
	return addr.conn
}

// Group says whose connection this is, as far as that is known. When room runs out, the
// listener closes the oldest unclaimed connections of the largest group. It never closes
// one that has no group.
func (c *Conn) Group(name string) {
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, open := l.mu.open[c]; !open || c.claimed.Load() {
		return
	}
	c.leaveGroup()
	c.join(name)
}

// Host is the address of the other end without its port; "" for a socket of this machine.
func (c *Conn) Host() string {
	host, _, _ := net.SplitHostPort(c.RemoteAddr().String())
	return host
}

// isWrapped reports whether c is more than a socket. Then RemoteAddr may wait for the client,
// as it does with the PROXY protocol. Accept must not call RemoteAddr.
func (c *Conn) isWrapped() bool {
	switch c.Conn.(type) {
	case *net.TCPConn, *net.UnixConn:
		return false
	}
	return true
}

// FindHost does what Listener.GroupByHost has left out for a wrapped connection. It may block.
// Connections of all hosts share a group only while they wait here. If they joined it in Accept,
// a burst from many hosts would look like a flood from one.
func (c *Conn) FindHost() {
	if c.listener.byHost && c.isWrapped() {
		c.Group("from an unknown host")
		c.Group("from " + c.Host())
	}
}

// join needs the listener's mutex.
func (c *Conn) join(name string) {
	groups := c.listener.mu.groups
	if groups[name] == nil {
		groups[name] = list.New()
	}
	c.group, c.place = name, groups[name].PushBack(c)
	if groups[name].Len() > spared {
		c.listener.mu.large[name] = groups[name]
	}
}

// leaveGroup needs the listener's mutex.
func (c *Conn) leaveGroup() {
	if c.place == nil {
		return
	}
	groups := c.listener.mu.groups
	groups[c.group].Remove(c.place)
	if groups[c.group].Len() <= spared {
		delete(c.listener.mu.large, c.group)
	}
	if c.place = nil; groups[c.group].Len() == 0 {
		delete(groups, c.group)
	}
}

// Claim reports whether the connection may carry calls. Until it is claimed, Claim asks
// count, which must not block. The function that count returns is called when the
// connection closes. A nil Conn may carry calls.
func (c *Conn) Claim(count func() (closed func(), ok bool)) bool {
	if c == nil || c.claimed.Load() {
		return true
	}
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, open := l.mu.open[c]; !open || c.claimed.Load() {
		return true
	}
	closed, ok := count()
	if ok {
		c.closed = closed
		c.claimed.Store(true)
		c.leaveGroup()
	}
	return ok
}

// Meter counts the memory of a connection's calls. connmem.Conn describes the methods.
type Meter interface {
	CountCalls(n int64) (open bool)
	HasRoom() bool
	Limit() int64
}

// MeterWith sets the connection's meter. Call it before the first call.
func (c *Conn) MeterWith(meter Meter) { c.meter = meter }

// CountCalls counts calls in or out, and reports whether there is room for them. Without a
// meter, and for a nil Conn, there always is.
func (c *Conn) CountCalls(n int64) (hasRoom bool) {
	return c == nil || c.meter == nil || c.meter.CountCalls(n) && c.meter.HasRoom()
}

// Full reports whether the meter has no room for new work, and then also its limit. c may be nil.
func (c *Conn) Full() (limit int64, full bool) {
	if c == nil || c.meter == nil || c.meter.HasRoom() {
		return 0, false
	}
	return c.meter.Limit(), true
}

// Gone is closed with the connection.
func (c *Conn) Gone() <-chan struct{} { return c.gone }

// GoneAt is Gone of the connection with this LocalAddr. It is nil if that does not come from a Listener.
func GoneAt(local net.Addr) <-chan struct{} {
	if addr, ok := local.(localAddr); ok {
		return addr.conn.gone
	}
	return nil
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.listener.mu.Lock()
	c.forget()
	c.listener.mu.Unlock()
	return CloseSocket(c.Conn)
}

// CloseSocket skips the TLS of a host's listener. Closing that would wait for a client that does
// not read: for 5 s, or without end if it has asked for new keys. Callers may hold a mutex meanwhile.
// If the host has wrapped its TLS, a deadline ends the wait.
func CloseSocket(c net.Conn) error {
	if secured, ok := c.(*tls.Conn); ok {
		c = secured.NetConn()
	}
	if _, plain := c.(*net.TCPConn); plain { // it never waits, and a deadline would show its readers a timeout
		return c.Close()
	}
	closed := make(chan struct{})
	defer close(closed)
	defer time.AfterFunc(maxClosing, func() { interrupt(c, closed) }).Stop()
	return c.Close()
}

// interrupt ends all reads and writes until closed is closed. One deadline is not enough:
// TLS sets a later one before its last write.
func interrupt(c net.Conn, closed <-chan struct{}) {
	for {
		_ = c.SetDeadline(time.Now()) // it fails if c is closed
		select {
		case <-closed:
			return
		case <-time.After(maxClosing):
		}
	}
}

// forget needs the listener's mutex.
func (c *Conn) forget() {
	delete(c.listener.mu.open, c)
	c.markGone()
	c.leaveGroup()
	if c.closed != nil {
		c.closed()
		c.closed = nil
	}
}

// makeRoom forgets up to n unclaimed connections of the largest of some groups, but leaves it keep of
// them. The caller has mu, and must refuse them afterwards.
func (l *Listener) makeRoom(groups map[string]*list.List, n, keep int) (refusals []refusal) {
	var largest *list.List
	for _, group := range groups {
		if largest == nil || group.Len() > largest.Len() {
			largest = group
		}
	}
	for range n {
		if largest == nil || largest.Len() <= keep {
			break
		}
		oldest := largest.Front().Value.(*Conn)
		why := "near the connection limit, and this one has not used a lock yet"
		if l.side { // nothing claims these connections, so it may be in use
			why = "near the connection limit, and this one is the oldest of its host"
		}
		refusals = append(refusals, refusal{oldest.Conn, why + ": look for clients that open too many connections", []any{"group", oldest.group}})
		oldest.forget()
	}
	return refusals
}
