// Package certtest makes certificates for tests, as files or in memory.
//
//	ca := certtest.NewCA(t, "test CA")
//	files := ca.Files(t, certtest.Leaf{Name: "n1"})
package certtest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/certs"
)

// CA issues certificates.
type CA struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

// Leaf describes a certificate. It is valid for 127.0.0.1.
type Leaf struct {
	Name       string    // its common name
	ClientOnly bool      // else it is for servers, too
	Expires    time.Time // default: in a year
	Hosts      []string  // more DNS names
}

const year = 365 * 24 * time.Hour

// NewCA makes a CA that is valid for ten years.
func NewCA(tb testing.TB, name string) *CA {
	tb.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotAfter: time.Now().Add(10 * year),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	return sign(tb, template, nil)
}

// sign makes a key and its certificate. Without a parent it signs itself.
func sign(tb testing.TB, template *x509.Certificate, parent *CA) *CA {
	tb.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	check(tb, err)
	if parent == nil {
		parent = &CA{template, key}
	}
	template.NotBefore = time.Now().Add(-year)
	der, err := x509.CreateCertificate(rand.Reader, template, parent.cert, key.Public(), parent.key)
	check(tb, err)
	cert, err := x509.ParseCertificate(der)
	check(tb, err)
	return &CA{cert, key}
}

// Files writes a new certificate, its key and this CA to a new directory.
func (ca *CA) Files(tb testing.TB, leaf Leaf) certs.Files {
	tb.Helper()
	dir := tb.TempDir()
	files := certs.Files{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "key.pem"), CA: filepath.Join(dir, "ca.pem")}
	ca.Issue(tb, files, leaf)
	Trust(tb, files, ca)
	return files
}

func (ca *CA) issue(tb testing.TB, leaf Leaf) *CA {
	tb.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: leaf.Name}, NotAfter: leaf.Expires,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	template.DNSNames = append(template.DNSNames, leaf.Hosts...)
	if leaf.Expires.IsZero() {
		template.NotAfter = time.Now().Add(year)
	}
	if !leaf.ClientOnly {
		template.ExtKeyUsage = append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	return sign(tb, template, ca)
}

// Issue writes a new certificate to files.Cert, then its key to files.Key.
func (ca *CA) Issue(tb testing.TB, files certs.Files, leaf Leaf) {
	tb.Helper()
	issued := ca.issue(tb, leaf)
	der, err := x509.MarshalECPrivateKey(issued.key)
	check(tb, err)
	check(tb, os.WriteFile(files.Cert, issued.pem(), 0o600))
	check(tb, os.WriteFile(files.Key, pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der}), 0o600))
}

// Certificate returns a new certificate with its key.
func (ca *CA) Certificate(tb testing.TB, leaf Leaf) tls.Certificate {
	tb.Helper()
	issued := ca.issue(tb, leaf)
	return tls.Certificate{Certificate: [][]byte{issued.cert.Raw}, PrivateKey: issued.key}
}

// ViaIntermediate is like Certificate, but a new CA below this one issues the certificate.
// With clientOnly, that CA is valid only for clients.
func (ca *CA) ViaIntermediate(tb testing.TB, leaf Leaf, clientOnly bool) tls.Certificate {
	tb.Helper()
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: "intermediate"}, NotAfter: ca.cert.NotAfter,
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	if clientOnly {
		template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	}
	issuer := sign(tb, template, ca)
	pair := issuer.Certificate(tb, leaf)
	pair.Certificate = append(pair.Certificate, issuer.cert.Raw)
	return pair
}

// Pool returns a new pool with only this CA.
func (ca *CA) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(ca.cert)
	return pool
}

// OneSided returns a configuration with a new certificate. It does not ask clients for one.
func (ca *CA) OneSided(tb testing.TB, name string) *tls.Config {
	tb.Helper()
	return &tls.Config{Certificates: []tls.Certificate{ca.Certificate(tb, Leaf{Name: name})}, RootCAs: ca.Pool()}
}

// Mutual is like OneSided, but clients must show a certificate of this CA.
func (ca *CA) Mutual(tb testing.TB, name string) *tls.Config {
	tb.Helper()
	config := ca.OneSided(tb, name)
	config.ClientCAs, config.ClientAuth = ca.Pool(), tls.RequireAndVerifyClientCert
	return config
}

// Trust replaces files.CA with these CAs.
func Trust(tb testing.TB, files certs.Files, cas ...*CA) {
	tb.Helper()
	var text []byte
	for _, ca := range cas {
		text = append(text, ca.pem()...)
	}
	check(tb, os.WriteFile(files.CA+".new", text, 0o600))
	check(tb, os.Rename(files.CA+".new", files.CA))
}

func (ca *CA) pem() []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.cert.Raw})
}

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
