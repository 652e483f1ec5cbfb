package secret

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode"
)

// InstanceName is the name in the certificates of all who have the secret.
const InstanceName = "instance.raftlock"

// caPrefix begins the name of a secret's CA. 16 hexadecimal digits follow.
const caPrefix = "raftlock CA "

var caName = regexp.MustCompile("^" + caPrefix + "[0-9a-f]{16}$")

// Issued reports whether a certificate names a secret's CA as its issuer, as that CA itself does.
// It checks no signature, so ask only about a certificate that you trust.
func Issued(cert *x509.Certificate) bool { return caName.MatchString(cert.Issuer.CommonName) }

const (
	// An instance's certificate is valid for clockSkew before and after its time in use.
	renewAfter = time.Hour
	clockSkew  = 24 * time.Hour
)

// TLS returns an instance's configuration to listen and to dial. Its certificate renews itself,
// and also names hosts, for clients that check those.
func (k *Keyring) TLS(hosts ...string) *tls.Config { return k.TLSFor(func() []string { return hosts }) }

// TLSFor is TLS for hosts that may change.
func (k *Keyring) TLSFor(hosts func() []string) *tls.Config {
	pool := x509.NewCertPool()
	for _, ca := range k.authorities() {
		pool.AddCert(ca.cert)
	}
	own := &renewing{ca: k.authorities()[0], hosts: hosts}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, ServerName: InstanceName, SessionTicketsDisabled: true,
		RootCAs: pool, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return own.get() },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return own.get() },
	}
}

// PeerTLS is TLS that accepts only instances.
func (k *Keyring) PeerTLS() *tls.Config {
	config := k.TLS()
	config.VerifyConnection = func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 || !k.IsInstance(state.PeerCertificates[0]) {
			return errors.New("the certificate is for clients only")
		}
		return nil
	}
	return config
}

// IsInstance reports whether the owner of a certificate's key has one of the secrets. cert may be nil.
//
// The name would not do: a host's own server may trust other CAs. The signature is too slow to
// check for each call. So an instance's key id is an HMAC of its public key.
func (k *Keyring) IsInstance(cert *x509.Certificate) bool {
	return cert != nil && cert.Subject.CommonName == InstanceName && slices.ContainsFunc(k.authorities(), func(ca authority) bool {
		return hmac.Equal(cert.SubjectKeyId, ca.tag(cert.RawSubjectPublicKeyInfo))
	})
}

func (ca authority) tag(publicKey []byte) []byte {
	mac := hmac.New(sha256.New, ca.tagKey)
	mac.Write(publicKey)
	return mac.Sum(nil)
}

// ClientFiles are the contents of a remote program's PEM files.
type ClientFiles struct{ Cert, Key, CA []byte }

// Client makes a certificate for clients only.
func (k *Keyring) Client(name string, expires time.Time) (ClientFiles, error) {
	if name == InstanceName {
		return ClientFiles{}, fmt.Errorf("the name %q is reserved for instances", name)
	}
	pair, err := k.authorities()[0].issue(name, expires, nil)
	if err != nil {
		return ClientFiles{}, err
	}
	key, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	files := ClientFiles{Cert: encode("CERTIFICATE", pair.Certificate[0]), Key: encode("PRIVATE KEY", key)}
	for _, ca := range k.authorities() {
		files.CA = append(files.CA, encode("CERTIFICATE", ca.cert.Raw)...)
	}
	return files, err
}

func encode(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func (ca authority) issue(name string, expires time.Time, hosts []string) (*tls.Certificate, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-clockSkew), NotAfter: expires,
		BasicConstraintsValid: true, KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	if name == InstanceName {
		public, err := x509.MarshalPKIXPublicKey(key.Public())
		if err != nil {
			return nil, err
		}
		template.SubjectKeyId, template.ExtKeyUsage = ca.tag(public), append(template.ExtKeyUsage, x509.ExtKeyUsageServerAuth)
	}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if host != "" && !strings.ContainsFunc(host, func(r rune) bool { return r > unicode.MaxASCII }) {
			template.DNSNames = append(template.DNSNames, strings.TrimSuffix(host, "."))
		}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, ca.cert, key.Public(), ca.key)
	if err != nil {
		return nil, fmt.Errorf("create a certificate: %w", err)
	}
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, nil
}

// renewing is an instance's certificate.
type renewing struct {
	ca    authority
	hosts func() []string

	mu     sync.Mutex
	pair   *tls.Certificate
	named  []string // by pair
	issued time.Time
}

func (r *renewing) get() (_ *tls.Certificate, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now().Round(0) // certificates follow the wall clock, also if it is set back
	if hosts := r.hosts(); r.pair == nil || !slices.Equal(hosts, r.named) || now.Sub(r.issued).Abs() >= renewAfter {
		r.issued, r.named = now, hosts
		r.pair, err = r.ca.issue(InstanceName, now.Add(renewAfter+clockSkew), append([]string{InstanceName}, hosts...))
	}
	return r.pair, err
}
