package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Files are the names of PEM files. Cert and Key belong together.
type Files struct {
	Cert, Key string
	// CA holds the CAs of the other side. A server then requires a certificate
	// from each client.
	CA string
}

// Source is the TLS configuration of one port or one client. All methods may be called
// concurrently. A nil Source means no TLS; only Expiry and Failures may be called on it.
type Source struct {
	base     *tls.Config
	log      *slog.Logger
	failures atomic.Uint64

	mu struct {
		sync.Mutex
		pair   loaded[*tls.Certificate]
		cas    loaded[[]*x509.Certificate]
		config *tls.Config
		warned time.Time // when CheckExpiry last logged
		state  State     // what it logged
	}
}

// Open reads the files for the first time. They replace the certificates and CAs of
// base. Open returns nil if there is neither base nor a file. logger may be nil.
func Open(base *tls.Config, files Files, logger *slog.Logger) (*Source, error) {
	switch {
	case base == nil && files == (Files{}):
		return nil, nil
	case (files.Cert == "") != (files.Key == ""):
		return nil, errors.New("a certificate and its key are both needed")
	case base == nil:
		base = &tls.Config{MinVersion: tls.VersionTLS12}
	case base.GetConfigForClient != nil && files != (Files{}):
		return nil, errors.New("GetConfigForClient would hide the files: use one of the two")
	}
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	s := &Source{base: base.Clone(), log: logger}
	if files.Cert != "" {
		s.mu.pair = loaded[*tls.Certificate]{names: []string{files.Cert, files.Key}, parse: parsePair}
	}
	if files.CA != "" {
		s.mu.cas = loaded[[]*x509.Certificate]{names: []string{files.CA}, parse: parseCAs}
	}
	_, pairErr := s.mu.pair.refresh()
	_, caErr := s.mu.cas.refresh()
	if err := errors.Join(pairErr, caErr); err != nil {
		return nil, err
	}
	s.mu.config = s.build()
	return s, nil
}

// Config returns the configuration for one handshake, to listen or to dial. The caller
// must not change it.
func (s *Source) Config() *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refresh()
	return s.mu.config
}

// refresh reads the files again. The caller has mu.
func (s *Source) refresh() {
	newPair, err := s.mu.pair.refresh()
	if err != nil {
		s.log.Warn("cannot use the renewed certificate: the old one stays in use until you repair the files", "error", err)
	} else if newPair {
		s.log.Info("a renewed certificate is in use", "file", s.mu.pair.names[0], "expires", s.mu.pair.value.Leaf.NotAfter)
	}
	newCAs, err := s.mu.cas.refresh()
	if err != nil {
		s.log.Warn("cannot use the changed CA file: the old CAs stay in use until you repair it", "error", err)
	} else if newCAs {
		s.log.Info("a changed CA file is in use", "file", s.mu.cas.names[0], "cas", len(s.mu.cas.value))
	}
	if newPair || newCAs {
		s.mu.config = s.build()
	}
}

// build makes a configuration from the files as they were last read. The caller has mu.
func (s *Source) build() *tls.Config {
	config := s.base.Clone()
	if pair := s.mu.pair.value; pair != nil {
		config.Certificates, config.GetCertificate = []tls.Certificate{*pair}, nil
		// Without this, a client hides a certificate of a CA that the server does not
		// name, and both sides report a missing certificate.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }
	}
	if cas := s.mu.cas.value; cas != nil {
		pool := x509.NewCertPool()
		for _, ca := range cas {
			pool.AddCert(ca)
		}
		config.RootCAs, config.ClientCAs, config.ClientAuth = pool, pool, tls.RequireAndVerifyClientCert
		config.SessionTicketsDisabled = true // a resumed session could outlive its CA
	}
	return config
}
