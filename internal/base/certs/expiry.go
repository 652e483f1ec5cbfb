package certs

import (
	"bytes"
	"context"
	"crypto/x509"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

const (
	// maxNotice is how long before its end a certificate expires soon. For one with a
	// short life it is a fifth of that life: tools renew when a third is left.
	maxNotice = 14 * 24 * time.Hour
	// remind is how often the log repeats a warning.
	remind = time.Hour
)

// State says whether a certificate needs attention.
type State int

// The states of a certificate.
const (
	Valid State = iota
	ExpiresSoon
	Expired
)

// Expiry is when handshakes begin to fail. The zero value means never, or not known.
type Expiry struct {
	At      time.Time
	subject string
	notice  time.Duration
}

// State is the state at an instant.
func (e Expiry) State(now time.Time) State {
	switch {
	case e.At.IsZero() || e.At.Sub(now) > e.notice:
		return Valid
	case now.After(e.At):
		return Expired
	}
	return ExpiresSoon
}

// Describe says which certificate expires, and when.
func (e Expiry) Describe(now time.Time) string {
	verb := "expires"
	if e.State(now) == Expired {
		verb = "expired"
	}
	return fmt.Sprintf("certificate %q %s at %s", e.subject, verb, e.At.UTC().Format(time.RFC3339))
}

// Expiry returns the first end of the own certificate, its chain, and its CA. It does
// not know certificates that come from a callback, or CAs that come from no file.
func (s *Source) Expiry() Expiry {
	if s == nil {
		return Expiry{}
	}
	s.refresh()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.expiry
}

// findExpiry checks signatures, so it is too costly for each health probe. The caller has mu.
func (s *Source) findExpiry() Expiry {
	var chain []*x509.Certificate
	for _, pair := range s.mu.config.Certificates {
		for _, der := range pair.Certificate {
			if cert, err := x509.ParseCertificate(der); err == nil { // else handshakes fail, and say so
				chain = append(chain, cert)
			}
		}
	}
	if ca := lastCA(s.mu.cas.value, chain); ca != nil {
		chain = append(chain, ca)
	}
	if len(chain) == 0 {
		return Expiry{}
	}
	return expiryOf(slices.MinFunc(chain, byEnd))
}

func expiryOf(cert *x509.Certificate) Expiry {
	return Expiry{cert.NotAfter, cert.Subject.String(), min(maxNotice, cert.NotAfter.Sub(cert.NotBefore)/5)}
}

// lastCA is the CA that lasts longest among those that issued the chain. If none did, it
// is the one that lasts longest of all. An old CA that is left in the file does not count.
func lastCA(cas, chain []*x509.Certificate) *x509.Certificate {
	issuers := slices.DeleteFunc(slices.Clone(cas), func(ca *x509.Certificate) bool {
		return !slices.ContainsFunc(chain, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawIssuer, ca.RawSubject) && c.CheckSignatureFrom(ca) == nil // two CAs can share a name
		})
	})
	switch {
	case len(issuers) > 0:
		return slices.MaxFunc(issuers, byEnd)
	case len(cas) > 0:
		return slices.MaxFunc(cas, byEnd)
	}
	return nil
}

func byEnd(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }

// CheckExpiry is Expiry. It also logs a certificate that expires soon or has expired:
// at once, and then once an hour.
func (s *Source) CheckExpiry(now time.Time) Expiry {
	expiry := s.Expiry()
	state := expiry.State(now)
	s.mu.Lock()
	defer s.mu.Unlock()
	if state == s.mu.state && now.Sub(s.mu.warned) < remind {
		return expiry
	}
	s.mu.state, s.mu.warned = state, now
	level, text := slog.LevelWarn, "a certificate expires soon: renew it"
	if state == Expired {
		level, text = slog.LevelError, "a certificate has expired, and new connections fail: renew it now"
	}
	if state != Valid {
		s.log.Log(context.Background(), level, text, "subject", expiry.subject, "expires", expiry.At)
	}
	return expiry
}
