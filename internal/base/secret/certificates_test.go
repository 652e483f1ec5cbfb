package secret

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/released"
)

func leaf(t *testing.T, config *tls.Config) *x509.Certificate {
	t.Helper()
	pair, err := config.GetCertificate(nil)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func TestCertificateRenewsItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := parse(t, New()).TLS("locks.example")
		first, options := leaf(t, config), x509.VerifyOptions{Roots: config.RootCAs, DNSName: "locks.example"}
		time.Sleep(2 * clockSkew)
		if _, err := first.Verify(options); err == nil {
			t.Error("the first certificate has not expired")
		}
		if _, err := leaf(t, config).Verify(options); err != nil {
			t.Error(err)
		}
	})
}

func TestNameAndKeyIDMakeNoInstance(t *testing.T) {
	k := parse(t, New())
	own, other := leaf(t, k.TLS()), leaf(t, parse(t, New()).TLS())
	other.SubjectKeyId = own.SubjectKeyId
	if !k.IsInstance(own) || k.IsInstance(other) || k.IsInstance(nil) {
		t.Errorf("own: %t, other: %t", k.IsInstance(own), k.IsInstance(other))
	}
}

func parsePEM(t *testing.T, text []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(text)
	if block == nil {
		t.Fatalf("no PEM: %q", text)
	}
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return cert
}

func clientLeaf(t *testing.T, k *Keyring, expires time.Time) *x509.Certificate {
	t.Helper()
	files, err := k.Client("billing", expires)
	if err != nil {
		t.Fatal(err)
	}
	return parsePEM(t, files.Cert)
}

func verifyClient(cert *x509.Certificate, roots *x509.CertPool, now time.Time) error {
	_, err := cert.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}})
	return err
}

func TestClientCertificateExpiresAsAsked(t *testing.T) {
	expires := time.Now().Add(time.Hour).Truncate(time.Second)
	if got := clientLeaf(t, parse(t, New()), expires).NotAfter; !got.Equal(expires) {
		t.Errorf("it expires at %v, want %v", got, expires)
	}
}

func TestCertificateAllowsForAWrongClock(t *testing.T) {
	config := parse(t, New()).TLS()
	for _, skew := range []time.Duration{-23 * time.Hour, 23 * time.Hour} {
		if err := verifyClient(leaf(t, config), config.ClientCAs, time.Now().Add(skew)); err != nil {
			t.Errorf("with a clock that is off by %v: %v", skew, err)
		}
	}
}

func TestOnlyTLS13IsAccepted(t *testing.T) {
	k := parse(t, New())
	for version, want := range map[uint16]bool{tls.VersionTLS12: false, tls.VersionTLS13: true} {
		config := k.TLS()
		config.MinVersion, config.MaxVersion = version, version
		near, far := net.Pipe()
		dialed := make(chan error)
		go func() { dialed <- tls.Client(near, config).Handshake() }()
		err := tls.Server(far, k.TLS()).Handshake()
		_ = far.Close()
		if dialErr := <-dialed; (err == nil) != want {
			t.Errorf("%s: the server says %v, and the client %v", tls.VersionName(version), err, dialErr)
		}
	}
}

// The samples were issued at the start of a bubble, so they are valid in this one.
func TestReleasedCertificatesAndNewOnesTrustEachOther(t *testing.T) {
	released.Each(t, "secret.txt", func(t *testing.T, file string) {
		synctest.Test(t, func(t *testing.T) {
			sample := func(name string) *x509.Certificate {
				return parsePEM(t, released.Read(t, filepath.Join(filepath.Dir(file), name)))
			}
			k, oldCA := parse(t, string(released.Read(t, file))), x509.NewCertPool()
			oldCA.AddCert(sample("ca.pem"))
			for name, c := range map[string]struct {
				cert     *x509.Certificate
				roots    *x509.CertPool
				instance bool
			}{
				"old instance": {sample("instance.pem"), k.TLS().ClientCAs, true},
				"old client":   {sample("client.pem"), k.TLS().ClientCAs, false},
				"new instance": {leaf(t, k.TLS()), oldCA, true},
				"new client":   {clientLeaf(t, k, time.Now().Add(time.Hour)), oldCA, false},
			} {
				err := verifyClient(c.cert, c.roots, time.Now())
				if err == nil && c.instance {
					_, err = c.cert.Verify(x509.VerifyOptions{Roots: c.roots, DNSName: k.TLS().ServerName})
				}
				if err != nil || k.IsInstance(c.cert) != c.instance {
					t.Errorf("%s: IsInstance is %t, error %v", name, k.IsInstance(c.cert), err)
				}
			}
		})
	})
}
