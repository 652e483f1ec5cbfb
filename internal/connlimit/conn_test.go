package connlimit

import (
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/certtest"
)

// lone is a listener that accepts the same connection again and again.
type lone struct {
	net.Listener
	conn net.Conn
}

func (l lone) Accept() (net.Conn, error) { return l.conn, nil }
func (l lone) Addr() net.Addr            { return l.conn.LocalAddr() }

// Connections are closed under mutexes that each new connection needs.
func TestCloseDoesNotWaitForAClientOfATLSListener(t *testing.T) {
	for name, end := range map[string]func(*Listener, net.Conn){
		"Close":      func(_ *Listener, c net.Conn) { _ = c.Close() },
		"CloseConns": func(l *Listener, _ net.Conn) { l.CloseConns() },
	} {
		synctest.Test(t, func(t *testing.T) {
			ca := certtest.NewCA(t, "CA")
			config := &tls.Config{Certificates: []tls.Certificate{ca.Certificate(t, certtest.Leaf{Name: "n1"})}, SessionTicketsDisabled: true}
			socket, client := net.Pipe()
			defer client.Close()
			l := New(tls.NewListener(lone{conn: socket}, config), nil)
			c, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			go func() { _, _ = tls.Client(client, &tls.Config{InsecureSkipVerify: true}).Write([]byte{1}) }()
			if _, err := c.Read(make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
			begun := time.Now()
			if end(l, c); time.Since(begun) > 0 {
				t.Errorf("%s waits for a client that does not read", name)
			}
		})
	}
}
