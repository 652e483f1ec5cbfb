package testcluster

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// requestLatency is how long a request takes before it is sent.
	requestLatency = time.Millisecond
	// A connection buffers bufferedChunks writes of up to chunkSize bytes in each direction.
	bufferedChunks, chunkSize = 64, 8 << 10
)

// httpNetwork connects the processes of a scenario, and its test.
type httpNetwork struct {
	hosts sync.Map // of *httpHost, by host and port
}

// httpAddr is the address of a host. Package http puts it into the context of each request.
type httpAddr struct {
	hostPort string
	process  *Process // nil for the test
	// testGone is nil, except at the server's end of a connection from the test. It is set when that closes it.
	testGone *atomic.Bool
}

func (httpAddr) Network() string  { return "tcp" }
func (a httpAddr) String() string { return a.hostPort }

// httpHost is one end of the network, and its net.Listener.
type httpHost struct {
	network  *httpNetwork
	addr     httpAddr
	machine  *machine
	client   *http.Client
	incoming chan net.Conn

	life, listening      context.Context
	close, stopListening context.CancelFunc
}

func (n *httpNetwork) add(addr httpAddr, m *machine) *httpHost {
	h := &httpHost{network: n, addr: addr, machine: m, incoming: make(chan net.Conn)}
	h.life, h.close = context.WithCancel(context.Background())
	h.listening, h.stopListening = context.WithCancel(h.life)
	h.client = &http.Client{Transport: httpTransport{&http.Transport{DialContext: h.dial}}}
	n.hosts.Store(addr.hostPort, h)
	return h
}

func (h *httpHost) Addr() net.Addr { return h.addr }

func (h *httpHost) Close() error {
	h.stopListening()
	return nil
}

func (h *httpHost) Accept() (net.Conn, error) {
	select {
	case conn := <-h.incoming:
		return conn, nil
	case <-h.listening.Done():
		return nil, net.ErrClosed
	}
}

// dial waits until the server accepts, so a process that is still starting refuses nobody.
func (h *httpHost) dial(ctx context.Context, network, address string) (net.Conn, error) {
	failed := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: httpAddr{hostPort: address}, Err: err}
	}
	found, ok := h.network.hosts.Load(address)
	if !ok {
		return failed(fmt.Errorf("testcluster: no process has this address: %w", syscall.EHOSTUNREACH))
	}
	server := found.(*httpHost)
	if !h.reaches(ctx, server) || server.listening.Err() != nil {
		return failed(cmp.Or(ctx.Err(), error(syscall.ECONNREFUSED)))
	}
	clientEnd, clientRelay := net.Pipe()
	serverEnd, serverRelay := net.Pipe()
	local := server.addr
	if h.addr.process == nil {
		local.testGone = new(atomic.Bool)
	}
	select {
	case server.incoming <- httpConn{serverEnd, local, h.addr, true}:
	case <-server.listening.Done():
		return failed(syscall.ECONNREFUSED)
	case <-ctx.Done():
		return failed(ctx.Err())
	}
	go h.relay(clientRelay, server, serverRelay, func() bool { return false })
	go server.relay(serverRelay, h, clientRelay, func() bool { return h.machine.dropsAnswers() || server.machine.dropsAnswers() })
	return httpConn{clientEnd, h.addr, local, false}, nil
}

// reaches waits while either host is paused or cut off. It reports false if a host or ctx ends meanwhile.
func (h *httpHost) reaches(ctx context.Context, other *httpHost) bool {
	for {
		_, blocked := h.machine.open()
		if blocked == nil {
			_, blocked = other.machine.open()
		}
		if blocked == nil {
			return true
		}
		select {
		case <-blocked:
			continue
		case <-h.life.Done():
		case <-other.life.Done():
		case <-ctx.Done():
		}
		return false
	}
}

// relay carries one direction of a connection, from h to peer. As with TCP, bytes arrive late
// after a cut, and what was written before a graceful exit still arrives.
func (h *httpHost) relay(from net.Conn, peer *httpHost, to net.Conn, lost func() bool) {
	defer context.AfterFunc(h.life, func() { _ = from.Close() })() // a pipe has no error
	defer context.AfterFunc(peer.life, func() { _ = to.Close() })()
	chunks := make(chan []byte, bufferedChunks)
	go readChunks(from, chunks)
	for chunk := range chunks {
		if !h.reaches(context.Background(), peer) || lost() {
			_, _ = from.Close(), to.Close()
		}
		_, _ = to.Write(chunk) // if that end is closed, the other direction closes this one
	}
	h.reaches(context.Background(), peer)
	_ = to.Close()
}

func readChunks(from net.Conn, chunks chan<- []byte) {
	defer close(chunks)
	buffer := make([]byte, chunkSize)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		chunks <- bytes.Clone(buffer[:n])
	}
}

// httpTransport lets virtual time pass in a loop of requests. The bytes themselves take no time:
// package http holds a mutex while it reads a body, and whoever waits for that stops virtual time.
type httpTransport struct{ *http.Transport }

func (t httpTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	time.Sleep(requestLatency)
	return t.Transport.RoundTrip(r)
}

type httpConn struct {
	net.Conn
	local, remote httpAddr
	accepted      bool // it is the server's end
}

// Write ends a request for CheckLocks, because the next one on this connection has the same goroutine.
func (c httpConn) Write(data []byte) (int, error) {
	if c.accepted && c.local.process != nil {
		c.local.process.scenario.forgetReads()
	}
	return c.Conn.Write(data)
}

func (c httpConn) Close() error {
	if c.remote.testGone != nil {
		c.remote.testGone.Store(true)
	}
	return c.Conn.Close()
}

func (c httpConn) LocalAddr() net.Addr  { return c.local }
func (c httpConn) RemoteAddr() net.Addr { return c.remote }
