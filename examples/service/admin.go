package main

import (
	"crypto/subtle"
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/prommetrics"
)

// adminHandler serves the probes, the metrics and the status page. Keep its port private.
func adminHandler(member *embed.Member, password string) http.Handler {
	mux, registry := http.NewServeMux(), prometheus.NewRegistry()
	registry.MustRegister(prommetrics.NewMember(member), prommetrics.NewPrefixedGRPC(member), prommetrics.NewJobs(member.Client()))
	mux.Handle("/metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.Handle("/ready", member.ReadinessHandler())
	mux.Handle("/health", member.HealthHandler())
	mux.HandleFunc("/livez", func(http.ResponseWriter, *http.Request) {})
	mux.Handle("/locks", requireLogin(password, member.StatusHandler()))
	return mux
}

// requireLogin stands for your own login. It knows the user "admin", unless the password is empty.
func requireLogin(password string, page http.Handler) http.Handler {
	userOf := func(r *http.Request) string {
		user, given, _ := r.BasicAuth()
		if user != "admin" || password == "" || subtle.ConstantTimeCompare([]byte(given), []byte(password)) != 1 {
			return ""
		}
		return user
	}
	page = embed.BehindLogin(page, userOf)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if userOf(r) == "" {
			w.Header().Set("WWW-Authenticate", `Basic realm="locks"`)
			http.Error(w, "log in as admin, with PAGE_PASSWORD", http.StatusUnauthorized)
			return
		}
		page.ServeHTTP(w, r)
	})
}
