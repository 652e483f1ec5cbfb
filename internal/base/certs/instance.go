package certs

import (
	"crypto/tls"
	"crypto/x509"
	"slices"

	"github.com/raftlock/raftlock/internal/base/secret"
)

// dialConfig is Config for a client. The CA of a secret serves one cluster only. So with such
// CAs, the client checks that the server is an instance, and not which host it has dialled.
// A configuration with a name or checks of its own keeps them.
func (s *Source) dialConfig() *tls.Config {
	s.refresh()
	s.mu.Lock()
	config, cas := s.mu.config, s.mu.cas.value
	s.mu.Unlock()
	otherCAs := len(cas) == 0 || slices.ContainsFunc(cas, func(ca *x509.Certificate) bool { return !secret.Issued(ca) })
	ownChecks := config.ServerName != "" || config.InsecureSkipVerify || config.VerifyConnection != nil || config.VerifyPeerCertificate != nil
	if otherCAs || ownChecks {
		return config
	}
	// ServerName would also replace the host in the hello, by which a proxy may route.
	config = config.Clone()
	config.InsecureSkipVerify = true
	config.VerifyConnection = func(state tls.ConnectionState) error { return verifyInstance(config, state.PeerCertificates) }
	return config
}

// verifyInstance checks a server's certificates. TLS has refused a server without any.
func verifyInstance(config *tls.Config, shown []*x509.Certificate) error {
	options := x509.VerifyOptions{Roots: config.RootCAs, DNSName: secret.InstanceName}
	if config.Time != nil {
		options.CurrentTime = config.Time()
	}
	if _, err := shown[0].Verify(options); err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: shown, Err: err}
	}
	return nil
}
