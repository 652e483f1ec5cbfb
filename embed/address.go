package embed

import (
	"context"
	"net"
	"slices"
	"sync/atomic"

	"github.com/raftlock/raftlock/internal/adapter/locate"
)

// lateHost is the host of an instance that has started before DNS listed another machine.
type lateHost struct {
	atomic.Pointer[string]
	servesClients bool // AdvertiseClient has that host, too
}

// findOwnAddress sets AdvertisePeer.
func (c *Config) findOwnAddress() error {
	host, port, err := net.SplitHostPort(c.PeerListener.Addr().String())
	if err == nil && isWildcard(host) && c.findsPeersByRecord() {
		host = locate.DefaultHost(context.Background())
	}
	if err == nil && isWildcard(host) {
		ctx, cancel := context.WithTimeout(context.Background(), readyLimit)
		defer cancel()
		var sure bool
		if host, sure = locate.OwnHost(ctx, c.Join); !sure {
			listen := c.ListenClient
			if c.ClientListener != nil {
				listen = c.ClientListener.Addr().String()
			}
			clientHost, _, _ := net.SplitHostPort(listen)
			c.late = &lateHost{servesClients: c.AdvertiseClient == "" && isWildcard(clientHost)}
			c.late.Store(&host)
		}
	}
	c.AdvertisePeer = net.JoinHostPort(host, port)
	return err
}

// relocator is instance.Config.Relocate.
func (c *Config) relocator() func(ctx context.Context, listed, heard []string) (peer, client string, sure bool) {
	if c.late == nil {
		return nil
	}
	return func(ctx context.Context, listed, heard []string) (peer, client string, sure bool) {
		host, sure := locate.BetterHost(ctx, *c.late.Load(), listed, heard)
		c.late.Store(&host)
		if client = c.AdvertiseClient; c.late.servesClients && client != "" {
			client = withHost(client, host)
		}
		return withHost(c.AdvertisePeer, host), client, sure
	}
}

func withHost(addr, host string) string {
	_, port, _ := net.SplitHostPort(addr)
	return net.JoinHostPort(host, port)
}

// currentHosts is hosts, with the address that this instance has at each call.
func (c *Config) currentHosts() func() []string {
	hosts, late := slices.Clip(c.hosts()), c.late
	return func() []string {
		if late == nil {
			return hosts
		}
		return append(hosts, *late.Load())
	}
}
