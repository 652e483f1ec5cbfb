package certs

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftlock/raftlock/internal/base/owned"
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
	reading  chan struct{}             // holds a token while the files are read; nil without files
	began    atomic.Pointer[time.Time] // when that reading began; nil if there is none
	readings atomic.Uint64             // how many have begun
	seen     atomic.Pointer[time.Time] // when the last finished reading began; nil before the first

	mu struct {
		sync.Mutex
		pair   loaded[*tls.Certificate]
		cas    loaded[[]*x509.Certificate]
		secret loaded[*tls.Config] // replaces base
		config *tls.Config
		expiry Expiry    // of config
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
		return nil, errors.New("GetConfigForClient and certificate files cannot be used together")
	}
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	owned.Strings(&files.Cert, &files.Key, &files.CA)
	s := &Source{base: base.Clone(), log: logger}
	if files.Cert != "" {
		s.mu.pair = loaded[*tls.Certificate]{names: []string{files.Cert, files.Key}, parse: parsePair}
	}
	if files.CA != "" {
		s.mu.cas = loaded[[]*x509.Certificate]{names: []string{files.CA}, parse: parseCAs}
	}
	if files != (Files{}) {
		s.reading = make(chan struct{}, 1)
	}
	_, pairErr := s.mu.pair.refresh()
	_, caErr := s.mu.cas.refresh()
	if err := errors.Join(pairErr, caErr); err != nil {
		return nil, err
	}
	s.mu.config = s.build()
	s.mu.expiry = s.findExpiry()
	return s, nil
}

// FollowSecret returns the source of a client whose certificates come from a file with the cluster
// secret. base is from an earlier read of that file, and stays in use until another one succeeds.
func FollowSecret(base *tls.Config, file string) *Source {
	s := &Source{base: base.Clone(), log: slog.New(slog.DiscardHandler), reading: make(chan struct{}, 1)}
	s.mu.secret = loaded[*tls.Config]{names: []string{file}, parse: parseSecret}
	s.mu.config = s.build()
	return s
}

// Replace puts another configuration in the place of the base. It is for a source without files.
func (s *Source) Replace(base *tls.Config) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.secret.value = base
	s.mu.config = s.build()
}

// fault says why the current contents of a file are not in use, or returns "".
func (s *Source) fault() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.mu.secret.fault, s.mu.pair.fault, s.mu.cas.fault)
}

// Config returns the configuration for one handshake, to listen or to dial. The caller
// must not change it.
func (s *Source) Config() *tls.Config {
	s.refresh()
	return s.current()
}

// maxAge is how long after a change of the files Recent may still return the old configuration.
const maxAge = time.Second

// Recent is Config for a request on an open connection. All requests of a second share one reading of the files.
func (s *Source) Recent() *tls.Config {
	if seen := s.seen.Load(); seen == nil || time.Since(*seen) >= maxAge {
		s.refresh()
	}
	return s.current()
}

func (s *Source) current() *tls.Config {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.config
}

// readLimit is how long a file system that hangs may delay handshakes, health and metrics.
const readLimit = time.Second

// refresh reads the files again, unless they hang. Only one reading runs at a time: each
// one that hangs keeps a thread.
func (s *Source) refresh() {
	if began := s.began.Load(); s.reading == nil || began != nil && time.Since(*began) >= readLimit {
		return
	}
	earlier, limit := s.readings.Load(), time.NewTimer(readLimit)
	defer limit.Stop()
	select {
	case s.reading <- struct{}{}:
	case <-limit.C:
		return
	}
	if !s.readings.CompareAndSwap(earlier, earlier+1) {
		<-s.reading // a whole reading has run since this call began, so callers need not queue
		return
	}
	s.began.Store(new(time.Now()))
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.read()
		s.seen.Store(s.began.Swap(nil))
		<-s.reading
	}()
	select {
	case <-done:
	case <-limit.C:
		s.log.Warn("reading the certificate files timed out: the old ones stay in use; check their file system")
	}
}

// read reads the files without holding mu. The caller has the token of reading.
func (s *Source) read() {
	s.mu.Lock()
	pair, cas, secret := s.mu.pair, s.mu.cas, s.mu.secret
	s.mu.Unlock()
	newSecret, _ := secret.refresh() // a handshake that fails reports the fault
	newPair, err := pair.refresh()
	if err != nil {
		s.log.Warn("cannot use the renewed certificate: the old one stays in use until you repair the files", "error", err)
	} else if newPair {
		s.log.Info("reloaded the certificate", "file", pair.names[0], "expires", pair.value.Leaf.NotAfter)
	}
	newCAs, err := cas.refresh()
	if err != nil {
		s.log.Warn("cannot use the changed CA file: the old CAs stay in use until you repair it", "error", err)
	} else if newCAs {
		s.log.Info("reloaded the CA file", "file", cas.names[0], "cas", len(cas.value))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.pair, s.mu.cas, s.mu.secret = pair, cas, secret
	if newPair || newCAs || newSecret {
		s.mu.config = s.build()
		s.mu.expiry = s.findExpiry()
	}
}

// build makes a configuration from the files as they were last read. The caller has mu.
func (s *Source) build() *tls.Config {
	config := cmp.Or(s.mu.secret.value, s.base).Clone()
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
