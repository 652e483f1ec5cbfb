package peerwire

import (
	"fmt"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// While a hello waits for its turn, nobody receives. The node must still see that its sender has gone.
func TestAcceptorSeesTheEndWithoutReceiving(t *testing.T) {
	server, addr := open(t, "", Config{UntrustedBytes: 1 << 10}, defaultLimits)
	seen := make(chan struct{})
	serve(t, server, func(s raftlock.PeerStream) {
		<-s.(*stream).Gone()
		close(seen)
	})
	stranger, _ := open(t, "", Config{}, defaultLimits)
	s, err := dial(t, stranger, addr)
	if err != nil {
		t.Fatal(err)
	}
	_ = s.Close() // it never fails
	take(t, "the end of the connection", seen)
}

// waitUntil polls, for what nobody announces.
func waitUntil(t *testing.T, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(patience); !done(); runtime.Gosched() {
		if time.Now().After(deadline) {
			t.Fatalf("wait until %s: still not after %v", what, patience)
		}
	}
}

// connections returns how many the transport has.
func connections(t *Transport) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.mu.links)
}

// The accepting end notices by its pings that nobody answers.
func TestLongSilentPeerIsNoticed(t *testing.T) {
	testsize.LongOnly(t) // it waits for 5 s of silence
	t.Parallel()
	server, addr := open(t, "", Config{}, defaultLimits)
	ended := make(chan error, 1)
	serve(t, server, func(s raftlock.PeerStream) {
		_, err := s.Recv()
		ended <- err
	})
	proxy := newProxy(t, addr)
	client, _ := open(t, "", Config{}, defaultLimits)
	if _, err := dial(t, client, proxy.addr()); err != nil {
		t.Fatal(err)
	}
	proxy.hold()
	since := time.Now()
	err := take(t, "the acceptor to give up", ended)
	t.Logf("after %v: %v", time.Since(since).Round(100*time.Millisecond), err)
}

// A peer that reads nothing delays Close neither by what is unsent nor by
// TLS' good-bye, which may take 5 s.
func TestCloseDoesNotWaitForPeer(t *testing.T) {
	config := certtest.NewCA(t, "test CA").Mutual(t, "member")
	server, addr := open(t, "", Config{TLS: sourceOf(t, config)}, defaultLimits)
	filled := make(chan struct{})
	serve(t, server, func(s raftlock.PeerStream) {
		for i := 0; s.Send(make([]byte, 1<<20)) == nil; i++ {
			if i == 4 {
				close(filled)
			}
		}
	})
	proxy := newProxy(t, addr)
	client, _ := open(t, "", Config{TLS: sourceOf(t, config)}, defaultLimits)
	s, err := dial(t, client, proxy.addr())
	if err != nil {
		t.Fatal(err)
	}
	take(t, "the acceptor to send", filled)
	proxy.hold()
	blocked := make(chan struct{})
	go func() {
		defer close(blocked)
		for s.Send(make([]byte, 1<<20)) == nil {
			continue
		}
	}()
	since := time.Now()
	if err := server.Close(); err != nil {
		t.Error(err)
	}
	if err := client.Close(); err != nil {
		t.Error(err)
	}
	take(t, "the dialler's sender", blocked)
	if took := time.Since(since); took > 4*time.Second {
		t.Errorf("the Closes took %v: they waited for the peer", took)
	}
}

// slowListener accepts connections that call delay with the size of each read.
type slowListener struct {
	net.Listener
	delay func(bytes int)
}

func (l slowListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return slowConn{conn, l.delay}, err
}

type slowConn struct {
	net.Conn
	delay func(bytes int)
}

func (c slowConn) Read(to []byte) (int, error) {
	n, err := c.Conn.Read(to[:min(len(to), 8<<10)])
	c.delay(n)
	return n, err
}

// Frames go one way, and the dialler's ping waits behind them in the network's buffers.
// At the rate that doc.go asks for, the dialler must not break the stream.
func TestStreamOutlastsASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const frames, bytesPerSecond = 8, 200_000
		delay := func(bytes int) { time.Sleep(time.Duration(bytes) * time.Second / bytesPerSecond) }
		network := bufconn.Listen(4 << 20) // as much as Linux buffers
		transport := build(Config{Listener: slowListener{network, delay}}, defaultLimits)
		defer transport.Close() //nolint:errcheck // bufconn never fails
		serve(t, transport, func(s raftlock.PeerStream) {
			for range frames {
				if _, err := s.Recv(); err != nil {
					return
				}
			}
			_ = s.Send([]byte("done")) // the dialler's Recv tells of a failure
			_, _ = s.Recv()            // until the end
		})
		conn, err := network.Dial()
		if err != nil {
			t.Fatal(err)
		}
		s, err := transport.open(t.Context(), newLink(conn, transport.forget), "peer")
		if err != nil {
			t.Fatal(err)
		}
		begun := time.Now()
		for range frames {
			_ = s.Send(make([]byte, 1<<20)) // Recv tells why it has failed
		}
		if _, err := s.Recv(); err != nil {
			t.Fatalf("after %v: %v", time.Since(begun), err)
		}
	})
}

// serveBench returns a stream to a fresh transport that runs accept.
func serveBench(b *testing.B, cfg Config, accept func(raftlock.PeerStream)) raftlock.PeerStream {
	b.Helper()
	server, addr := open(b, "", cfg, defaultLimits)
	client, _ := open(b, "", cfg, defaultLimits)
	b.Cleanup(func() {
		for _, t := range []*Transport{client, server} {
			if err := t.Close(); err != nil {
				b.Error(err)
			}
		}
	})
	if err := server.Serve(accept); err != nil {
		b.Fatal(err)
	}
	s, err := client.Dial(b.Context(), addr)
	if err != nil {
		b.Fatal(err)
	}
	return s
}

func countAll(n int, done chan<- error) func(raftlock.PeerStream) {
	return func(s raftlock.PeerStream) {
		for range n {
			if _, err := s.Recv(); err != nil {
				done <- err
				return
			}
		}
		done <- nil
	}
}

// configs are plain text and mutual TLS.
func configs(b *testing.B) map[string]Config {
	return map[string]Config{"plain": {}, "mtls": {TLS: sourceOf(b, certtest.NewCA(b, "test CA").Mutual(b, "member"))}}
}

// BenchmarkRoundTrip sends a frame there and back, one at a time.
func BenchmarkRoundTrip(b *testing.B) {
	for name, cfg := range configs(b) {
		for _, size := range []int{200, 16 << 10} {
			b.Run(fmt.Sprintf("%s/%d", name, size), func(b *testing.B) {
				s := serveBench(b, cfg, echoAll)
				b.ReportAllocs()
				frame := make([]byte, size)
				for b.Loop() {
					if err := s.Send(frame); err != nil {
						b.Fatal(err)
					}
					var err error
					if frame, err = s.Recv(); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// BenchmarkThroughput sends one way, as fast as the stream takes it, until
// the last frame is received.
func BenchmarkThroughput(b *testing.B) {
	for name, cfg := range configs(b) {
		for _, size := range []int{200, 4 << 10, 64 << 10, 1 << 20} {
			b.Run(fmt.Sprintf("%s/%d", name, size), func(b *testing.B) {
				done := make(chan error, 1)
				s := serveBench(b, cfg, countAll(b.N, done))
				b.SetBytes(int64(size))
				b.ReportAllocs()
				// The stream owns what is sent, but nobody writes to it.
				frame := make([]byte, size)
				b.ResetTimer()
				for range b.N {
					if err := s.Send(frame); err != nil {
						b.Fatal(err)
					}
				}
				if err := <-done; err != nil {
					b.Fatal(err)
				}
			})
		}
	}
}

// BenchmarkDial opens and closes a stream: TCP, TLS, HTTP/2 and the call.
func BenchmarkDial(b *testing.B) {
	for name, cfg := range configs(b) {
		b.Run(name, func(b *testing.B) {
			server, addr := open(b, "", cfg, limits{accepted: 1 << 20, opening: defaultLimits.opening, lingering: defaultLimits.lingering})
			client, _ := open(b, "", cfg, defaultLimits)
			if err := server.Serve(echoAll); err != nil {
				b.Fatal(err)
			}
			b.ReportAllocs()
			for b.Loop() {
				s, err := client.Dial(b.Context(), addr)
				if err != nil {
					b.Fatal(err)
				}
				if err := s.Close(); err != nil {
					b.Fatal(err)
				}
			}
			if err := client.Close(); err != nil {
				b.Error(err)
			}
			if err := server.Close(); err != nil {
				b.Error(err)
			}
		})
	}
}
