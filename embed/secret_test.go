package embed_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/adapter/peerwire"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestLongSecretRotatesByRollingRestarts(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	old, next := secret.New(), secret.New()
	s, text := newSite(t, names(3)...), old
	s.adjust = func(cfg *embed.Config) { cfg.Secret = text }
	members := s.start(names(3)...)
	token := acquire(t, members["n1"], "a", "holder")
	for _, text = range []string{old + "," + next, next + "," + old, next} {
		for _, name := range names(3) {
			wantError(t, "close", members[name].Close(), nil)
			members[name] = s.start(name)[name]
			if got := lockInfo(t, members[name], "a").Version; got != token {
				t.Fatalf("token %d, want %d", got, token)
			}
		}
	}
	if s.log.says(secret.Prefix) || s.log.says("same secret") {
		t.Error("the log has a secret, or a refusal")
	}
}

func TestWrongSecretIsNamedOnBothSides(t *testing.T) {
	t.Parallel()
	s := newSite(t, "n1", "n2")
	s.adjust = func(cfg *embed.Config) { cfg.Secret = secret.New() }
	first, second := s.open("n1"), s.open("n2")
	eventually(t, "both errors", func() bool {
		return s.log.says("rejected a connection", "same secret") && s.log.says("waiting for another member", "same secret")
	})
	if first.Node().ClusterID() != "" || second.Node().ClusterID() != "" {
		t.Error("a cluster was formed")
	}
}

// clientTLS is the TLS of a program with the files of `raftlock cert`.
func clientTLS(t *testing.T, text, name string) *tls.Config {
	t.Helper()
	keys, err := secret.Parse(text)
	wantError(t, "parse", err, nil)
	files, err := keys.Client(name, time.Now().Add(time.Hour))
	wantError(t, "issue", err, nil)
	pair, err := tls.X509KeyPair(files.Cert, files.Key)
	wantError(t, "load", err, nil)
	config := &tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(files.CA)
	return config
}

func TestSecretSeparatesInstancesFromPrograms(t *testing.T) {
	t.Parallel()
	s, text := newSite(t, "n1", "n2"), secret.New()
	s.adjust = func(cfg *embed.Config) {
		cfg.Secret, cfg.ListenClient, cfg.TickInterval = text, "127.0.0.1:0", 0
		cfg.Authorize = func(_ context.Context, call access.Call) (access.Rights, error) {
			return access.Rights{Identity: call.Name(), Lock: []string{"invoices"}}, nil
		}
	}
	members := s.start("n1", "n2", "extra")
	release(t, members["n1"], "a", "holder", acquire(t, members["extra"], "a", "holder"))

	config := clientTLS(t, text, "billing")
	locks, err := client.Dial(client.Config{Endpoints: []string{members["n1"].ClientAddr()}, TLS: config})
	wantError(t, "dial", err, nil)
	defer locks.Close()
	for lock, want := range map[string]error{"invoices": nil, "a": client.ErrPermissionDenied} {
		wantError(t, lock, errorOf(locks.Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "c", TTL: longTTL})), want)
	}
	if owner := lockInfo(t, members["extra"], "invoices").OwnerID; owner != "billing::c" {
		t.Errorf("the owner is %q", owner)
	}

	config = config.Clone()
	config.ServerName = secret.InstanceName
	source, _ := certs.Open(config, certs.Files{}, nil)
	dialer := peerwire.NewDialer(source, peerwire.CheckHost, nil)
	defer dialer.Close()
	if _, err := dialer.Dial(t.Context(), members["n1"].PeerAddr()); err == nil {
		t.Error("the peer port accepts a program's certificate")
	}
}

// startWithSecret starts three instances with Join, and returns one of them.
func startWithSecret(t *testing.T, hosts ...string) (_ *site, _ *embed.Member, text string) {
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.CertificateHosts, cfg.LeaveTimeout = hosts, 1
	}
	return s, s.start(names(3)...)["n1"], text
}

// dialWithFiles returns a client with the files of `raftlock cert`. It knows m by a name that no certificate has.
func dialWithFiles(t *testing.T, m *embed.Member, text, name string, expires time.Time) client.Client {
	keys, err := secret.Parse(text)
	wantError(t, "parse", err, nil)
	made, err := keys.Client(name, expires)
	wantError(t, "issue", err, nil)
	write := func(content []byte) string {
		file := filepath.Join(t.TempDir(), "pem")
		wantError(t, "write", os.WriteFile(file, content, 0o600), nil)
		return file
	}
	locks, err := client.Dial(client.Config{
		Endpoints: []string{"unlisted.example:7101"}, NoLookup: true, TLSFiles: client.TLSFiles{Cert: write(made.Cert), Key: write(made.Key), CA: write(made.CA)},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) { return net.Dial("tcp", m.ClientAddr()) })},
	})
	wantError(t, "dial", err, nil)
	t.Cleanup(func() { _ = locks.Close() })
	return locks
}

func TestSecretServesOtherHostNames(t *testing.T) {
	t.Parallel()
	_, m, text := startWithSecret(t, "locks.example, *.billing.example", "192.0.2.7")
	server := httptest.NewUnstartedServer(m.APIHandler())
	server.TLS = m.StatusTLS()
	server.StartTLS()
	defer server.Close()
	for host, named := range map[string]bool{"locks.example": true, "eu.billing.example": true, "192.0.2.7": true, "localhost": true, "unlisted.example": false} {
		config := clientTLS(t, text, "billing")
		config.ServerName = host
		conn, err := tls.Dial("tcp", server.Listener.Addr().String(), config)
		if err == nil {
			_ = conn.Close()
		}
		if (err == nil) != named {
			t.Errorf("%s: the error is %v", host, err)
		}
	}
	locks := dialWithFiles(t, m, text, "billing", time.Now().Add(time.Hour))
	wantError(t, "a Go client", errorOf(locks.GetStatus(t.Context(), &client.GetStatusRequest{})), nil)
}

func TestBadCertificateHostsAreRefused(t *testing.T) {
	text := secret.New()
	for hosts, text := range map[string]string{"locks": "", "locks:7301": text, "https://locks": text, "bücher": text, "*": text, strings.Repeat("a,", 101): text} {
		if _, err := embed.Open(embed.Config{Secret: text, CertificateHosts: []string{hosts}}); err == nil || !strings.Contains(err.Error(), "CertificateHosts") {
			t.Errorf("%q: %v", hosts, err)
		}
	}
}

func TestCallersCertificateIsNamedBeforeAndAfterItExpires(t *testing.T) {
	t.Parallel()
	s, m, text := startWithSecret(t)
	end := time.Now().Add(time.Hour).Truncate(time.Second)
	wantError(t, "status", errorOf(dialWithFiles(t, m, text, "billing", end).GetStatus(t.Context(), &client.GetStatusRequest{})), nil)
	keys, err := secret.Parse(text)
	wantError(t, "parse", err, nil)
	own, err := keys.TLS().GetCertificate(nil)
	wantError(t, "issue", err, nil)
	instance, err := x509.ParseCertificate(own.Certificate[0])
	wantError(t, "read", err, nil)
	for _, cert := range []*x509.Certificate{instance, clientTLS(t, text, "worker").Certificates[0].Leaf} {
		askAPI(t, m, &tls.ConnectionState{PeerCertificates: []*x509.Certificate{cert}}, "locks", "", 200)
	}
	if errorOf(dialWithFiles(t, m, text, "late", time.Now().Add(-time.Hour)).GetStatus(t.Context(), &client.GetStatusRequest{})) == nil {
		t.Error("an expired certificate is accepted")
	}
	for caller, words := range map[string]string{"billing": "expires soon", "worker": "expires soon", "late": "has expired"} {
		eventually(t, "the warning about "+caller, func() bool { return s.log.says(words, "caller="+caller) })
	}
	if ends := m.Metrics(t.Context()).CallerCertificates; len(ends) != 2 || !ends["billing"].Equal(end) {
		t.Errorf("the metrics have %v", ends)
	}
}
