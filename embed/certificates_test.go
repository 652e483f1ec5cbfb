package embed_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// cable dials for a client, and can cut all its connections.
type cable struct {
	mu    sync.Mutex
	conns []net.Conn
}

func (c *cable) dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.conns = append(c.conns, conn)
	}
	return conn, err
}

func (c *cable) cut() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
	c.conns = nil
}

// All certificates are renewed twice, the second time by a new CA. After each step the
// client must shake hands again; after the last one, so must the members.
func TestLongCertificatesAreRenewedUnderLoad(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	old, next := certtest.NewCA(t, "old"), certtest.NewCA(t, "next")
	files := map[string]certs.Files{}
	for _, name := range append(names(3), "billing") {
		files[name] = old.Files(t, certtest.Leaf{Name: name})
	}
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) {
		cfg.ListenClient = "127.0.0.1:0"
		cfg.PeerTLSFiles, cfg.ClientTLSFiles = embed.TLSFiles(files[cfg.Name]), embed.TLSFiles(files[cfg.Name])
	}
	members := s.start(names(3)...)

	wire, cfg := &cable{}, client.DefaultClientConfig()
	cfg.TLSFiles, cfg.DialOptions = client.TLSFiles(files["billing"]), []grpc.DialOption{grpc.WithContextDialer(wire.dial)}
	cfg.RetryPolicy.MaxRetries, cfg.RetryPolicy.InitialBackoff = 30, 5*time.Millisecond // for the cuts; handshakes are counted below
	for _, m := range members {
		cfg.Endpoints = append(cfg.Endpoints, m.ClientAddr())
	}
	locks, err := client.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close()
	var calls atomic.Int64
	var load sync.WaitGroup
	running, stop := context.WithCancel(t.Context())
	defer load.Wait()
	defer stop()
	for i := range 4 {
		load.Go(func() {
			for running.Err() == nil && !t.Failed() {
				if err := client.Do(t.Context(), locks, fmt.Sprint("lock-", i), func(context.Context, int64) error { return nil }); err != nil {
					t.Errorf("a call failed: %v", err)
				}
				calls.Add(1)
			}
		})
	}

	for _, step := range []func(name string, f certs.Files){
		func(name string, f certs.Files) { old.Issue(t, f, certtest.Leaf{Name: name}) },
		func(_ string, f certs.Files) { certtest.Trust(t, f, old, next) },
		func(name string, f certs.Files) { next.Issue(t, f, certtest.Leaf{Name: name}) },
		func(_ string, f certs.Files) { certtest.Trust(t, f, next) },
	} {
		for name, f := range files {
			step(name, f)
		}
		wire.cut()
		goal := calls.Load() + 20
		eventually(t, "calls go on", func() bool { return calls.Load() >= goal || t.Failed() })
	}
	if err := members["n3"].Close(); err != nil {
		t.Fatal(err)
	}
	acquire(t, s.start("n3")["n3"], "at-n3", "c")
	for name, m := range members {
		for _, port := range m.TLSStatus() {
			if port.HandshakeFailures != 0 {
				t.Errorf("%s: %d handshakes failed at the %s port", name, port.HandshakeFailures, port.Side)
			}
		}
	}
}

func TestExpiryShowsInHealthAndLog(t *testing.T) {
	t.Parallel()
	ca, soon := certtest.NewCA(t, "ca"), time.Now().Add(time.Hour).Truncate(time.Second)
	peer, served := ca.Files(t, certtest.Leaf{Name: "n1", Expires: soon}), ca.Files(t, certtest.Leaf{Name: "n1"})
	s := newSite(t, "n1")
	s.adjust = func(cfg *embed.Config) {
		cfg.ListenClient, cfg.PeerTLSFiles, cfg.ClientTLSFiles = "127.0.0.1:0", embed.TLSFiles(peer), embed.TLSFiles(served)
	}
	m := s.start("n1")["n1"]
	health := func(code int, text string) {
		t.Helper()
		eventually(t, fmt.Sprintf("health is %d %q", code, text), func() bool {
			answer := httptest.NewRecorder()
			m.HealthHandler().ServeHTTP(answer, httptest.NewRequest(http.MethodGet, "/", nil))
			return answer.Code == code && strings.HasPrefix(answer.Body.String(), text)
		})
	}
	health(http.StatusOK, `serving; peer TLS: certificate "CN=n1" expires at `)
	eventually(t, "the log warns", func() bool { return s.log.says("WARN", "expires soon", "side=peer") })
	if got := m.TLSStatus(); len(got) != 2 || got[0].Side != "peer" || !got[0].Expires.Equal(soon) {
		t.Errorf("TLSStatus is %+v", got)
	}

	ca.Issue(t, peer, certtest.Leaf{Name: "n1"})
	ca.Issue(t, served, certtest.Leaf{Name: "n1", Expires: time.Now().Add(-time.Hour)})
	health(http.StatusServiceUnavailable, `client TLS: certificate "CN=n1" expired at `)
	locks, err := client.Dial(client.Config{
		Endpoints: []string{m.ClientAddr()}, TLSFiles: client.TLSFiles(ca.Files(t, certtest.Leaf{Name: "c"})),
		RetryPolicy: client.RetryPolicy{InitialBackoff: time.Millisecond},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer locks.Close()
	eventually(t, "a client is told, and the log says so", func() bool {
		_, err := locks.GetLocks(t.Context(), &client.GetLocksRequest{})
		return err != nil && strings.Contains(err.Error(), "expired") && s.log.says("handshake failed")
	})
	if got := m.TLSStatus()[1]; got.HandshakeFailures == 0 {
		t.Errorf("TLSStatus is %+v", got)
	}

	ca.Issue(t, served, certtest.Leaf{Name: "n1"})
	health(http.StatusOK, "serving\n")
}

// With TLS only who shows the right certificate is served.
func TestClientTLS(t *testing.T) {
	t.Parallel()
	ca, stranger := certtest.NewCA(t, "test CA"), certtest.NewCA(t, "test CA")
	m := openMember(t, embed.Config{
		Name: "n1", DataDir: t.TempDir(), Standalone: true, TickInterval: tick, ListenClient: "127.0.0.1:0", ClientTLS: ca.Mutual(t, "n1"),
	})
	awaitReady(t, "n1", m)
	dialing := func(a *certtest.CA) *tls.Config {
		config := a.Mutual(t, "client")
		config.RootCAs, config.ServerName = ca.Pool(), "127.0.0.1"
		return config
	}
	take(t, remote(t, m.ClientAddr(), credentials.NewTLS(dialing(ca))), "a", "one")
	for name, creds := range map[string]credentials.TransportCredentials{
		"no TLS":            insecure.NewCredentials(),
		"another authority": credentials.NewTLS(dialing(stranger)),
		"no certificate":    credentials.NewTLS(&tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"}),
	} {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		_, err := pb.NewRaftLockClient(remote(t, m.ClientAddr(), creds)).Health(ctx, &pb.HealthRequest{})
		cancel()
		if status.Code(err) != codes.Unavailable {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestMutualTLS(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t, "test CA")
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) { cfg.PeerTLS = ca.Mutual(t, cfg.Name) }
	for name, m := range s.start(names(3)...) {
		acquire(t, m, "lock-of-"+name, name)
	}
}

// Who cannot show the right certificate is not let in. Nobody gives up, both
// sides' logs say why, and once it is mended the cluster is there.
func TestPeerWithoutTheRightCertificate(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	ca, stranger := certtest.NewCA(t, "test CA"), certtest.NewCA(t, "test CA")
	for name, test := range map[string]struct {
		tls        func() *tls.Config
		here, peer string // what the logs say
	}{
		"none": {func() *tls.Config {
			// It shows one when it is dialled, for it must listen, but has none
			// for where it dials.
			both := ca.Mutual(t, "n3")
			certificate := both.Certificates[0]
			both.Certificates = nil
			both.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &certificate, nil }
			return both
		}, "client didn't provide a certificate", "certificate required"},
		"of another authority": {func() *tls.Config {
			wrong := stranger.Mutual(t, "n3")
			wrong.RootCAs = ca.Pool()
			return wrong
		}, "certificate signed by unknown authority", "unknown certificate authority"},
		"no TLS": {func() *tls.Config { return nil }, "first record does not look like a TLS handshake", "does it expect TLS?"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t, names(3)...)
			s.adjust = func(cfg *embed.Config) { cfg.PeerTLS = ca.Mutual(t, cfg.Name) }
			members := map[string]*embed.Member{"n1": s.open("n1"), "n2": s.open("n2")}
			good, log := s.adjust, s.log
			s.log = &logBook{}
			s.adjust = func(cfg *embed.Config) { cfg.PeerTLS = test.tls() }
			wrong := s.open("n3")
			eventually(t, "the members' log says why", func() bool { return log.says("peer listener", test.here) })
			eventually(t, "the peer's log says why", func() bool { return s.log.says("peer=n1", test.peer) })
			for name, m := range map[string]*embed.Member{"n1": members["n1"], "n2": members["n2"], "n3": wrong} {
				if isClosed(m.Ready()) || isClosed(m.Done()) {
					t.Errorf("%s: ready %t, err %v", name, isClosed(m.Ready()), m.Err())
				}
			}
			if err := wrong.Close(); err != nil {
				t.Errorf("close: %v", err)
			}
			s.adjust = good
			members["n3"] = s.open("n3")
			for name, m := range members {
				awaitReady(t, name, m)
			}
			acquire(t, members["n3"], "a", "c")
		})
	}
}

// The certificates count for a running cluster as well: one that runs is joined
// by nobody who has none.
func TestRestartWithoutTheRightCertificate(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("short")
	}
	ca, stranger := certtest.NewCA(t, "test CA"), certtest.NewCA(t, "test CA")
	s := newSite(t, names(3)...)
	s.adjust = func(cfg *embed.Config) { cfg.PeerTLS = ca.Mutual(t, cfg.Name) }
	members := s.start(names(3)...)
	if err := members["n3"].Close(); err != nil {
		t.Errorf("close: %v", err)
	}
	cfg := s.config("n3")
	cfg.PeerTLS = stranger.Mutual(t, "n3")
	ctx, cancel := context.WithTimeout(context.Background(), 50*tick)
	defer cancel()
	if m, err := embed.Start(ctx, cfg); err == nil {
		_ = m.Close()
		t.Error("it serves")
	}
	acquire(t, members["n1"], "a", "c")
	acquire(t, s.start("n3")["n3"], "b", "c")
}
