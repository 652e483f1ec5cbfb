package locate

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/raftlock/raftlock/internal/base/parse"
)

// Resolve returns the addresses behind the entries of Join. With an error, some are missing.
// In a list of names, one with a single address stays a name, which its certificate may have.
func Resolve(ctx context.Context, join []string) (addrs []string, err error) {
	for _, entry := range join {
		host, port, _ := net.SplitHostPort(entry)
		if !IsName(host) {
			addrs = append(addrs, entry)
			continue
		}
		ips, failed := net.DefaultResolver.LookupHost(ctx, host)
		if err = errors.Join(err, failed); len(ips) == 1 && len(join) > 1 {
			ips = []string{host}
		}
		for _, ip := range ips {
			addrs = append(addrs, net.JoinHostPort(ip, port))
		}
	}
	return addrs, err
}

// IsName reports whether a host has to be looked up.
func IsName(host string) bool {
	_, err := netip.ParseAddr(host)
	return err != nil && !parse.IsLoopback(host)
}

// OwnHost returns the IP address at which other instances probably reach this machine: that of
// its route to them. If DNS lists none yet, the machine must have only one.
func OwnHost(ctx context.Context, join []string) (string, error) {
	addrs, _ := Resolve(ctx, join) // the first instance may not be listed yet
	for _, addr := range addrs {
		if conn, err := new(net.Dialer).DialContext(ctx, "udp", addr); err == nil { // it sends nothing
			host, _, err := net.SplitHostPort(conn.LocalAddr().String())
			return host, errors.Join(err, conn.Close())
		}
	}
	own, err := net.InterfaceAddrs()
	if err != nil {
		return "", err
	}
	return onlyHost(own)
}

// onlyHost prefers IPv4.
func onlyHost(own []net.Addr) (string, error) {
	var v4, all []string
	for _, addr := range own {
		if n, ok := addr.(*net.IPNet); ok && n.IP.IsGlobalUnicast() {
			if all = append(all, n.IP.String()); n.IP.To4() != nil {
				v4 = append(v4, n.IP.String())
			}
		}
	}
	switch {
	case len(v4) == 1:
		return v4[0], nil
	case len(all) == 1:
		return all[0], nil
	}
	return "", fmt.Errorf("no address is listed behind Join yet, and this machine has %v", all)
}
