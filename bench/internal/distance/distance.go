// Package distance adds the delay of a network to connections on one machine.
package distance

import (
	"bytes"
	"net"
	"time"
)

// Listener applies Conn to each connection.
func Listener(l net.Listener, oneWay time.Duration) net.Listener { return distantListener{l, oneWay} }

// Conn delays the bytes of both directions. It does not limit their rate.
func Conn(socket net.Conn, oneWay time.Duration) net.Conn {
	if oneWay == 0 {
		return socket
	}
	near, far := net.Pipe()
	go copyLate(far, socket, oneWay)
	go copyLate(socket, far, oneWay)
	return distantConn{near, socket}
}

type distantListener struct {
	net.Listener
	oneWay time.Duration
}

func (l distantListener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return Conn(socket, l.oneWay), nil
}

// distantConn is the end of a pipe, with the addresses of the socket behind it.
type distantConn struct {
	net.Conn
	socket net.Conn
}

func (c distantConn) LocalAddr() net.Addr  { return c.socket.LocalAddr() }
func (c distantConn) RemoteAddr() net.Addr { return c.socket.RemoteAddr() }

// copyLate writes what it reads, a delay later. When from ends, it closes to.
func copyLate(to, from net.Conn, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 4096)
	go func() {
		defer close(chunks)
		buffer := make([]byte, 64<<10)
		for {
			n, err := from.Read(buffer)
			if err != nil {
				return
			}
			chunks <- chunk{bytes.Clone(buffer[:n]), time.Now().Add(delay)}
		}
	}()
	for c := range chunks {
		time.Sleep(time.Until(c.due))
		_, _ = to.Write(c.data) // the other direction notices a closed connection, and closes from
	}
	_ = to.Close()
}
