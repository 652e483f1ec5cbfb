package certs_test

import (
	"crypto/tls"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func TestCAOfASecretAcceptsOnlyInstancesAtAnyName(t *testing.T) {
	const host = "locks.example"
	keys := must(secret.Parse(secret.New()))
	program := must(keys.Client(host, time.Now().Add(time.Hour)))
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, program.CA, 0o600); err != nil {
		t.Fatal(err)
	}
	instance := *must(keys.TLS().GetCertificate(nil))
	other := certtest.NewCA(t, "company").Files(t, certtest.Leaf{Name: "n1", Hosts: []string{secret.InstanceName}})
	for name, c := range map[string]struct {
		server   tls.Certificate
		ca       string
		base     *tls.Config
		accepted bool
	}{
		"an instance":        {instance, ca, nil, true},
		"a demanded name":    {instance, ca, &tls.Config{ServerName: host}, false},
		"a program":          {must(tls.X509KeyPair(program.Cert, program.Key)), ca, nil, false},
		"another cluster":    {*must(must(secret.Parse(secret.New())).TLS(host).GetCertificate(nil)), ca, nil, false},
		"another kind of CA": {must(tls.LoadX509KeyPair(other.Cert, other.Key)), other.CA, nil, false},
	} {
		server := httptest.NewUnstartedServer(nil)
		server.EnableHTTP2 = true
		server.TLS = &tls.Config{GetCertificate: func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if hello.ServerName != host {
				t.Errorf("%s: a proxy would route to %q", name, hello.ServerName)
			}
			return &c.server, nil
		}}
		server.StartTLS()
		conn := must(net.Dial("tcp", server.Listener.Addr().String()))
		_, _, err := must(certs.Open(c.base, certs.Files{CA: c.ca}, nil)).Credentials(nil).ClientHandshake(t.Context(), host+":7101", conn)
		if (err == nil) != c.accepted {
			t.Errorf("%s: the error is %v", name, err)
		}
		_ = conn.Close()
		server.Close()
	}
}
