package main

import (
	"context"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/prommetrics"
)

func TestPageNeedsThePassword(t *testing.T) {
	for _, c := range []struct {
		password, user, given string
		want                  int
	}{
		{"demo", "admin", "demo", http.StatusOK},
		{"demo", "admin", "wrong", http.StatusUnauthorized},
		{"demo", "oncall", "demo", http.StatusUnauthorized},
		{"", "admin", "", http.StatusUnauthorized},
	} {
		request, answer := httptest.NewRequest("GET", "/locks", nil), httptest.NewRecorder()
		request.SetBasicAuth(c.user, c.given)
		requireLogin(c.password, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(answer, request)
		if answer.Code != c.want {
			t.Errorf("%+v gets status %d", c, answer.Code)
		}
	}
}

// monitoringHandler is the program of docs/guides/monitoring.md.
func monitoringHandler(member *embed.Member, userOf func(*http.Request) string) http.Handler {
	mux, registry := http.NewServeMux(), prometheus.NewRegistry()
	registry.MustRegister(prommetrics.NewMember(member), prommetrics.NewPrefixedGRPC(member), prommetrics.NewJobs(member.Client()))
	mux.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.Handle("/locks", embed.BehindLogin(member.StatusHandler(), userOf))
	return mux
}

func TestProgramOfTheMonitoringPage(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	store := arbiter.OpenSQL("sqlite", filepath.Join(t.TempDir(), "billing.db"), "monitored")
	cfg := embed.Config{Arbiter: store, DataDir: t.TempDir(), ListenPeer: "127.0.0.1:0"}
	err := embed.Run(ctx, cfg, func(ctx context.Context, member *embed.Member) error {
		select {
		case <-member.Ready():
		case <-ctx.Done():
			return ctx.Err()
		}
		handler := monitoringHandler(member, func(r *http.Request) string { return r.Header.Get("From") })
		for _, c := range []struct {
			user, path string
			status     int
			says       string
		}{
			{"ada", "/locks?format=json", http.StatusOK, member.Name()},
			{"", "/locks", http.StatusForbidden, ""},
			{"", "/metrics", http.StatusOK, "raftlock_ready 1"},
		} {
			request, answer := httptest.NewRequest("GET", c.path, nil), httptest.NewRecorder()
			request.Header.Set("From", c.user)
			handler.ServeHTTP(answer, request)
			if answer.Code != c.status || !strings.Contains(answer.Body.String(), c.says) {
				t.Errorf("%+v gets status %d: %s", c, answer.Code, answer.Body)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
