// Package host has what the benchmarks need from their machine.
package host

import "net"

// FreeAddrs returns n different loopback addresses at which nobody listens.
func FreeAddrs(n int) (addrs []string, err error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		addrs = append(addrs, l.Addr().String())
	}
	return addrs, nil
}
