package httpserver

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/base/connmem"
)

// lastPause gives a client time to read an answer, before the unread rest of its request resets the connection.
const lastPause = 500 * time.Millisecond

// pausingListener takes over the pause that net/http makes after a request that it has not read to its end.
// net/http's own pause goes on after the port has closed the connection. It keeps the request and
// the client's certificates in memory, and no limit counts those any more.
type pausingListener struct{ net.Listener }

// Accept implements net.Listener.
func (l pausingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	secured, isTLS := conn.(*tls.Conn)
	switch {
	case !isTLS:
		return pausingConn{conn}, nil
	case secured.ConnectionState().HandshakeComplete:
		return &pausingTLS{Conn: secured}, nil
	}
	return secured, nil // net/http explains a failed handshake only for this type
}

type pausingConn struct{ net.Conn }

// CloseWrite is what net/http calls before its pause.
func (c pausingConn) CloseWrite() error { return pauseAndAbort(c) }

// pausingTLS is a connection of listenTLS.
type pausingTLS struct {
	*tls.Conn
	firstRead sync.Once
}

// Read bounds what TLS keeps of an unfinished message, as at the client port.
func (c *pausingTLS) Read(p []byte) (int, error) {
	// This is limitWrites for the first request. net/http removes each deadline that is set earlier.
	c.firstRead.Do(func() { _ = c.SetWriteDeadline(time.Now().Add(headerLimit)) }) // it fails if c is closed
	return c.NetConn().(*connmem.Handshake).ReadData(c.Conn, p)
}

// CloseWrite is what net/http calls before its pause.
func (c *pausingTLS) CloseWrite() error {
	_ = c.Conn.CloseWrite() // the connection ends anyway
	return pauseAndAbort(c)
}

// pauseAndAbort does not return. The panic makes net/http close conn at once, and log nothing.
func pauseAndAbort(conn net.Conn) error {
	select {
	case <-connlimit.GoneAt(conn.LocalAddr()):
	case <-time.After(lastPause):
	}
	panic(http.ErrAbortHandler)
}
