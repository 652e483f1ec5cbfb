package peerwire

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock"
)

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
