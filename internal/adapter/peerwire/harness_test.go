package peerwire

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/base/certs"
)

// patience is how long anything may take before it counts as hanging.
const patience = 30 * time.Second

// open returns a transport on the loopback interface and its address.
func open(tb testing.TB, addr string, cfg Config, limits limits) (*Transport, string) {
	tb.Helper()
	if addr == "" {
		addr = "127.0.0.1:0"
	}
	listener, err := net.Listen("tcp", addr)
	if err != nil {
		tb.Fatal(err)
	}
	cfg.Listener = listener
	transport, err := newTransport(cfg, limits)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := transport.Close(); err != nil {
			tb.Error(err)
		}
	})
	return transport, listener.Addr().String()
}

func serve(tb testing.TB, t *Transport, accept func(raftlock.PeerStream)) {
	tb.Helper()
	if err := t.Serve(accept); err != nil {
		tb.Fatal(err)
	}
}

func echoAll(s raftlock.PeerStream) {
	for {
		frame, err := s.Recv()
		if err != nil || s.Send(frame) != nil {
			return
		}
	}
}

// dial is Dial that hangs at most for patience.
func dial(tb testing.TB, t *Transport, addr string) (raftlock.PeerStream, error) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(tb.Context(), patience)
	defer cancel()
	return t.Dial(ctx, addr)
}

// echoes checks that the acceptor at addr takes a stream and sends back.
func echoes(t *testing.T, from *Transport, addr string) {
	t.Helper()
	s, err := dial(t, from, addr)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close() //nolint:errcheck // never fails
	if err := s.Send([]byte("there and back")); err != nil {
		t.Fatal(err)
	}
	if frame, err := s.Recv(); err != nil || string(frame) != "there and back" {
		t.Fatalf("received %q, %v", frame, err)
	}
}

// take receives from a channel, in time.
func take[T any](t *testing.T, what string, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(patience):
		t.Fatalf("wait for %s: nothing after %v", what, patience)
		panic("unreachable")
	}
}

func sourceOf(tb testing.TB, config *tls.Config) *certs.Source {
	tb.Helper()
	source, err := certs.Open(config, certs.Files{}, nil)
	if err != nil {
		tb.Fatal(err)
	}
	return source
}

// proxy passes TCP connections on until it is told to hold everything back:
// the closest that a test can come to a peer whose machine stands still.
type proxy struct {
	listener net.Listener
	target   string
	held     chan struct{} // closed by hold
	released chan struct{} // closed at the end of the test
	work     sync.WaitGroup
}

func newProxy(t *testing.T, target string) *proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{listener: listener, target: target, held: make(chan struct{}), released: make(chan struct{})}
	p.work.Go(p.accept)
	t.Cleanup(func() {
		_ = listener.Close()
		close(p.released)
		p.work.Wait()
	})
	return p
}

func (p *proxy) addr() string { return p.listener.Addr().String() }

func (p *proxy) hold() { close(p.held) }

func (p *proxy) accept() {
	for {
		near, err := p.listener.Accept()
		if err != nil {
			return
		}
		far, err := net.Dial("tcp", p.target)
		if err != nil {
			_ = near.Close()
			continue
		}
		p.work.Go(func() { p.pass(near, far) })
		p.work.Go(func() { p.pass(far, near) })
		p.work.Go(func() {
			<-p.released
			_ = near.Close()
			_ = far.Close()
		})
	}
}

func (p *proxy) pass(from, to net.Conn) {
	buffer := make([]byte, 64<<10)
	for {
		n, err := from.Read(buffer)
		select {
		case <-p.held:
			<-p.released
		default:
		}
		if err != nil {
			_ = to.Close()
			return
		}
		if _, err := to.Write(buffer[:n]); err != nil {
			return
		}
	}
}
