package peerwire

import (
	"net"
)

// linkListener makes links of what it accepts, as many as the transport
// admits; the rest is closed at once.
type linkListener struct {
	net.Listener
	transport *Transport
}

func (l linkListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		l.transport.makeRoom()
		link, err := l.transport.admit(conn, true)
		if err != nil {
			_ = conn.Close() // first: until then, RemoteAddr may wait for the peer
			l.transport.warn("rejected a connection", conn.RemoteAddr(), err)
			continue
		}
		link.expireIn(l.transport.limits.opening)
		return link, nil
	}
}
