package instance

import (
	"bytes"
	"context"
	"net"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/guard"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

// tunnels carry the calls of instances, as gRPC inside peer streams. Only instances can open one,
// so the server checks no permissions. It is that server's net.Listener.
type tunnels struct {
	own     address
	locks   client.Client
	service *lockservice.Service
	server  *grpc.Server
	conns   chan net.Conn
	open    context.Context
	stop    context.CancelFunc
}

func openTunnels(in *Instance) (_ *tunnels, err error) {
	t := &tunnels{own: address(in.address()), conns: make(chan net.Conn)}
	if t.locks, err = in.dialThroughTunnels(); err != nil {
		return nil, err
	}
	t.open, t.stop = context.WithCancel(context.Background())
	t.service = lockservice.New(lockservice.Config{
		Shared: in.cfg.Shared, Tunnel: true,
		Backend: nodeBackend{in: in}, Cluster: in.ClusterID, Logger: in.log, Gate: guard.NewGate(nil, in.cfg.Audit),
		Leader: func() (string, string) {
			if !in.currentState().seat.serves() {
				return "", "" // a name would say that it can pass calls on
			}
			name, _ := in.Leader()
			return name, in.addressOf(name)
		},
	})
	t.server = lockservice.NewServer(t.service, nil)
	t.service.RegisterStream(t.server)
	in.life.Go("serve instances", func() { _ = t.server.Serve(t) }) // only close ends it
	return t, nil
}

func (in *Instance) dialTunnel(ctx context.Context, addr string) (net.Conn, error) {
	if addr == in.address() {
		return in.tunnels.dialOwn(ctx)
	}
	question := in.message()
	question.Tunnel = true
	s, _, err := in.dial(ctx, addr, question)
	if err != nil {
		return nil, err
	}
	return &tunnel{PeerStream: s, local: address(in.address()), remote: address(addr), closed: func() {}}, nil
}

// dialOwn connects in memory, so that a call on the leader makes no network hop.
func (t *tunnels) dialOwn(ctx context.Context) (net.Conn, error) {
	here, there := net.Pipe()
	select {
	case t.conns <- there:
		return here, nil
	case <-t.open.Done():
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// follow points the host's client at the voters. Without any, this instance says why.
func (t *tunnels) follow(k *knowledge) {
	var addrs []string
	for _, s := range k.view.Seats {
		if s.Voter && s.Address != "" {
			addrs = append(addrs, s.Address)
		}
	}
	if len(addrs) == 0 || k.seat != nil {
		addrs = append(addrs, k.Address)
	}
	t.locks.(interface{ SetEndpoints([]string) }).SetEndpoints(addrs)
}

// serve returns when the server is done with a stream.
func (t *tunnels) serve(s raftlock.PeerStream, from string) {
	ctx, closed := context.WithCancel(t.open)
	defer closed()
	select {
	case t.conns <- &tunnel{PeerStream: s, local: t.own, remote: address(from), closed: closed}:
		<-ctx.Done()
	case <-ctx.Done():
	}
	_ = s.Close() // the server may still wait for its first bytes
}

func (t *tunnels) Accept() (net.Conn, error) {
	select {
	case conn := <-t.conns:
		return conn, nil
	case <-t.open.Done():
		return nil, net.ErrClosed
	}
}

func (t *tunnels) Addr() net.Addr { return t.own }

func (t *tunnels) Close() error {
	t.stop()
	return nil
}

// drain sends the waits of other instances to another member.
func (t *tunnels) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second/2)
	defer cancel()
	_ = t.service.Drain(ctx) // the node fails the calls that are late
}

func (t *tunnels) close() error {
	t.stop()
	t.server.Stop()
	return t.locks.Close()
}

// tunnel is a peer stream as a net.Conn. It has no deadlines: the transport breaks a silent stream.
type tunnel struct {
	raftlock.PeerStream
	local, remote address
	unread        []byte
	closed        func()
}

func (t *tunnel) Read(to []byte) (_ int, err error) {
	for len(t.unread) == 0 {
		if t.unread, err = t.Recv(); err != nil {
			return 0, err
		}
	}
	n := copy(to, t.unread)
	t.unread = t.unread[n:]
	return n, nil
}

func (t *tunnel) Write(b []byte) (int, error) {
	if err := t.Send(bytes.Clone(b)); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (t *tunnel) Close() error {
	defer t.closed()
	return t.PeerStream.Close()
}

func (t *tunnel) LocalAddr() net.Addr            { return t.local }
func (t *tunnel) RemoteAddr() net.Addr           { return t.remote }
func (*tunnel) SetDeadline(time.Time) error      { return nil }
func (*tunnel) SetReadDeadline(time.Time) error  { return nil }
func (*tunnel) SetWriteDeadline(time.Time) error { return nil }

type address string

func (address) Network() string  { return "tunnel" }
func (a address) String() string { return string(a) }
