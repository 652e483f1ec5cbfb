package testcluster

import (
	"context"
	"net"
	"sync"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/cluster/peers"
	"github.com/raftlock/raftlock/internal/testutil/memnet"
)

// Pause freezes member i, like SIGSTOP, until Resume or Crash is called. The member processes,
// sends and writes nothing, and its timers do not fire. Calls to it block, and messages to it are
// queued. Pause fails the test if the member is down.
func (c *Cluster) Pause(i int) {
	c.tb.Helper()
	if c.beforeFault("Pause") && c.node(i) != nil {
		c.members.list()[i].warp.Pause()
	}
}

// Resume unfreezes member i. Its overdue timers fire, and it receives the queued messages. Resume
// does nothing if the member is not paused.
func (c *Cluster) Resume(i int) {
	if c.isAlive("Resume") {
		c.members.list()[i].warp.Resume()
	}
}

// SkewRate makes member i's clock gain ppm microseconds per second, or lose time if ppm is
// negative. Real clocks drift by at most 500 ppm. The drift continues after Restart. SkewRate(i, 0)
// stops it, but keeps the accumulated offset.
func (c *Cluster) SkewRate(i int, ppm float64) {
	if c.isAlive("SkewRate") {
		c.watch.skewed(ppm)
		c.members.list()[i].warp.SkewRate(ppm)
	}
}

// awake returns member i, nil when it is down or paused.
func (c *Cluster) awake(i int) *raftlock.Node {
	if c.members.list()[i].warp.Paused() {
		return nil
	}
	return c.running(i)
}

// process is one run of a member, seen from outside: a Pause holds up what goes
// in and out, until it ends or the member does.
type process struct {
	clock clock.Clock
	gone  <-chan struct{} // closed when the member is crashed
	kill  func()          // closes gone, so a write that hangs ends with an error; it may be called again
}

func newProcess(own clock.Clock) process {
	gone := make(chan struct{})
	return process{own, gone, sync.OnceFunc(func() { close(gone) })}
}

// write waits while the process is paused, and then as long as a disk takes for a write.
func (p process) write(disk *faults) error {
	if !p.waitWhilePaused() {
		return raftlock.ErrClosed
	}
	return disk.meet(p.gone)
}

// waitWhilePaused waits while the member is paused, and reports whether it goes on.
func (p process) waitWhilePaused() bool {
	p.clock.Await(p.gone)
	select {
	case <-p.gone:
		return false
	default:
		return true
	}
}

// nic is the member's way to the network.
type nic struct {
	*memnet.Transport
	process process
}

// Serve implements raftlock.Transport.
func (n nic) Serve(accept func(raftlock.PeerStream)) error {
	return n.Transport.Serve(func(s raftlock.PeerStream) { accept(socket{s, peers.GuardOf(s), n.process}) })
}

// Dial implements raftlock.Transport.
func (n nic) Dial(ctx context.Context, addr string) (raftlock.PeerStream, error) {
	if !n.process.waitWhilePaused() {
		return nil, net.ErrClosed
	}
	s, err := n.Transport.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return socket{s, peers.GuardOf(s), n.process}, nil
}

// socket is one of its streams. The machine's buffers take what comes during a
// pause.
type socket struct {
	raftlock.PeerStream
	peers.Guard
	process process
}

// Send implements raftlock.PeerStream.
func (s socket) Send(frame []byte) error {
	if !s.process.waitWhilePaused() {
		return net.ErrClosed
	}
	return s.PeerStream.Send(frame)
}

// Recv implements raftlock.PeerStream.
func (s socket) Recv() ([]byte, error) {
	frame, err := s.PeerStream.Recv()
	if !s.process.waitWhilePaused() {
		return nil, net.ErrClosed
	}
	return frame, err
}

// stoppable is where a member listens for clients.
type stoppable struct {
	net.Listener
	process process
}

// Accept implements net.Listener.
func (l stoppable) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return clientConn{conn, l.process}, nil
}

// clientConn is a connection of a client at its member.
type clientConn struct {
	net.Conn
	process process
}

// Read implements net.Conn.
func (c clientConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if !c.process.waitWhilePaused() {
		return 0, net.ErrClosed
	}
	return n, err
}

// Write implements net.Conn.
func (c clientConn) Write(b []byte) (int, error) {
	if !c.process.waitWhilePaused() {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}
