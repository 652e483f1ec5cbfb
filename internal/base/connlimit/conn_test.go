package connlimit

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// lone is a listener that accepts the same connection again and again.
type lone struct {
	net.Listener
	conn net.Conn
}

func (l lone) Accept() (net.Conn, error) { return l.conn, nil }
func (l lone) Addr() net.Addr            { return l.conn.LocalAddr() }

// The memory budget closes connections under a mutex that each new connection needs.
func TestCloseDoesNotWaitForAClientOfATLSListener(t *testing.T) {
	for name, end := range map[string]func(*Listener, net.Conn){
		"Close":      func(_ *Listener, c net.Conn) { _ = c.Close() },
		"CloseConns": func(l *Listener, _ net.Conn) { l.CloseConns() },
	} {
		for wrapped, limit := range map[bool]time.Duration{false: 0, true: 50 * time.Millisecond} {
			synctest.Test(t, func(t *testing.T) {
				l, c := acceptWithTLS(t, wrapped)
				begun := time.Now()
				if end(l, c); time.Since(begun) > limit {
					t.Errorf("%s waits %v for a client that does not read; TLS is wrapped: %v", name, time.Since(begun), wrapped)
				}
			})
		}
	}
}

// acceptWithTLS returns a connection whose client has stopped reading.
func acceptWithTLS(t *testing.T, wrapped bool) (*Listener, net.Conn) {
	t.Helper()
	ca := certtest.NewCA(t, "CA")
	config := &tls.Config{Certificates: []tls.Certificate{ca.Certificate(t, certtest.Leaf{Name: "n1"})}, SessionTicketsDisabled: true}
	socket, client := net.Pipe()
	t.Cleanup(func() { _ = client.Close() })
	secured := tls.NewListener(lone{conn: socket}, config)
	if wrapped {
		secured = wrapping{secured}
	}
	l := New(secured, nil)
	c, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = tls.Client(client, &tls.Config{InsecureSkipVerify: true}).Write([]byte{1}) }()
	if _, err := c.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	return l, c
}

// On a busy machine the timer could fire first. Readers would then see a timeout, and not net.ErrClosed.
func TestPlainSocketIsClosedWithoutATimer(t *testing.T) {
	socket := &net.TCPConn{}
	plain := testing.AllocsPerRun(100, func() { _ = socket.Close() })
	if got := testing.AllocsPerRun(100, func() { _ = CloseSocket(socket) }); got > plain {
		t.Errorf("CloseSocket allocates %v times, and Close %v times", got, plain)
	}
}
