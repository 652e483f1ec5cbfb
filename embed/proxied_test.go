package embed_test

import (
	"crypto/tls"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

// proxied stands for a listener of the PROXY protocol. The header is one byte.
type proxied struct{ net.Listener }

func (l proxied) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return proxiedConn{conn, sync.OnceFunc(func() { _, _ = conn.Read(make([]byte, 1)) })}, nil
}

type proxiedConn struct {
	net.Conn
	readHeader func()
}

func (c proxiedConn) RemoteAddr() net.Addr {
	c.readHeader()
	return c.Conn.RemoteAddr()
}

func (c proxiedConn) Read(p []byte) (int, error) {
	c.readHeader()
	return c.Conn.Read(p)
}

// Behind a load balancer, the address of a client is known only when its header has arrived.
func TestClientWithoutAnAddressKeepsNobodyOut(t *testing.T) {
	t.Parallel()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	files := certtest.NewCA(t, "ca").Files(t, certtest.Leaf{Name: "n1"})
	m, err := embed.Start(t.Context(), embed.Config{
		Name: "n1", Standalone: true, DataDir: t.TempDir(), ClientListener: proxied{tcp},
		ClientTLSFiles: embed.TLSFiles{Cert: files.Cert, Key: files.Key},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	connect := func() net.Conn {
		conn, err := net.Dial("tcp", m.ClientAddr())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	connect() // it stays silent
	second := connect()
	_ = second.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := second.Write([]byte{0}); err != nil {
		t.Fatal(err)
	}
	if err := tls.Client(second, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}).Handshake(); err != nil {
		t.Errorf("the handshake of the second client: %v", err)
	}
}

func TestPeerWithoutAnAddressKeepsNobodyOut(t *testing.T) {
	t.Parallel()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	m := startListening(t, embed.Config{PeerListener: proxied{tcp}})
	var last net.Conn
	for range 2 { // the first stays silent
		conn, err := net.Dial("tcp", m.PeerAddr())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		last = conn
	}
	_ = last.SetDeadline(time.Now().Add(30 * time.Second))
	if _, err := last.Write([]byte{0}); err != nil {
		t.Fatal(err)
	}
	if _, err := last.Read(make([]byte, 1)); err != nil { // a server of HTTP/2 speaks first
		t.Errorf("the member does not answer the second peer: %v", err)
	}
}
