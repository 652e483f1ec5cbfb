package certs

import "crypto/x509"

// HoldCAs makes the reading of a changed CA file hang until release is closed.
func (s *Source) HoldCAs(release <-chan struct{}) {
	s.mu.cas.parse = func(contents [][]byte) ([]*x509.Certificate, error) {
		<-release
		return parseCAs(contents)
	}
}
