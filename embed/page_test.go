package embed_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/overview"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

const elsewhere, here = "192.0.2.1:4000", "127.0.0.1:4000"

// connectionOf is a connection to a host's HTTP server that trusts every CA.
func connectionOf(t *testing.T, ca *certtest.CA, name string) *tls.ConnectionState {
	t.Helper()
	files := ca.Files(t, certtest.Leaf{Name: name, ClientOnly: true})
	pair, err := tls.LoadX509KeyPair(files.Cert, files.Key)
	if err != nil {
		t.Fatal(err)
	}
	chain := []*x509.Certificate{pair.Leaf}
	return &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain}}
}

// visit makes a GET of the JSON, or with a form a POST.
func visit(handler http.Handler, from string, state *tls.ConnectionState, form string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest("GET", "/?format=json", strings.NewReader(form)), httptest.NewRecorder()
	if form != "" {
		r.Method = "POST"
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	}
	r.RemoteAddr, r.TLS, r.Host = from, state, "localhost"
	handler.ServeHTTP(w, r)
	return w
}

func viewAt(t *testing.T, m *embed.Member, state *tls.ConnectionState) (view overview.View) {
	t.Helper()
	page := m.StatusHandler()
	if state == nil {
		page = loggedIn(page)
	}
	eventually(t, "the page has read everything", func() bool {
		view = overview.View{}
		err := json.Unmarshal(visit(page, here, state, "").Body.Bytes(), &view)
		return err == nil && view.StatusError+view.LocksError == ""
	})
	return view
}

// loggedIn serves all callers as one user.
func loggedIn(handler http.Handler) http.Handler {
	return embed.BehindLogin(handler, func(*http.Request) string { return "ada" })
}

// A proxy on the same machine connects from there, names its target in Host, and has no certificate. It may use TLS.
func TestLocalProxyOpensNoHandler(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t, "host")
	server := ca.Files(t, certtest.Leaf{Name: "n1", Hosts: []string{"127.0.0.1"}})
	for mode, adjust := range map[string]func(*embed.Config){
		"fixed":            func(cfg *embed.Config) { cfg.Standalone, cfg.InitialCluster["n2"] = false, testport.Reserve(t) },
		"standalone":       func(cfg *embed.Config) { cfg.Standalone, cfg.InitialCluster = true, nil },
		"no member":        func(cfg *embed.Config) { cfg.Name, cfg.Standalone, cfg.ListenClient = "web", false, "127.0.0.1:0" },
		"TLS without a CA": func(cfg *embed.Config) { cfg.ClientTLSFiles = embed.TLSFiles{Cert: server.Cert, Key: server.Key} },
		"Insecure":         func(cfg *embed.Config) { cfg.Insecure = true },
	} {
		cfg := newSite(t, "n1").config("n1")
		adjust(&cfg)
		m := openMember(t, cfg)
		for name, handler := range map[string]http.Handler{"page": m.StatusHandler(), "API": m.APIHandler(), "metrics": m.ProtectMetrics(http.NotFoundHandler())} {
			isRefused := func(handler http.Handler, from string, state *tls.ConnectionState) bool {
				r, w := httptest.NewRequest("GET", "http://localhost/v1/locks?lock=*&limit=wrong", nil), httptest.NewRecorder()
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond) // there may be no cluster
				defer cancel()
				r.RemoteAddr, r.TLS = from, state
				handler.ServeHTTP(w, r.WithContext(ctx))
				return w.Code == http.StatusForbidden && strings.Contains(w.Body.String(), "embed.BehindLogin")
			}
			for _, state := range []*tls.ConnectionState{nil, {}} {
				if near, far := isRefused(handler, here, state), isRefused(handler, elsewhere, state); near == cfg.Insecure || far == cfg.Insecure {
					t.Errorf("%s, %s, TLS %t: refuses the proxy: %t, and others: %t", mode, name, state != nil, near, far)
				}
			}
			if isRefused(loggedIn(handler), here, nil) {
				t.Errorf("%s, %s: refuses a user", mode, name)
			}
			if cfg.ClientTLSFiles.Cert == "" && isRefused(handler, elsewhere, connectionOf(t, ca, "oncall")) {
				t.Errorf("%s, %s: refuses a certificate that the host's server has verified", mode, name)
			}
		}
	}
}

func TestPageIsReadOnlyByDefault(t *testing.T) {
	t.Parallel()
	page := loggedIn(openMember(t, newSite(t, "n1").config("n1")).StatusHandler())
	if read, release := visit(page, here, nil, "").Code, visit(page, here, nil, "token=1").Code; read != http.StatusOK || release != http.StatusMethodNotAllowed {
		t.Errorf("a read gets status %d, and a release %d", read, release)
	}
}

func TestPageAndMetricsFollowTheRulesForClients(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"billing": {"look": ["invoices"]}, "auditor": {"look": ["*"]}, "oncall": {"force": ["*"], "administer": true}}`)
	g.must(g.members["n1"].Close())
	cfg := g.config("n1")
	cfg.PageRelease = true
	m := openMember(t, cfg)
	awaitReady(t, "n1", m)
	token := acquire(t, m, "invoices", "web-1")
	acquire(t, m, "payroll", "web-1")
	billing, oncall := connectionOf(t, g.ca, "billing"), connectionOf(t, g.ca, "oncall")

	metrics := m.ProtectMetrics(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	for who, tc := range map[string]struct {
		state         *tls.ConnectionState
		page, metrics int
	}{
		"no TLS":            {nil, 403, 403},
		"no certificate":    {&tls.ConnectionState{}, 403, 403},
		"another CA":        {connectionOf(t, certtest.NewCA(t, "other"), "oncall"), 403, 403},
		"not in the policy": {connectionOf(t, g.ca, "stranger"), 403, 403},
		"one lock":          {billing, 200, 403},
		"all locks":         {connectionOf(t, g.ca, "auditor"), 200, 200},
	} {
		if page, metrics := visit(m.StatusHandler(), here, tc.state, "").Code, visit(metrics, here, tc.state, "").Code; page != tc.page || metrics != tc.metrics {
			t.Errorf("%s: status %d for the page and %d for metrics, want %d and %d", who, page, metrics, tc.page, tc.metrics)
		}
	}
	if v := viewAt(t, m, billing); len(v.Locks) != 1 || v.Matching != 1 || v.Held != 0 || !v.CountsHidden || !v.MembersHidden {
		t.Errorf("billing sees %+v", v)
	}
	v := viewAt(t, m, oncall)
	if len(v.Locks) != 2 || v.Held != 2 || v.MembersHidden {
		t.Fatalf("oncall sees %+v", v)
	}

	form := fmt.Sprint("lock=invoices&reason=it+hangs&holder=", v.Locks[0].Holder, "&token=", token)
	if answer := visit(m.StatusHandler(), elsewhere, billing, form); lockInfo(t, m, "invoices").OwnerID == "" {
		t.Errorf("billing has released the lock: %s", answer.Body)
	}
	if answer := visit(m.StatusHandler(), elsewhere, oncall, form); lockInfo(t, m, "invoices").OwnerID != "" {
		t.Errorf("oncall has not released the lock: %s", answer.Body)
	}
	line := fmt.Sprintf(`lock=invoices holder=web-1 token=%d by=oncall from=%s reason="it hangs"`, token, elsewhere)
	if !g.log.says("level=WARN", "a lock was released by force", line) || !g.audit.says("msg=force identity=oncall", "result=done") {
		t.Errorf("the log or the audit log lacks the release:\n%s", g.audit)
	}
}

func TestPageWarnsOfAnotherMembersCertificate(t *testing.T) {
	t.Parallel()
	ca, site := certtest.NewCA(t, "ca"), newSite(t, "n1", "n2")
	site.adjust = func(cfg *embed.Config) {
		leaf := certtest.Leaf{Name: cfg.Name}
		if cfg.Name == "n2" {
			leaf.Expires = time.Now().Add(time.Hour)
		}
		cfg.PeerTLSFiles = embed.TLSFiles(ca.Files(t, leaf))
	}
	n1 := site.start("n1", "n2")["n1"]
	eventually(t, "the page of n1 warns", func() bool { return strings.Contains(fmt.Sprint(viewAt(t, n1, nil).Findings), "n2: peer TLS") })
}

// A client can add certificates to its chain that take 100 signature checks, or over 100 ms.
// The handshake has a turn for that. A request has none, so it must not look at them again.
func TestPageDoesNotCheckJunkInAChainAgain(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"billing": {}}`)
	pair := g.ca.ViaIntermediate(t, certtest.Leaf{Name: "billing"}, true)
	chain, err := x509.ParseCertificates(slices.Concat(pair.Certificate...))
	g.must(err)
	padded := []*x509.Certificate{chain[0]}
	for i := range byte(100) { // whoever checks these gives up before the real issuer
		junk := *chain[1]
		junk.Raw, junk.PublicKey = []byte{i}, nil
		padded = append(padded, &junk)
	}
	for name, state := range map[string]*tls.ConnectionState{
		"with junk":                {PeerCertificates: append(padded, chain[1]), VerifiedChains: [][]*x509.Certificate{chain}},
		"not verified by the host": {PeerCertificates: chain},
		"verified in another way":  {PeerCertificates: chain, VerifiedChains: [][]*x509.Certificate{chain[:1]}},
	} {
		if answer := visit(g.members["n1"].StatusHandler(), here, state, ""); answer.Code != http.StatusOK {
			t.Errorf("a chain %s: %s", name, answer.Body)
		}
	}
}

// A chain of a CA that is no longer trusted is checked with all its junk. That must not be
// repeated on one connection.
func TestPageEndsTheConnectionOfARetiredCA(t *testing.T) {
	t.Parallel()
	var files embed.TLSFiles
	g := newGuarded(t, 1, `{"billing": {"look": ["*"]}}`, func(cfg *embed.Config) { files = cfg.ClientTLSFiles })
	m := g.members["n1"]
	server := httptest.NewUnstartedServer(m.StatusHandler())
	server.TLS = m.StatusTLS()
	server.StartTLS()
	defer server.Close()
	transport := &http.Transport{TLSClientConfig: g.ca.Mutual(t, "billing")}
	defer transport.CloseIdleConnections()
	get := func() (status int, closes bool) {
		answer, err := (&http.Client{Transport: transport}).Get(server.URL)
		g.must(err)
		defer answer.Body.Close()
		g.must(errorOf(io.Copy(io.Discard, answer.Body)))
		return answer.StatusCode, answer.Close
	}
	if status, closes := get(); status != http.StatusOK || closes {
		t.Fatalf("while its CA is trusted: status %d, the connection ends: %v", status, closes)
	}
	certtest.Trust(t, certs.Files(files), certtest.NewCA(t, "next"))
	var status int
	var closes bool
	eventually(t, "the member has read the new CA", func() bool {
		status, closes = get()
		return status != http.StatusOK
	})
	if status != http.StatusForbidden || !closes {
		t.Errorf("afterwards: status %d, the connection ends: %v", status, closes)
	}
}

// pageWith returns the page of a member whose client port follows these rules.
func pageWith(t *testing.T, rules *tls.Config) http.Handler {
	t.Helper()
	cfg := newSite(t, "n1").config("n1")
	cfg.ListenClient, cfg.ClientTLS = "127.0.0.1:0", rules
	return openMember(t, cfg).StatusHandler()
}

// chainVia returns a client's certificate and the intermediate that has issued it.
func chainVia(t *testing.T, ca *certtest.CA, leaf certtest.Leaf) []*x509.Certificate {
	t.Helper()
	chain, err := x509.ParseCertificates(slices.Concat(ca.ViaIntermediate(t, leaf, true).Certificate...))
	if err != nil {
		t.Fatal(err)
	}
	return chain
}

// A certificate stays valid if bytes are added after its signature. So a client can make the
// handshake verify 50 chains.
func TestPageChecksOnlyOneCopyOfACertificate(t *testing.T) {
	t.Parallel()
	ca, checked := certtest.NewCA(t, "ca"), 0
	rules := ca.Mutual(t, "n1")
	rules.VerifyConnection = func(state tls.ConnectionState) error {
		checked = len(state.VerifiedChains)
		return nil
	}
	chain := chainVia(t, ca, certtest.Leaf{Name: "billing"})
	state := &tls.ConnectionState{PeerCertificates: chain}
	for i := range byte(40) {
		padded := *chain[1]
		padded.Raw = append(slices.Clone(padded.Raw), i)
		state.VerifiedChains = append(state.VerifiedChains, []*x509.Certificate{chain[0], &padded})
	}
	if code := visit(pageWith(t, rules), here, state, "").Code; code != http.StatusOK || checked != 1 {
		t.Errorf("status %d, after checking %d chains", code, checked)
	}
}

// After a change of the CA, a chain can be valid through a certificate that the handshake did
// not use. Finding that one means checking all junk, so it must not be repeated.
func TestPageEndsAConnectionWhoseHandshakeIsOutOfDate(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t, "ca")
	page, chain := pageWith(t, ca.Mutual(t, "n1")), chainVia(t, ca, certtest.Leaf{Name: "billing"})
	for name, test := range map[string]struct {
		verified   [][]*x509.Certificate
		connection string
	}{
		"still valid":  {[][]*x509.Certificate{chain}, ""},
		"not verified": {nil, ""},
		"out of date":  {[][]*x509.Certificate{chain[:1]}, "close"},
	} {
		answer := visit(page, here, &tls.ConnectionState{PeerCertificates: chain, VerifiedChains: test.verified}, "")
		if got := answer.Header().Get("Connection"); answer.Code != http.StatusOK || got != test.connection {
			t.Errorf("%s: status %d, Connection: %q", name, answer.Code, got)
		}
	}
}

// With RequestClientCert, the host's handshake checks nothing. A request then has to check all junk.
func TestPageEndsAConnectionWithJunkThatNobodyHasVerified(t *testing.T) {
	t.Parallel()
	ca, leaf := certtest.NewCA(t, "ca"), certtest.Leaf{Name: "billing"}
	page, chain, foreign := pageWith(t, ca.Mutual(t, "n1")), chainVia(t, ca, leaf), chainVia(t, certtest.NewCA(t, "other"), leaf)
	for name, test := range map[string]struct {
		shown      []*x509.Certificate
		status     int
		connection string
	}{
		"one spare certificate": {slices.Concat(chain, foreign[1:]), http.StatusOK, ""},
		"more junk":             {slices.Concat(chain, foreign), http.StatusOK, "close"},
		"only junk":             {foreign, http.StatusForbidden, "close"},
	} {
		answer := visit(page, here, &tls.ConnectionState{PeerCertificates: test.shown}, "")
		if got := answer.Header().Get("Connection"); answer.Code != test.status || got != test.connection {
			t.Errorf("%s: status %d, Connection: %q", name, answer.Code, got)
		}
	}
}

func TestPageAdmitsWhomTheClientPortAdmits(t *testing.T) {
	t.Parallel()
	ca := certtest.NewCA(t, "ca")
	pinning := ca.OneSided(t, "n1") // instances that run as clients dial with it, too
	pinning.VerifyPeerCertificate = func([][]byte, [][]*x509.Certificate) error { return io.EOF }
	open := newSite(t, "n1").config("n1")
	open.ClientTLS, open.ListenClient, open.Insecure = pinning, "127.0.0.1:0", true
	if answer := visit(openMember(t, open).StatusHandler(), here, &tls.ConnectionState{}, ""); answer.Code != http.StatusOK {
		t.Errorf("without ClientAuth: %s", answer.Body)
	}
	earlier := ca.Mutual(t, "n1")
	earlier.Time = func() time.Time { return time.Now().Add(-48 * time.Hour) }
	chain := chainVia(t, ca, certtest.Leaf{Name: "billing", Expires: time.Now().Add(-time.Hour)})
	if answer := visit(pageWith(t, earlier), here, &tls.ConnectionState{PeerCertificates: chain}, ""); answer.Code != http.StatusOK {
		t.Errorf("with a clock of its own: %s", answer.Body)
	}
}

func TestCallerOverItsRateGetsTooManyRequests(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"auditor": {"look": ["*"], "limits": {"calls_per_second": 1}}}`)
	m, auditor := g.members["n1"], connectionOf(t, g.ca, "auditor")
	for name, handler := range map[string]http.Handler{"page": m.StatusHandler(), "metrics": m.ProtectMetrics(http.NotFoundHandler())} {
		var answer *httptest.ResponseRecorder
		eventually(t, "the caller is refused", func() bool {
			answer = visit(handler, here, auditor, "")
			return answer.Code != http.StatusOK && strings.Contains(answer.Body.String(), "calls per second")
		})
		if answer.Code != http.StatusTooManyRequests {
			t.Errorf("%s: status %d: %s", name, answer.Code, answer.Body)
		}
	}
}

func TestScrapeCountsAsOneCall(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"prometheus": {"look": ["*"], "limits": {"calls_per_second": 1}}}`)
	metrics := g.members["n1"].ProtectMetrics(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	if answer := visit(metrics, here, connectionOf(t, g.ca, "prometheus"), ""); answer.Code != http.StatusOK {
		t.Errorf("the first scrape gets status %d: %s", answer.Code, answer.Body)
	}
}

func TestScrapeEndsWithItsPermission(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"prometheus": {"look": ["*"]}}`)
	var why error
	metrics := g.members["n1"].ProtectMetrics(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		g.setPolicy(`{"prometheus": {"look": ["invoices/*"]}}`)
		ctx, cancel := context.WithTimeout(r.Context(), patience)
		defer cancel()
		<-ctx.Done()
		why = context.Cause(ctx)
	}))
	visit(metrics, here, connectionOf(t, g.ca, "prometheus"), "")
	wantError(t, "the end of the scrape", why, client.ErrPermissionDenied)
}

func TestPageAtAnInstanceThatIsNoMember(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"web": {"look": ["*"]}, "lax": {"look": ["*"]}, "ada": {"look": ["*"]}, "bob": {"look": ["b*"]}}`, func(cfg *embed.Config) {
		if cfg.Standalone = cfg.Name == "n1"; cfg.Name == "lax" {
			cfg.Authorize = nil
		}
	})
	acquire(t, g.members["n1"], "payroll", "host")
	others := g.start("web", "lax")
	if view := viewAt(t, others["web"], connectionOf(t, g.ca, "ada")); len(view.Locks) != 1 || view.Held != 1 {
		t.Errorf("ada sees %+v", view)
	}
	for name, m := range others {
		page := visit(m.StatusHandler(), here, connectionOf(t, g.ca, "bob"), "").Body.String()
		if strings.Contains(page, "payroll") || !strings.Contains(page, `"counts_hidden":true`) {
			t.Errorf("at %s, bob sees %s", name, page)
		}
		// A refused listing hides the counts too, so they do not show whether the status was refused.
		if isRefused := strings.Contains(page, `"status_error"`); isRefused != (name == "lax") {
			t.Errorf("only the instance without the policy must get no status, but at %s, bob sees %s", name, page)
		}
	}
}

func TestNobodyPosesAsAnotherCaller(t *testing.T) {
	t.Parallel()
	g := newGuarded(t, 1, `{"billing": {"lock": ["*"]}}`)
	billing, posing := g.dial("billing", "n1"), map[string]string{"raftlock_caller": "oncall at 10.0.0.9"}
	for _, want := range []string{"", "billing, for oncall at 10.0.0.9"} {
		ask := &client.AcquireRequest{LockID: "of " + want, ClientID: "web", TTL: longTTL, Metadata: posing}
		if want == "" {
			g.must(errorOf(billing.Acquire(t.Context(), ask)))
		} else { // as an instance that is no member
			g.must(errorOf(backend.Proxy{Client: billing}.Acquire(t.Context(), backend.Caller{}, ask)))
		}
		if got := lockInfo(t, g.members["n1"], ask.LockID).Metadata["raftlock_caller"]; got != want {
			t.Errorf("the caller is %q, want %q", got, want)
		}
	}
}

func TestEachInstanceTellsItsHTTPCaller(t *testing.T) {
	t.Parallel()
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.LeaveTimeout = 1
	}
	for name, m := range s.start(names(3)...) {
		r, w := httptest.NewRequest("POST", "/v1/acquire", strings.NewReader(`{"lock": "`+name+`", "ttl": "1h"}`)), httptest.NewRecorder()
		r.Header.Set("Content-Type", "application/json")
		embed.BehindLogin(m.APIHandler(), func(*http.Request) string { return "ada" }).ServeHTTP(w, r)
		if got := lockInfo(t, m, name).Metadata["raftlock_caller"]; got != "ada at 192.0.2.1" {
			t.Errorf("at %s, the caller is %q: %s", name, got, w.Body)
		}
	}
}
