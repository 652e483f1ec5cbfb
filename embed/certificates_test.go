package embed_test

import (
	"context"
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

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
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
func TestCertificatesAreRenewedUnderLoad(t *testing.T) {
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
