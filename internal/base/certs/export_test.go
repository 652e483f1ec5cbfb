package certs

import (
	"crypto/x509"
	"errors"
)

// HoldCAs makes the reading of a changed CA file hang until release is closed.
func (s *Source) HoldCAs(release <-chan struct{}) {
	s.mu.cas.parse = func(contents [][]byte) ([]*x509.Certificate, error) {
		<-release
		return parseCAs(contents)
	}
}

// SlowCAs makes each reading call wait, and then fail.
func (s *Source) SlowCAs(wait func()) {
	s.mu.cas.contents = nil // so they seem changed
	s.mu.cas.parse = func([][]byte) ([]*x509.Certificate, error) {
		wait()
		return nil, errors.New("too slow")
	}
}
