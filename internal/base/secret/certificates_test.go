package secret

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"testing/synctest"
	"time"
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
