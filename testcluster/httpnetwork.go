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
	hosts  sync.Map // of *httpHost, by host and port
	count  atomic.Uint32
	addrs  sync.Map // of httpAddr, by *net.TCPAddr
	refuse func(who string, err error)
}

// httpAddrOf returns the zero value unless addr is one of a scenario. Servers show nothing else of a
// connection to their handlers.
func httpAddrOf(addr any) httpAddr {
	tcp, ok := addr.(*net.TCPAddr)
	if !ok {
		return httpAddr{}
	}
	for _, s := range runningScenarios.Range {
		if found, ok := s.(*Scenario).network.addrs.Load(tcp); ok {
			return found.(httpAddr)
		}
	}
	return httpAddr{}
}

// register gives addr a pointer of its own.
func (n *httpNetwork) register(addr httpAddr) httpAddr {
	addr.TCPAddr = new(*addr.TCPAddr)
	n.addrs.Store(addr.TCPAddr, addr)
	return addr
}

// httpAddr is the address of a host. Package http puts it into the context of each request.
type httpAddr struct {
	*net.TCPAddr
	process *Process // nil for the test
	// testGone is nil, except at the server's end of a connection from the test. It is set when that closes it.
	testGone *atomic.Bool
}

// httpHost is one end of the network, and its net.Listener.
type httpHost struct {
	network  *httpNetwork
	name     string
	addr     httpAddr
	machine  *machine
	client   *http.Client
	incoming chan net.Conn

	life, listening      context.Context
	close, stopListening context.CancelFunc
}

// add takes the addresses from 240.0.0.0/8, which no network routes. p is nil for the test.
func (n *httpNetwork) add(name string, p *Process, m *machine) *httpHost {
	i := n.count.Add(1) - 1
	addr := n.register(httpAddr{TCPAddr: &net.TCPAddr{IP: net.IPv4(240, byte(i>>16), byte(i>>8), byte(i)), Port: 80}, process: p})
	h := &httpHost{network: n, name: name, addr: addr, machine: m, incoming: make(chan net.Conn)}
	h.life, h.close = context.WithCancel(context.Background())
	h.listening, h.stopListening = context.WithCancel(h.life)
	h.client = &http.Client{Transport: httpTransport{&http.Transport{DialContext: h.dial}}}
	n.hosts.Store(addr.String(), h)
	return h
}

func (h *httpHost) Addr() net.Addr { return h.addr.TCPAddr }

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
	found, ok := h.network.hosts.Load(address)
	if !ok {
		err := fmt.Errorf("testcluster: no process has this address: %s. Mock other services with an http.RoundTripper", address)
		h.network.refuse(h.name, err)
		return nil, &net.OpError{Op: "dial", Net: network, Err: fmt.Errorf("%w: %w", err, syscall.EHOSTUNREACH)}
	}
	server := found.(*httpHost)
	failed := func(err error) (net.Conn, error) {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: server.Addr(), Err: err}
	}
	if !h.reaches(ctx, server) || server.listening.Err() != nil {
		return failed(cmp.Or(ctx.Err(), error(syscall.ECONNREFUSED)))
	}
	clientEnd, clientRelay := net.Pipe()
	serverEnd, serverRelay := net.Pipe()
	local := server.addr
	if h.addr.process == nil {
		local.testGone = new(atomic.Bool)
		local = h.network.register(local)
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

func (c httpConn) LocalAddr() net.Addr  { return c.local.TCPAddr }
func (c httpConn) RemoteAddr() net.Addr { return c.remote.TCPAddr }
