package embed

import (
	"crypto/tls"

	"github.com/raftlock/raftlock/internal/adapter/peerwire"
)

// PeerCheck selects how a member verifies that a peer is the member it claims to be.
//
// Issue server certificates from the peer CA only to members. Anyone who has one can pose as a new
// member, which is enough to stop a single-member cluster.
type PeerCheck string

const (
	// PeerCheckHost is the default. It requires a server certificate that is valid for the host in
	// the peer's address, or for PeerTLS.ServerName if that is set.
	PeerCheckHost PeerCheck = "host"
	// PeerCheckName is like PeerCheckHost, but also requires the member's name as the certificate's
	// common name, or as one of its DNS names. Use it if members share a host or a ServerName.
	PeerCheckName PeerCheck = "name"
	// PeerCheckOff lets anyone who completes the TLS handshake act as any member.
	PeerCheckOff PeerCheck = "off"
)

// peerChecks has the valid values.
var peerChecks = map[PeerCheck]peerwire.Check{
	"": peerwire.CheckHost, PeerCheckHost: peerwire.CheckHost, PeerCheckName: peerwire.CheckName, PeerCheckOff: peerwire.CheckNothing,
}

// validatePeerCheck refuses TLS that cannot tell who a peer is, unless the check is off.
func (c *Config) validatePeerCheck(fault func(field, format string, args ...any)) {
	check, ok := peerChecks[c.PeerCheck]
	switch t := c.PeerTLS; {
	case !ok:
		fault("PeerCheck", "%q is not host, name or off", c.PeerCheck)
	case check == peerwire.CheckName && t == nil && c.PeerTLSFiles.Cert == "":
		fault("PeerCheck", "needs TLS between the members")
	case check == peerwire.CheckNothing || t == nil || !canListen(t, c.PeerTLSFiles):
	case t.InsecureSkipVerify:
		fault("PeerTLS", "has InsecureSkipVerify, so anybody could act as a member: remove it, or set PeerCheck to PeerCheckOff")
	case t.ClientAuth != tls.RequireAndVerifyClientCert && t.GetConfigForClient == nil && c.PeerTLSFiles.CA == "":
		fault("PeerTLS", "does not verify who connects, so anybody could act as a member: "+
			"set ClientAuth to RequireAndVerifyClientCert, or PeerCheck to PeerCheckOff")
	}
}
