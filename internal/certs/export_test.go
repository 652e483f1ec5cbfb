package certs

import (
	"crypto/x509"
	"errors"
	"time"
)

// HoldCAs makes the reading of a changed CA file hang until release is closed.
func (s *Source) HoldCAs(release <-chan struct{}) {
	s.mu.cas.parse = func(contents [][]byte) ([]*x509.Certificate, error) {
		<-release
		return parseCAs(contents)
	}
}

// SlowCAs makes each reading take d, and then fail.
func (s *Source) SlowCAs(d time.Duration) {
	s.mu.cas.contents = nil // so they seem changed
	s.mu.cas.parse = func([][]byte) ([]*x509.Certificate, error) {
		time.Sleep(d)
		return nil, errors.New("too slow")
	}
}
