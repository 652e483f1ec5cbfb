//go:build !linux

package testport

import (
	"fmt"
	"math/rand/v2"
	"net"
)

// The system picks none of these ports itself: the ephemeral ports of macOS and Windows begin at 49152, and those of Wine at 32768.
const firstPort, ports = 20000, 12000

// reserve holds the UDP port of the same number, which keeps other tests away. Systems
// other than Linux do not let two TCP sockets bind one address.
func reserve() (addr string, release func(), err error) {
	for range 100 {
		addr = fmt.Sprint("127.0.0.1:", firstPort+rand.N(ports))
		if release, err = claim(addr); err == nil {
			break
		}
	}
	return addr, release, err
}

func claim(addr string) (release func(), err error) {
	mark, err := net.ListenPacket("udp", addr)
	if err != nil {
		return nil, err
	}
	release = func() { _ = mark.Close() } // nothing was written
	l, err := net.Listen("tcp", addr)
	if err != nil {
		release()
		return nil, err
	}
	return release, l.Close()
}
