package httpserver

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/prommetrics"
)

// Handler serves the status page, /metrics and /health of a member. With localOnly,
// it answers only requests that name this machine.
func Handler(m *embed.Member, localOnly bool) http.Handler {
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		prommetrics.NewMember(m), prommetrics.NewGRPC(m), prommetrics.NewJobs(m.Client()), prommetrics.NewGroups(m.Client()),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	var handler http.Handler = paths{
		"/":        m.StatusHandler(),
		"/metrics": metricsHandler(registry, m.ProtectMetrics),
		"/health":  m.HealthHandler(),
	}
	if localOnly {
		handler = onlyLocalNames(handler)
	}
	return handler
}

// Probes serves health at every path but /livez. That one only shows that the process runs.
// A TCP probe cannot show it, because the kernel accepts connections for a frozen process.
func Probes(health http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/livez" {
			health.ServeHTTP(w, r)
			return
		}
		_, _ = w.Write([]byte("alive\n")) // the prober may be gone
	})
}

// paths serves exact paths. A ServeMux would answer "//x" with a redirect that repeats
// the path. Strangers who do not read such answers could fill the memory.
type paths map[string]http.Handler

func (p paths) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if handler, ok := p[r.URL.Path]; ok {
		handler.ServeHTTP(w, r)
		return
	}
	http.NotFound(w, r)
}

// onlyLocalNames refuses requests for other host names than the loopback's. Otherwise
// a web site could point its own name at 127.0.0.1, and use the page through the
// operator's browser.
func onlyLocalNames(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !namesLoopback(r.Host) {
			http.Error(w, errOtherName.Error(), http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}
