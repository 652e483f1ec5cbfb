package embed

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/serve/guard"
)

// applySecret turns Secret into the TLS of both ports. The configuration keeps only the keys.
func (c *Config) applySecret() (err error) {
	if c.Secret == "" {
		return nil
	}
	if c.PeerTLS != nil || c.ClientTLS != nil || c.PeerTLSFiles != (TLSFiles{}) || c.ClientTLSFiles != (TLSFiles{}) || c.PeerCheck != "" {
		return errors.New("config: Secret: replaces the certificates and the peer check: set only one of the two kinds")
	}
	if c.keys, err = secret.Parse(c.Secret); err != nil {
		return fmt.Errorf("config: Secret: %w", err)
	}
	c.Secret, c.PeerTLS, c.ClientTLS = "", c.keys.PeerTLS(), c.keys.TLS(c.hosts()...)
	return nil
}

// hosts are the names and addresses by which clients may know this instance.
func (c *Config) hosts() []string {
	addrs := append([]string{c.AdvertiseClient, c.AdvertisePeer, c.ListenClient, c.InitialCluster[c.Name]}, c.Join...)
	if c.ClientListener != nil {
		addrs = append(addrs, c.ClientListener.Addr().String())
	}
	hosts := []string{"localhost", "127.0.0.1", "::1"}
	for _, addr := range addrs {
		if host, _, err := net.SplitHostPort(addr); err == nil && !isWildcard(host) && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// gate returns what admits calls over the network.
func (c *Config) gate() *guard.Gate {
	gate := guard.NewGate(c.Authorize, c.Audit)
	if c.keys != nil {
		gate.TrustInstances(c.keys.IsInstance)
	}
	return gate
}
