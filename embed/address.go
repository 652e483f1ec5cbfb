package embed

import (
	"context"
	"net"
	"slices"
	"sync/atomic"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/internal/adapter/locate"
	"github.com/raftlock/raftlock/internal/join/instance"
)

// lateHost is the host of an instance that may still change its address.
type lateHost struct {
	atomic.Pointer[string]
	servesClients bool // AdvertiseClient has that host, too
}

// findOwnAddress sets AdvertisePeer. Without Join, that is a guess until the arbiter has answered.
func (c *Config) findOwnAddress() error {
	host, port, err := net.SplitHostPort(c.PeerListener.Addr().String())
	if err == nil && isWildcard(host) {
		ctx, cancel := context.WithTimeout(context.Background(), readyLimit)
		defer cancel()
		var sure bool
		if c.findsPeersByRecord() {
			host = locate.DefaultHost(ctx)
		} else {
			host, sure = locate.OwnHost(ctx, c.Join)
		}
		if !sure {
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

// moveTo returns the addresses with a new host, which the next certificate also names.
func (c *Config) moveTo(host string) (peer, client string) {
	c.late.Store(&host)
	if client = c.AdvertiseClient; c.late.servesClients && client != "" {
		client = withHost(client, host)
	}
	return withHost(c.AdvertisePeer, host), client
}

// relocator is instance.Config.Relocate.
func (c *Config) relocator() func(ctx context.Context, listed, heard []string) (peer, client string, sure bool) {
	if c.late == nil || c.findsPeersByRecord() {
		return nil
	}
	return func(ctx context.Context, listed, heard []string) (peer, client string, sure bool) {
		host, sure := locate.BetterHost(ctx, *c.late.Load(), listed, heard)
		peer, client = c.moveTo(host)
		return peer, client, sure
	}
}

// locator is instance.Config.Locator.
func (c *Config) locator() instance.Locator {
	if c.late == nil || !c.findsPeersByRecord() {
		return nil
	}
	return routeLocator{c, locate.NewChooser(arbiter.Describe(c.Arbiter).Route)}
}

type routeLocator struct {
	cfg     *Config
	chooser *locate.Chooser
}

func (l routeLocator) Choose(ctx context.Context, peer string) (own instance.Addresses) {
	host, other := l.chooser.Choose(ctx, peer)
	own.Peer, own.Client = l.cfg.moveTo(host)
	if other != "" {
		own.Other = withHost(own.Peer, other)
	}
	return own
}

func (l routeLocator) Adopt(addr string) (own instance.Addresses, ok bool) {
	host, _, _ := net.SplitHostPort(addr)
	if !l.chooser.Adopt(host) {
		return own, false
	}
	own.Peer, own.Client = l.cfg.moveTo(host)
	return own, true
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
