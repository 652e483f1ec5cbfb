//go:build !linux

package testport

import (
	"fmt"
	"math/rand/v2"
	"net"
)

// Reserved ports come from one range, and their marks from the next. The system picks neither: the
// ephemeral ports of macOS and Windows begin at 49152, and those of Wine at 32768.
const firstPort, ports = 20000, 6000

// reserve listens at the port's mark, which keeps other tests away. Systems other than
// Linux do not let two sockets bind one address.
func reserve() (addr string, release func(), err error) {
	for range 100 {
		port := firstPort + rand.N(ports)
		if release, err = claim(port); err == nil {
			return loopback(port), release, nil
		}
	}
	return "", nil, err
}

func claim(port int) (release func(), err error) {
	mark, err := net.Listen("tcp", loopback(port+ports))
	if err != nil {
		return nil, err
	}
	release = func() { _ = mark.Close() } // it has accepted nothing
	l, err := net.Listen("tcp", loopback(port))
	if err != nil {
		release()
		return nil, err
	}
	return release, l.Close()
}

func loopback(port int) string { return fmt.Sprint("127.0.0.1:", port) }
