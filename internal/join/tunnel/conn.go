package tunnel

import (
	"bytes"
	"net"
	"time"

	"github.com/raftlock/raftlock"
)

// conn is a peer stream as a net.Conn. It has no deadlines: the transport breaks a silent stream.
type conn struct {
	raftlock.PeerStream
	local, remote address
	unread        []byte
	closed        func()
}

func (c *conn) Read(to []byte) (_ int, err error) {
	for len(c.unread) == 0 {
		if c.unread, err = c.Recv(); err != nil {
			return 0, err
		}
	}
	n := copy(to, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func (c *conn) Write(b []byte) (int, error) {
	if err := c.Send(bytes.Clone(b)); err != nil {
		return 0, err
	}
	return len(b), nil
}

func (c *conn) Close() error {
	defer c.closed()
	return c.PeerStream.Close()
}

func (c *conn) LocalAddr() net.Addr            { return c.local }
func (c *conn) RemoteAddr() net.Addr           { return c.remote }
func (*conn) SetDeadline(time.Time) error      { return nil }
func (*conn) SetReadDeadline(time.Time) error  { return nil }
func (*conn) SetWriteDeadline(time.Time) error { return nil }

type address string

func (address) Network() string  { return "tunnel" }
func (a address) String() string { return string(a) }
