package embed

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/internal/adapter/locate"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
	"github.com/raftlock/raftlock/internal/base/parse"
	"github.com/raftlock/raftlock/internal/join/protocol"
)

// validateJoin is validate with automatic membership.
func (c *Config) validateJoin() error {
	node := c.node(nil, nil)
	node.Name, node.InitialCluster = cmp.Or(c.Name, "unnamed"), nil
	errs := []error{node.Validate()}
	fault := func(field, format string, args ...any) {
		errs = append(errs, fmt.Errorf("config: %s: %s", field, fmt.Sprintf(format, args...)))
	}
	for _, rule := range []struct {
		broken      bool
		field, text string
	}{
		{len(c.InitialCluster) > 0 || c.Standalone, "Join", "replaces InitialCluster and Standalone: set only one of them"},
		{c.Voters != 0 && c.Voters != 3 && c.Voters != 5, "Voters", "must be 3 or 5"},
		{c.AutoInit && c.InitPause == 0 && c.Arbiter == nil, "InitPause", "is required with AutoInit: set it to the longest TTL that your programs use"},
		{!c.AutoInit && c.InitPause != 0 && c.Arbiter == nil, "InitPause", "needs AutoInit: without it, pass --pause to `raftlock init`"},
		{c.Arbiter == nil && c.ArbiterGrace != 0, "ArbiterGrace", "needs Arbiter"},
		{c.ArbiterGrace != 0 && (c.ArbiterGrace < 10*time.Second || c.ArbiterGrace > 24*time.Hour), "ArbiterGrace", "must be within 10s and 24h"},
		{c.VoterGrace < 0, "VoterGrace", "must not be negative"},
		{c.LeaveTimeout < 0, "LeaveTimeout", "must not be negative"},
		{len(c.Zone) > 64 || !utf8.ValidString(c.Zone), "Zone", "must be at most 64 bytes of UTF-8"},
		{c.ListenPeer != "" && c.PeerListener != nil, "ListenPeer", "is set, and so is PeerListener: set only one"},
	} {
		if rule.broken {
			fault(rule.field, "%s", rule.text)
		}
	}
	if err := (protocol.InitRequest{Pause: c.InitPause}).Validate(); err != nil {
		fault("InitPause", "%v", err)
	}
	c.validateArbiter(fault)
	c.validateJoinAddresses(fault)
	c.validateCommon(fault)
	return errors.Join(errs...)
}

func (c *Config) validateJoinAddresses(fault func(field, format string, args ...any)) {
	check := func(field, addr string) {
		if host, port, err := parse.Address(addr); err != nil || port == 0 || isWildcard(host) {
			fault(field, "%.100q is not a host and a port, like billing-peers:7101", addr)
		}
	}
	for _, addr := range c.Join {
		check("Join", addr)
	}
	if c.AdvertisePeer != "" {
		check("AdvertisePeer", c.AdvertisePeer)
	}
	if c.findsPeersByRecord() {
		c.validateWithoutAddresses(fault)
		return
	}
	all := append([]string{c.AdvertisePeer, c.ListenPeer}, c.Join...)
	if c.PeerListener != nil {
		all = append(all, c.PeerListener.Addr().String())
	}
	if i := slices.IndexFunc(all, isElsewhere); i >= 0 && !c.hasPeerTLS() {
		fault("Secret", "is required, because %.100q is not a loopback address: create one with `raftlock secret`, or use TLS between the peers", all[i])
	}
}

// validateWithoutJoin refuses settings that would have no effect.
func (c *Config) validateWithoutJoin(fault func(field, format string, args ...any)) {
	if c.AdvertisePeer != "" || c.Zone != "" || c.Voters != 0 || c.Ephemeral || c.AutoInit || c.InitPause != 0 || c.VoterGrace != 0 || c.LeaveTimeout != 0 {
		fault("Join", "is required for AdvertisePeer, Zone, Voters, VoterGrace, LeaveTimeout, Ephemeral, AutoInit and InitPause")
	}
	if c.Arbiter == nil && c.ArbiterGrace != 0 {
		fault("ArbiterGrace", "needs Arbiter")
	}
	if c.Arbiter != nil {
		fault("Arbiter", "replaces InitialCluster and Standalone: remove those, and unset RAFTLOCK_STANDALONE and RAFTLOCK_INITIAL_CLUSTER")
	}
}

// checkFormerInstance refuses to take the directory of an instance without a seat for a new one.
// Members that have given their seats away would form a second cluster.
func (c *Config) checkFormerInstance() error {
	if !walstore.HasInstance(c.DataDir) || walstore.HasCluster(c.DataDir) {
		return nil
	}
	return fmt.Errorf("%w: the data directory %s was used with Join, and other instances may be the voters now: "+
		"set Join again; to stop using Join instead, stop all instances, and create the first member's data directory with `raftlock restore`, "+
		"because fencing tokens can decrease if all directories are empty (https://github.com/raftlock/raftlock/blob/main/docs/guides/membership.md#from-join-to-initialcluster)", raftlock.ErrWrongCluster, c.DataDir)
}

func (c *Config) firstOfJoin() string {
	if len(c.Join) == 0 {
		return ""
	}
	return c.Join[0]
}

func isElsewhere(addr string) bool { return addr != "" && !isLoopback(addr) }

func (c *Config) hasPeerTLS() bool   { return c.PeerTLS != nil || c.PeerTLSFiles.Cert != "" }
func (c *Config) hasClientTLS() bool { return c.ClientTLS != nil || c.ClientTLSFiles.Cert != "" }

// setJoinTLS completes the TLS, once this instance knows its address.
func (c *Config) setJoinTLS() {
	host, _, _ := net.SplitHostPort(c.firstOfJoin())
	switch {
	case c.keys != nil:
		c.ClientTLS = c.keys.TLSFor(c.currentHosts())
	case c.hasPeerTLS() && len(c.Join) == 1 && locate.IsName(host): // no certificate knows the next instance's address
		c.PeerTLS = cmp.Or(c.PeerTLS.Clone(), &tls.Config{MinVersion: tls.VersionTLS12})
		c.PeerTLS.ServerName = cmp.Or(c.PeerTLS.ServerName, host)
	}
}

// admitsInstance keeps out the other servers of a shared CA. Unless all certificates must have one
// name, a certificate proves only the host that its owner claims. So that host must be listed.
func (c *Config) admitsInstance(addr string) bool {
	if c.keys != nil || !c.hasPeerTLS() || c.PeerCheck == PeerCheckOff || c.PeerTLS != nil && c.PeerTLS.ServerName != "" {
		return true
	}
	host, _, _ := net.SplitHostPort(addr)
	return slices.ContainsFunc(c.Join, func(listed string) bool {
		known, _, _ := net.SplitHostPort(listed)
		return strings.EqualFold(known, host)
	})
}

// checkOwnCertificate refuses an address at which no instance would accept this one. A member
// would still get ready with it, so a rolling restart would go on to the next.
func (c *Config) checkOwnCertificate(own *certificates) error {
	if own.peer == nil || c.PeerCheck == PeerCheckOff {
		return nil
	}
	t := own.peer.Config()
	if len(t.Certificates) != 1 || t.Certificates[0].Leaf == nil || t.GetCertificate != nil || t.GetConfigForClient != nil {
		return nil // only a handshake tells which one is shown
	}
	host, _, _ := net.SplitHostPort(c.AdvertisePeer)
	switch err := t.Certificates[0].Leaf.VerifyHostname(cmp.Or(t.ServerName, host)); {
	case err == nil, t.ServerName == "" && c.late != nil: // the address may still change
		return nil
	case t.ServerName != "":
		return fmt.Errorf("config: PeerTLS: the certificates of all instances must name %q: %w", t.ServerName, err)
	default:
		return fmt.Errorf("config: AdvertisePeer: must be a host that is listed in this instance's certificate: %w", err)
	}
}
