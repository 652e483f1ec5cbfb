//go:build !linux

package testport

import "net"

// reserve only finds a port that is free now: other systems do not let two sockets
// bind one address.
func reserve() (addr string, release func(), err error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", nil, err
	}
	return l.Addr().String(), func() {}, l.Close()
}
