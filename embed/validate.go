package embed

import (
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"unicode/utf8"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/adapter/walstore"
)

// validate reports all faults, those that raftlock.Open would find included:
// nothing must have been made on the disk by then.
func (c *Config) validate() error {
	errs := []error{c.node(nil, nil).Validate()}
	fault := func(field, format string, args ...any) {
		errs = append(errs, fmt.Errorf("config: %s: %s", field, fmt.Sprintf(format, args...)))
	}
	c.validateCommon(fault)
	c.validateWithoutJoin(fault)
	for _, name := range slices.Sorted(maps.Keys(c.InitialCluster)) {
		addr := c.InitialCluster[name]
		if _, _, err := net.SplitHostPort(addr); err != nil {
			fault("InitialCluster", "address of member %q: %v", name, err)
		} else if !utf8.ValidString(addr) { // gRPC could not send the list of members
			fault("InitialCluster", "address %q of member %q is not UTF-8", addr, name)
		} else if c.peersNeedTLS() && !isLoopback(addr) {
			fault("PeerTLS", "is required, as member %q is at %s: without TLS only loopback addresses are allowed (or set Insecure)", name, addr)
		}
	}
	if _, named := c.InitialCluster[c.Name]; !named && len(c.InitialCluster) > 0 && !c.Standalone {
		fault("InitialCluster", "correct Name, or set ListenClient on all instances to run this one as a client")
	}
	c.validateStandalone(fault)
	c.validateListener(fault)
	return errors.Join(errs...)
}

// validateCommon checks what does not depend on Join.
func (c *Config) validateCommon(fault func(field, format string, args ...any)) {
	if c.DataDir == "" && c.Arbiter == nil {
		fault("DataDir", "is required: give each member its own persistent directory")
	}
	if !canListen(c.PeerTLS, c.PeerTLSFiles) {
		fault("PeerTLS", "has no certificate: set PeerTLSFiles.Cert and Key, or PeerTLS.Certificates")
	}
	if c.PeerTLSFiles.Cert != "" && c.PeerTLSFiles.CA == "" {
		fault("PeerTLSFiles", "CA is required: it decides who may be a member")
	}
	if c.Stream < client.StreamAuto || c.Stream > client.StreamOff {
		fault("Stream", "must be client.StreamAuto, client.StreamOn or client.StreamOff")
	}
	c.validatePeerCheck(fault)
	c.validateClient(fault)
}

// validateStandalone refuses a cluster of one that nobody has asked for. A data
// directory that belongs to a cluster says enough.
func (c *Config) validateStandalone(fault func(field, format string, args ...any)) {
	_, named := c.InitialCluster[c.Name]
	alone := len(c.InitialCluster) == 0 || named && len(c.InitialCluster) == 1
	switch {
	case c.Standalone && !alone:
		fault("Standalone", "is set, but InitialCluster names other members: remove Standalone")
	case alone && !c.Standalone && !walstore.HasCluster(c.DataDir):
		fault("InitialCluster", "names no other member. "+
			"For a cluster of several members, list all names and addresses, identically on every member. "+
			"For a cluster of one member, set Standalone; other instances will not see its locks")
	}
}

func (c *Config) validateListener(fault func(field, format string, args ...any)) {
	listen := c.ListenPeer
	if c.PeerListener != nil {
		if listen != "" {
			fault("ListenPeer", "is set, and so is PeerListener: set only one")
		}
		listen = c.PeerListener.Addr().String()
	}
	if listen == "" {
		return // no such member; that is a fault already
	}
	if _, _, err := net.SplitHostPort(listen); err != nil {
		fault("ListenPeer", "%v", err)
		return
	}
	if isLoopback(listen) {
		return
	}
	if len(c.InitialCluster) == 0 {
		fault("InitialCluster", "is required to listen for peers at %s: a cluster of one listens on the loopback interface only", listen)
	}
	if c.peersNeedTLS() {
		fault("PeerTLS", "is required to listen at %s: without TLS only loopback addresses are allowed (or set Insecure)", listen)
	}
}

func (c *Config) validateClient(fault func(field, format string, args ...any)) {
	if !canListen(c.ClientTLS, c.ClientTLSFiles) {
		fault("ClientTLS", "has no certificate: set ClientTLSFiles.Cert and Key, or ClientTLS.Certificates")
	}
	if a := c.AdvertiseClient; a != "" {
		if host, port, err := net.SplitHostPort(a); err != nil {
			fault("AdvertiseClient", "%v", err)
		} else if !utf8.ValidString(a) { // gRPC could not send the status, or the list of members
			fault("AdvertiseClient", "address %q is not UTF-8", a)
		} else if isWildcard(host) || port == "" || port == "0" {
			fault("AdvertiseClient", "clients cannot connect to %s: set the host and port at which they reach this member", a)
		}
	}
	listen := c.ListenClient
	if c.ClientListener != nil {
		if listen != "" {
			fault("ListenClient", "is set, and so is ClientListener: set only one")
		}
		if _, ok := c.ClientListener.Addr().(*net.TCPAddr); !ok {
			return // a socket of this machine, or of this process
		}
		listen = c.ClientListener.Addr().String()
	}
	if listen == "" {
		return
	}
	if _, _, err := net.SplitHostPort(listen); err != nil {
		fault("ListenClient", "%v", err)
		return
	}
	if c.ClientTLS == nil && c.ClientTLSFiles.Cert == "" && !c.Insecure && !isLoopback(listen) {
		fault("ClientTLS", "is required to listen at %s: without TLS only loopback addresses are allowed (or set Insecure)", listen)
	}
}

// peersNeedTLS reports whether peers must stay on the loopback interface.
func (c *Config) peersNeedTLS() bool {
	return c.PeerTLS == nil && c.PeerTLSFiles.Cert == "" && !c.Insecure
}

// canListen reports whether a configuration has what a listener needs; none at
// all is fine.
func canListen(t *tls.Config, files TLSFiles) bool {
	if t == nil {
		return files.Cert != "" || files == TLSFiles{}
	}
	return files.Cert != "" || len(t.Certificates) > 0 || t.GetCertificate != nil || t.GetConfigForClient != nil
}
