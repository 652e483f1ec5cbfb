package embed_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"runtime"
	"strings"
	"testing"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

// askAPI sends a request from this machine, which is a GET without a body.
func askAPI(t *testing.T, m *embed.Member, from *tls.ConnectionState, path, body string, status int, keys ...string) (answer map[string]any) {
	t.Helper()
	r, w := httptest.NewRequest("POST", "http://localhost/v1/"+path, strings.NewReader(body)), httptest.NewRecorder()
	if body == "" {
		r.Method = "GET"
	}
	r.RemoteAddr, r.TLS = "127.0.0.1:1", from
	r.Header.Set("Content-Type", "application/json")
	r.Header["Idempotency-Key"] = keys
	handler := m.APIHandler()
	if isPlain := m.StatusTLS() == nil; isPlain {
		handler = loggedIn(handler)
	}
	handler.ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != status {
		t.Fatalf("%s %s: got %d, want %d: %s", path, body, w.Code, status, w.Body)
	}
	return answer
}

func leaseBody(grant map[string]any) string { return fmt.Sprintf(`{"lease": %q}`, grant["lease"]) }

func TestAPIAtAnInstanceThatIsNoMember(t *testing.T) {
	t.Parallel()
	all := newService(t, "n1").start("n1", "web")
	for at, other := range map[string]string{"n1": "web", "web": "n1"} {
		held := leaseBody(askAPI(t, all[at], nil, "acquire", `{"lock": "a"}`, 200))
		askAPI(t, all[other], nil, "acquire", `{"lock": "a", "wait": "10ms"}`, 409)
		askAPI(t, all[other], nil, "renew", held, 200)
		askAPI(t, all[other], nil, "release", held, 200)
		askAPI(t, all[at], nil, "renew", held, 410)
	}
}

func TestAPIAtAVoterKeepsTheCallersLimits(t *testing.T) {
	t.Parallel()
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.LeaveTimeout = 1
		cfg.Authorize = func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "ada", Lock: []string{"*"}, Limits: access.Limits{Locks: 1}}, nil
		}
	}
	leaf, err := x509.ParseCertificate(clientTLS(t, text, "ada").Certificates[0].Certificate[0])
	wantError(t, "certificate", err, nil)
	ada := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}}
	for _, voter := range s.start(names(3)...) {
		held := leaseBody(askAPI(t, voter, ada, "acquire", `{"lock": "a", "ttl": "1h"}`, 200))
		askAPI(t, voter, ada, "acquire", `{"lock": "b"}`, 429)
		askAPI(t, voter, ada, "release", held, 200)
	}
}

func TestAPIDoesNotLendTheRightsOfItsInstance(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"web": {"lock": ["*"], "look": ["*"]}, "lax": {"lock": ["*"], "look": ["*"]},
		"ada": {"lock": ["b*"], "look": ["b*"], "limits": {"locks": 1}}}`, func(cfg *embed.Config) {
		if cfg.Standalone = cfg.Name == "n1"; cfg.Name == "lax" {
			cfg.Authorize = nil
		}
	})
	member, others := g.members["n1"], g.start("web", "lax")
	ada, eve := connectionOf(t, g.ca, "ada"), connectionOf(t, g.ca, "eve")
	for _, hidden := range []string{"a1", "a2", "c"} {
		acquire(t, member, hidden, "host")
	}
	for m, other := range map[*embed.Member]*embed.Member{member: others["web"], others["web"]: member} {
		askAPI(t, m, nil, "acquire", `{"lock": "b"}`, 403)
		askAPI(t, m, eve, "acquire", `{"lock": "b"}`, 403)
		askAPI(t, m, ada, "acquire", `{"lock": "d"}`, 403)
		askAPI(t, m, ada, "locks?lock=c", "", 403)
		held := leaseBody(askAPI(t, m, ada, "acquire", `{"lock": "b", "ttl": "1h"}`, 200))
		askAPI(t, m, ada, "acquire", `{"lock": "b2"}`, 429)
		if page := askAPI(t, m, ada, "locks?limit=1", "", 200); page["next"] != nil || !strings.Contains(fmt.Sprint(page), "lock:b ") {
			t.Errorf("ada sees %v", page)
		}
		askAPI(t, other, ada, "release", held, 421)
		askAPI(t, m, ada, "renew", held, 200)
		askAPI(t, m, ada, "release", held, 200)
	}
	askAPI(t, others["lax"], eve, "acquire", `{"lock": "b"}`, 403)
	askAPI(t, others["lax"], eve, "locks", "", 403)
	if !g.audit.says("refused", "identity=ada", "lock=d") {
		t.Errorf("the audit log has:\n%s", g.audit)
	}
}

func TestAPILeasesWorkAtAllInstancesWithASecret(t *testing.T) {
	t.Parallel()
	s, text := newSite(t, "n1", "n2"), secret.New()
	s.adjust = func(cfg *embed.Config) {
		cfg.Secret, cfg.ListenClient, cfg.TickInterval = text, "127.0.0.1:0", 0
		cfg.Authorize = func(_ context.Context, call access.Call) (access.Rights, error) {
			return access.Rights{Identity: call.Name(), Lock: []string{"b*"}, Limits: access.Limits{Locks: 1}}, nil
		}
	}
	all := s.start("n1", "n2", "web")
	ada := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{clientTLS(t, text, "ada").Certificates[0].Leaf}}
	ada.VerifiedChains = [][]*x509.Certificate{ada.PeerCertificates}
	for at, other := range map[string]string{"n1": "web", "web": "n1"} {
		askAPI(t, all[at], nil, "acquire", `{"lock": "b"}`, 403)
		askAPI(t, all[at], ada, "acquire", `{"lock": "a"}`, 403)
		held := leaseBody(askAPI(t, all[at], ada, "acquire", `{"lock": "b", "ttl": "1h"}`, 200))
		askAPI(t, all[other], ada, "acquire", `{"lock": "b2"}`, 429)
		askAPI(t, all[other], ada, "renew", held, 200)
		askAPI(t, all[other], ada, "release", held, 200)
	}
}

func TestLongAPIWithJoinComparesKeysAndEndsWithoutAMajority(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	const key = "3f2b8c1e-9d4a-4b7e-8a6f-0c5d2e1f7a9b"
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.LeaveTimeout = 1
	}
	all := s.start(names(3)...)
	worker := &tls.ConnectionState{PeerCertificates: []*x509.Certificate{clientTLS(t, text, "worker").Certificates[0].Leaf}}
	eventually(t, "the cluster allows shares", func() bool {
		return errorOf(all["n1"].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "c", RequestID: "r", Limit: 2})) == nil
	})
	for _, m := range all {
		askAPI(t, m, worker, "acquire", `{"lock": "a", "ttl": "1h", "shared": true}`, 200, key)
		askAPI(t, m, worker, "acquire", `{"lock": "a"}`, 422, key)
	}
	if page := fmt.Sprint(askAPI(t, all["n1"], worker, "locks?lock=a", "", 200)); !strings.Contains(page, "[caller:worker at 127.0.0.1") {
		t.Errorf("the listing is %s", page)
	}
	wantError(t, "close", errors.Join(all["n2"].Close(), all["n3"].Close()), nil)
	if p := askAPI(t, all["n1"], worker, "acquire", `{"lock": "a", "wait": "100ms"}`, 503); !strings.Contains(fmt.Sprint(p), "did not serve in time") {
		t.Errorf("the request has not ended at its deadline: %v", p)
	}
}

// startWaiting sends a request for the lock "a", and leaves its connection open.
func startWaiting(tb testing.TB, server *httptest.Server) net.Conn {
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = conn.Close() })
	const body = `{"lock": "a", "wait": "1h"}`
	fmt.Fprintf(conn, "POST /v1/acquire HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	return conn
}

func TestAPIWaitEndsWithItsConnection(t *testing.T) {
	t.Parallel()
	all := newService(t, "n1").start("n1", "web")
	acquire(t, all["n1"], "a", "host")
	for _, m := range all {
		server := httptest.NewServer(loggedIn(m.APIHandler()))
		t.Cleanup(server.Close)
		conn := startWaiting(t, server)
		eventually(t, "a waiter", func() bool { return lockInfo(t, m, "a").WaiterCount == 1 })
		_ = conn.Close()
		eventually(t, "no waiter", func() bool { return lockInfo(t, m, "a").WaiterCount == 0 })
	}
}

// BenchmarkAPIWaiter measures the heap and the stacks of a waiting request with its connection.
func BenchmarkAPIWaiter(b *testing.B) {
	const waiters = 500
	m := newSite(b, "n1").start("n1")["n1"]
	server := httptest.NewServer(loggedIn(m.APIHandler()))
	b.Cleanup(server.Close)
	acquire(b, m, "a", "host")
	used := func() float64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return float64(stats.HeapAlloc + stats.StackInuse)
	}
	before := used()
	for range waiters {
		startWaiting(b, server)
	}
	eventually(b, "all wait", func() bool { return lockInfo(b, m, "a").WaiterCount == waiters })
	b.ReportMetric((used()-before)/waiters/1024, "KiB/waiter")
	b.ReportMetric(0, "ns/op")
}
