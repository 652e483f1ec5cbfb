package certs

import (
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/raftlock/raftlock/internal/base/loglimit"
	"github.com/raftlock/raftlock/internal/base/secret"
)

const (
	// maxCallers bounds the certificates in Callers. Half of the places are kept for those that end soon.
	maxCallers = 1000
	// forgetAfter is how long an unused certificate counts. It covers a program that runs once a day.
	forgetAfter = 25 * time.Hour
	// replacedAfter is the same if its caller has shown a newer one since. Several processes can share a name.
	replacedAfter = 10 * time.Minute
	// remindOfCaller is how often the log repeats a warning.
	remindOfCaller = 24 * time.Hour
	// shortLife marks the certificates that a tool renews. Connections outlive them all the time.
	shortLife = 7 * 24 * time.Hour
)

const callerExpired = "a caller's certificate has expired, and its new connections fail: renew it now"

// Callers remembers when the certificates of a server's callers expire. Set Log before its
// first use. All methods may be called concurrently.
type Callers struct {
	Log      *slog.Logger
	refusals loglimit.Limiter

	mu   sync.Mutex
	used map[callerKey]*usage
}

type callerKey struct {
	name string
	end  int64 // in Unix time
}

type usage struct {
	Expiry
	seen, warned time.Time
	logged       State
}

// Saw records a call with a verified certificate.
func (c *Callers) Saw(name string, cert *x509.Certificate, now time.Time) {
	if cert.NotAfter.Sub(cert.NotBefore) < shortLife && !secret.Issued(cert) {
		return
	}
	if c.record(name, cert, now) {
		c.Check(now)
	}
}

func (c *Callers) record(name string, cert *x509.Certificate, now time.Time) (added bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := callerKey{name, cert.NotAfter.Unix()}
	if u := c.used[key]; u != nil {
		u.seen = now
		return false
	}
	if len(c.used) >= maxCallers || len(c.used) >= maxCallers/2 && cert.NotAfter.Sub(now) > maxNotice {
		return false
	}
	if c.used == nil {
		c.used = map[callerKey]*usage{}
	}
	c.used[key] = &usage{Expiry: expiryOf(cert), seen: now}
	return true
}

// Check forgets the certificates that are out of use, and logs those that expire soon or have expired.
func (c *Callers) Check(now time.Time) {
	for key, state := range c.due(now) {
		text := "a caller's certificate expires soon: renew it"
		if state == Expired {
			text = callerExpired
		}
		c.Log.Warn(text, "caller", key.name, "expires", time.Unix(key.end, 0).UTC())
	}
}

// due returns the certificates that the log must name now.
func (c *Callers) due(now time.Time) map[callerKey]State {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.forget(now)
	due := map[callerKey]State{}
	for key, u := range c.used {
		if state := u.State(now); state != Valid && (state != u.logged || now.Sub(u.warned) >= remindOfCaller) {
			u.logged, u.warned, due[key] = state, now, state
		}
	}
	return due
}

// forget needs mu.
func (c *Callers) forget(now time.Time) {
	latest := map[string]*usage{}
	for key, u := range c.used {
		if other := latest[key.name]; other == nil || u.seen.After(other.seen) {
			latest[key.name] = u
		}
	}
	maps.DeleteFunc(c.used, func(key callerKey, u *usage) bool {
		unused := now.Sub(u.seen)
		return unused >= forgetAfter || unused >= replacedAfter && latest[key.name].At.After(u.At)
	})
}

// Ends returns the first end of each caller's certificates.
func (c *Callers) Ends() map[string]time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	ends := map[string]time.Time{}
	for key, u := range c.used {
		if end, ok := ends[key.name]; !ok || u.At.Before(end) {
			ends[key.name] = u.At
		}
	}
	return ends
}

// Refused logs the certificate that err calls expired, if there is one. Nobody has checked its
// signature, so it is not remembered.
func (c *Callers) Refused(from string, err error, now time.Time) {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired && now.After(invalid.Cert.NotAfter) {
		c.refusals.Warn(c.Log, now, callerExpired, "caller", fmt.Sprintf("%.128s", invalid.Cert.Subject.CommonName), "expires", invalid.Cert.NotAfter, "from", from)
	}
}
