package locate

import (
	"cmp"
	"context"
	"errors"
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

// OwnHost returns the IP address at which other instances reach this machine: that of its route to
// them. While DNS lists no other machine, the result is not sure, and BetterHost must correct it.
func OwnHost(ctx context.Context, join []string) (host string, sure bool) {
	addrs, _ := Resolve(ctx, join) // the first instance may not be listed yet
	if host = routedHost("", addrs, func(addr string) string { return sourceHost(ctx, addr) }); host != "" {
		return host, !parse.IsLoopback(host)
	}
	own, _ := net.InterfaceAddrs() // a lone instance needs none
	return cmp.Or(onlyHost(own), "127.0.0.1"), false
}

// DefaultHost returns this machine's address on its default route. Without one, that is its only address, or else loopback.
func DefaultHost(ctx context.Context) string {
	// These are reserved for documentation, so no other route leads there. Nothing is sent.
	for _, anywhere := range []string{"203.0.113.1:9", "[2001:db8::1]:9"} {
		if ip, err := netip.ParseAddr(sourceHost(ctx, anywhere)); err == nil && ip.IsGlobalUnicast() {
			return ip.String()
		}
	}
	own, _ := net.InterfaceAddrs() // a lone instance needs none
	return cmp.Or(onlyHost(own), "127.0.0.1")
}

// BetterHost returns this machine's address on the route to the first group that has another
// machine. It keeps the present one if that is as good.
func BetterHost(ctx context.Context, present string, groups ...[]string) (_ string, found bool) {
	for _, addrs := range groups {
		host := routedHost(present, addrs, func(addr string) string { return sourceHost(ctx, addr) })
		if host != "" && !parse.IsLoopback(host) && ctx.Err() == nil {
			return host, true
		}
	}
	return present, false
}

// routedHost returns a loopback address only if no route leaves this machine. Many systems
// resolve their own name to one.
func routedHost(preferred string, addrs []string, source func(addr string) string) (host string) {
	for _, addr := range addrs {
		switch own := source(addr); {
		case own == "":
		case !parse.IsLoopback(own) && (own == preferred || preferred == ""):
			return own
		case host == "" || parse.IsLoopback(host):
			host = own
		}
	}
	return host
}

// sourceHost is this machine's address on the route to addr, or "" if there is no route.
func sourceHost(ctx context.Context, addr string) string {
	conn, err := new(net.Dialer).DialContext(ctx, "udp", addr)
	if err != nil {
		return ""
	}
	defer func() { _ = conn.Close() }() // it has sent nothing
	host, _, _ := net.SplitHostPort(conn.LocalAddr().String())
	return host
}

// onlyHost prefers IPv4. It returns "" unless there is exactly one.
func onlyHost(own []net.Addr) string {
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
		return v4[0]
	case len(all) == 1:
		return all[0]
	}
	return ""
}
