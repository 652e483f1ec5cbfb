package main

import (
	"bytes"
	"net"
	"time"
)

// listen opens a port of raftlock. If the instance has a round trip, each connection gets it.
func (in *instance) listen(addr string) (net.Listener, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil || in.roundTrip == 0 {
		return l, err
	}
	return distantListener{l, in.roundTrip / 2}, nil
}

// distantListener delays the bytes of both directions. It does not limit their rate.
type distantListener struct {
	net.Listener
	oneWay time.Duration
}

func (l distantListener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	go copyLate(far, socket, l.oneWay)
	go copyLate(socket, far, l.oneWay)
	return distantConn{near, socket}, nil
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
