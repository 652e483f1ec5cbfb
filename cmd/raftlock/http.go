package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/serve/statuspage"
	"github.com/raftlock/raftlock/prommetrics"
)

// maxScrapes bounds the scrapes that run at a time: each one reads all waiters.
const maxScrapes = 8

// scrapeLimit is how long a scrape may take to read the metrics.
const scrapeLimit = 30 * time.Second

// headerLimit is how long a client may take for its TLS handshake, and for the headers of a request.
const headerLimit = 5 * time.Second

// idleLimit is how long a connection stays open between two requests.
const idleLimit = time.Minute

// How many bytes the headers of a request may have; net/http allows up to 8 KiB more. Parsed headers
// can take 25 times their size. A browser may send cookies, but a probe needs few headers.
const maxPageHeaders, maxProbeHeaders = 32 << 10, 4 << 10

// checkHTTP applies the rule of the client port to --listen-http.
func (s *serving) checkHTTP() error {
	switch {
	case s.http == "" || s.cfg.Insecure || isLoopback(s.http):
	case s.client.cert == "":
		return misuse("--listen-http %s is not a loopback address, so it needs TLS: give --client-cert and --client-key, or --insecure", s.http)
	case s.guarding.policy == "" && !s.guarding.noPolicy:
		return misuse("--listen-http %s is not a loopback address, so it needs --policy: without it, every client sees every lock (or give --no-policy)", s.http)
	}
	return nil
}

// serveHTTP serves the status page, the metrics and the health, until it is stopped.
func (s *serving) serveHTTP(m *embed.Member, log *slog.Logger) (stop func(), err error) {
	if s.http == "" {
		return func() {}, nil
	}
	registry := prometheus.NewRegistry()
	registry.MustRegister(
		prommetrics.NewMember(m), prommetrics.NewGRPC(m),
		collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}),
	)
	var handler http.Handler = paths{
		"/":        m.StatusHandler(),
		"/metrics": metricsHandler(registry, m.ProtectMetrics),
		"/health":  m.HealthHandler(),
	}
	secure := m.StatusTLS()
	if secure == nil && !s.cfg.Insecure {
		handler = onlyLocalNames(handler)
	}
	return listenHTTP("--listen-http", s.http, secure, maxPageHeaders, handler, log)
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

// metricsHandler frees a scrape's place before it sends the answer. So scrapers that do not
// read cannot keep others out. protect runs before the queue: a refusal waits for the audit log,
// and must not keep a place meanwhile. It ends the context of a scrape whose key is revoked.
func metricsHandler(from prometheus.Gatherer, protect func(http.Handler) http.Handler) http.Handler {
	limited := protect(inOrder(scrapeOf(from)))
	buffered := http.TimeoutHandler(limited, scrapeLimit, "the metrics could not be read in time\n")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// net/http also cancels the request of a scraper that has only closed its sending half.
		buffered.ServeHTTP(w, r.WithContext(context.WithoutCancel(r.Context())))
	})
}

// scrapeOf reads the metrics, and sends them unless the key was revoked meanwhile. At a busy
// member, the read takes seconds.
func scrapeOf(from prometheus.Gatherer) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		read := prometheus.GathererFunc(sync.OnceValues(from.Gather))
		_, _ = read() // promhttp gets the same result, and reports the error
		if !refuseRevoked(w, r) {
			promhttp.HandlerFor(read, promhttp.HandlerOpts{}).ServeHTTP(w, r)
		}
	})
}

// refuseRevoked answers a scrape that has lost its permission, and reports whether it did.
func refuseRevoked(w http.ResponseWriter, r *http.Request) bool {
	why := context.Cause(r.Context())
	if !errors.Is(why, client.ErrPermissionDenied) {
		return false
	}
	statuspage.Refuse(w, why)
	return true
}

// inOrder runs maxScrapes scrapes at a time. The others wait: if they were refused, one busy
// scraper could keep Prometheus out. Each host has a queue of its own before the shared one.
// So a scrape waits behind only a few of each other host.
func inOrder(next http.Handler) http.Handler {
	shared := make(scrapePlaces, maxScrapes)
	hosts := scrapeHosts{byName: map[string]*scrapeHost{}}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		own, leave := hosts.join(r.RemoteAddr)
		defer leave()
		own.serve(w, r, func() {
			shared.serve(w, r, func() { next.ServeHTTP(w, r) })
		})
	})
}

// scrapePlaces has a token for each place that is taken.
type scrapePlaces chan struct{}

// serve waits for a place, and calls run. The wait ends when the port closes the connection.
// So the limit on connections bounds the queue.
func (p scrapePlaces) serve(w http.ResponseWriter, r *http.Request, run func()) {
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	select {
	case p <- struct{}{}:
		defer func() { <-p }()
		run()
		return
	case <-connlimit.GoneAt(local):
	case <-r.Context().Done():
	}
	if !refuseRevoked(w, r) {
		http.Error(w, "too many scrapes are waiting", http.StatusServiceUnavailable)
	}
}

// scrapeHosts has the hosts whose scrapes run or wait.
type scrapeHosts struct {
	mu     sync.Mutex
	byName map[string]*scrapeHost
}

type scrapeHost struct {
	places  scrapePlaces
	scrapes int
}

// join returns the places of the host at addr. Call leave when the scrape is over.
func (s *scrapeHosts) join(addr string) (_ scrapePlaces, leave func()) {
	name, _, _ := net.SplitHostPort(addr) // empty if it has none
	s.mu.Lock()
	defer s.mu.Unlock()
	host := s.byName[name]
	if host == nil {
		host = &scrapeHost{places: make(scrapePlaces, maxScrapes)}
		s.byName[name] = host
	}
	host.scrapes++
	return host.places, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if host.scrapes--; host.scrapes == 0 {
			delete(s.byName, name)
		}
	}
}

// onlyLocalNames refuses requests for other host names than the loopback's. Otherwise
// a web site could point its own name at 127.0.0.1, and use the page through the
// operator's browser.
func onlyLocalNames(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host := (&url.URL{Host: r.Host}).Hostname()
		if host != "localhost" && !net.ParseIP(host).IsLoopback() {
			http.Error(w, "without TLS, this port answers only for localhost: use that name, or start the member with --insecure", http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// listenHTTP serves handler at addr, if there is one, until it is stopped.
// secure is nil for plain HTTP.
func listenHTTP(flag, addr string, secure *tls.Config, maxHeaders int, handler http.Handler, log *slog.Logger) (stop func(), err error) {
	if addr == "" {
		return func() {}, nil
	}
	plain, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for %s: %w", flag, err)
	}
	// A flood here must not take all files of the process, and keep clients out of their port.
	limited := connlimit.NewSide(plain, log)
	l, scheme := net.Listener(limited), "http://"
	if secure != nil {
		l, scheme = listenTLS(limited, secure, log), "https://"
	}
	log.Info("listening for HTTP", "flag", flag, "url", scheme+plain.Addr().String())
	server := newHTTPServer(handler, log)
	server.MaxHeaderBytes = maxHeaders
	return serveOn(server, l), nil
}

// serveOn serves until it is stopped.
func serveOn(server *http.Server, l net.Listener) (stop func()) {
	served := make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(pausingListener{l}) // it ends when it is closed
	}()
	return func() {
		_ = server.Close() // nothing is lost with it
		<-served
	}
}

// newHTTPServer returns a server that gives up on slow clients.
func newHTTPServer(handler http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler: handler, ConnState: limitWrites,
		ReadHeaderTimeout: headerLimit, IdleTimeout: idleLimit,
		ReadTimeout:  30 * time.Second,                                  // for a request with its body; it does not end the page's stream
		WriteTimeout: time.Minute,                                       // the page's stream moves its own deadline
		ErrorLog:     slog.NewLogLogger(log.Handler(), slog.LevelDebug), // strangers must not fill the log
	}
}

// limitWrites sets a deadline for writes until the next request, because net/http sets none. TLS writes
// while it reads if a client asks for new keys. That would wait without end for one that does not read.
func limitWrites(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		_ = conn.SetWriteDeadline(time.Now().Add(headerLimit)) // it fails if conn is closed
	case http.StateIdle:
		_ = conn.SetWriteDeadline(time.Now().Add(idleLimit + headerLimit)) // as above
	}
}
