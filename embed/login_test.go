package embed_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
)

func TestLoginNamesTheCallerForThePolicy(t *testing.T) {
	testsize.FullOnly(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "policy.json")
	wantError(t, "write", os.WriteFile(file, []byte(`{"ada": {"lock": ["b*"], "look": ["b*"]}}`), 0o600), nil)
	policy, err := access.OpenPolicy(file)
	wantError(t, "policy", err, nil)
	s, text := newSite(t, names(3)...), secret.New()
	s.adjust = func(cfg *embed.Config) {
		joining(s, text)(cfg)
		cfg.Authorize, cfg.LeaveTimeout = policy.Authorize, 1
	}
	member, mux := s.start(names(3)...)["n1"], http.NewServeMux()
	acquire(t, member, "payroll", "host")
	userOf := func(r *http.Request) string { return r.Header.Get("From") }

	mux.Handle("/locks", embed.BehindLogin(member.StatusHandler(), userOf))
	mux.Handle("/v1/", embed.BehindLogin(member.APIHandler(), userOf))

	mux.Handle("/plain", member.StatusHandler())
	for _, c := range []struct {
		user, path, body string
		status           int
		says             string
	}{
		{"ada", "/v1/acquire", `{"lock": "b1", "ttl": "1h"}`, 200, "lease"},
		{"ada", "/v1/acquire", `{"lock": "a"}`, 403, "lacks the permission"},
		{"ada", "/locks?format=json", "", 200, `"name":"b1"`},
		{"ada", "/plain", "", 403, "use https with a client certificate"},
		{"eve", "/locks", "", 403, "does not accept"},
		{secret.InstanceName, "/v1/locks", "", 403, "does not accept"},
	} {
		r, w := httptest.NewRequest("POST", c.path, strings.NewReader(c.body)), httptest.NewRecorder()
		if r.Header = (http.Header{"From": {c.user}, "Content-Type": {"application/json"}}); c.body == "" {
			r.Method = "GET"
		}
		if mux.ServeHTTP(w, r); w.Code != c.status || !strings.Contains(w.Body.String(), c.says) || strings.Contains(w.Body.String(), "payroll") {
			t.Errorf("%+v: status %d: %s", c, w.Code, w.Body)
		}
	}
}

func TestLoginWithoutANameRefusesEvenThisMachine(t *testing.T) {
	t.Parallel()
	page := newSite(t, "n1").open("n1").StatusHandler()
	for user, want := range map[string]int{"ada": 200, "": 403, "a::b": 403, "a\nb": 403} {
		if got := visit(embed.BehindLogin(page, func(*http.Request) string { return user }), here, nil, "").Code; got != want {
			t.Errorf("%q gets status %d", user, got)
		}
	}
}

func TestLongStreamBehindALoginEnds(t *testing.T) {
	testsize.LongOnly(t)
	t.Parallel()
	page := embed.BehindLogin(newSite(t, "n1").open("n1").StatusHandler(), func(*http.Request) string { return "ada" })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	w := httptest.NewRecorder()
	page.ServeHTTP(w, httptest.NewRequestWithContext(ctx, "GET", "/?format=events", nil))
	if ctx.Err() != nil || w.Code != http.StatusOK {
		t.Errorf("status %d, and the request has ended with %v", w.Code, ctx.Err())
	}
}
