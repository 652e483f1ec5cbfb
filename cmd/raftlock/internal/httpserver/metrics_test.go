package httpserver

import (
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/connlimit"
)

func TestScrapersThatDoNotReadBlockNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry := prometheus.NewRegistry()
		registry.MustRegister(prometheus.NewGauge(prometheus.GaugeOpts{Name: "large", Help: strings.Repeat("a", 20_000)}))
		metrics := metricsHandler(registry, unprotected)
		for range maxScrapes {
			near, far := net.Pipe()
			defer near.Close()
			_ = newHTTPServer(metrics, slog.New(slog.DiscardHandler)).Serve(&oneConn{conn: far}) // it returns after the connection is accepted
			_, err := io.WriteString(near, "GET / HTTP/1.1\r\nHost: a\r\n\r\n")
			noError(t, err)
		}
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		cancel() // as for a scraper that has closed its sending half
		answer := httptest.NewRecorder()
		metrics.ServeHTTP(answer, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		if answer.Code != http.StatusOK || !strings.Contains(answer.Body.String(), "\nlarge 0") {
			t.Errorf("status %d: %.200s", answer.Code, answer.Body)
		}
	})
}

// A refusal would let one busy scraper keep Prometheus out. But waiting scrapes must not
// pile up after the port has closed their connections.
func TestScrapeWaitsForAPlaceWhileItsConnectionIsOpen(t *testing.T) {
	t.Parallel()
	plain, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	port := connlimit.NewSide(plain, nil)
	defer port.Close()
	near, err := net.Dial("tcp", plain.Addr().String())
	noError(t, err)
	defer near.Close()
	closed, err := port.Accept()
	noError(t, err)
	noError(t, closed.Close())

	synctest.Test(t, func(t *testing.T) {
		registry, finish := prometheus.NewRegistry(), make(chan struct{})
		registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "slow"}, func() float64 {
			<-finish
			return 0
		}))
		metrics, codes := metricsHandler(registry, unprotected), make(chan int, maxScrapes+2)
		scrape := func(ctx context.Context) {
			answer := httptest.NewRecorder()
			metrics.ServeHTTP(answer, httptest.NewRequestWithContext(ctx, "GET", "/", nil))
			codes <- answer.Code
		}
		for range maxScrapes + 1 {
			go scrape(t.Context())
		}
		synctest.Wait()
		go scrape(context.WithValue(t.Context(), http.LocalAddrContextKey, closed.LocalAddr()))
		synctest.Wait()
		if len(codes) != 1 || <-codes != http.StatusServiceUnavailable {
			t.Error("want a refusal only for the scrape of the closed connection")
		}
		close(finish)
		synctest.Wait()
		for range len(codes) {
			if code := <-codes; code != http.StatusOK {
				t.Errorf("a scrape gets status %d", code)
			}
		}
	})
}

// With many waiters, a scrape is slow. Behind hundreds of them, Prometheus would time out.
func TestScrapeDoesNotWaitBehindTheQueueOfAnotherHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const busy, other = "192.0.2.1", "192.0.2.2"
		started, finish := make(chan string, 100), make(chan struct{})
		limited := inOrder(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			started <- r.RemoteAddr
			<-finish
		}))
		defer close(finish)
		scrape := func(host string, port int) {
			r := httptest.NewRequest("GET", "/", nil)
			r.RemoteAddr = net.JoinHostPort(host, strconv.Itoa(port))
			go limited.ServeHTTP(httptest.NewRecorder(), r)
			synctest.Wait()
		}
		for port := range cap(started) - 1 {
			scrape(busy, port)
		}
		scrape(other, 1)
		if len(started) != maxScrapes {
			t.Fatalf("%d scrapes run at a time", len(started))
		}
		for range maxScrapes {
			<-started
		}
		finish <- struct{}{}
		if next := <-started; next != other+":1" {
			t.Errorf("the free place goes to %s, whose host has all others", next)
		}
	})
}

func unprotected(next http.Handler) http.Handler { return next }

func TestScrapeThatIsRevokedInTheQueueIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		registry, finish := prometheus.NewRegistry(), make(chan struct{})
		registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "slow"}, func() float64 {
			<-finish
			return 0
		}))
		allowed, revoke := context.WithCancelCause(t.Context())
		metrics := metricsHandler(registry, func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				next.ServeHTTP(w, r.WithContext(allowed))
			})
		})
		var last *httptest.ResponseRecorder
		for range maxScrapes + 1 {
			last = httptest.NewRecorder()
			go metrics.ServeHTTP(last, httptest.NewRequest("GET", "/", nil))
			synctest.Wait()
		}
		revoke(client.ErrPermissionDenied)
		synctest.Wait()
		close(finish)
		synctest.Wait()
		if last.Code != http.StatusForbidden {
			t.Errorf("the scrape that waited gets status %d", last.Code)
		}
	})
}

// A refusal waits for the audit log. If its disk hangs, the metrics must still tell the operator.
func TestRefusedScrapesThatHangBlockNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		audited := make(chan struct{})
		defer close(audited)
		metrics := metricsHandler(prometheus.NewRegistry(), func(next http.Handler) http.Handler {
			return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/refused" {
					<-audited
					return
				}
				next.ServeHTTP(w, r)
			})
		})
		for range maxScrapes {
			go metrics.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/refused", nil))
		}
		synctest.Wait()
		answer := httptest.NewRecorder()
		if metrics.ServeHTTP(answer, httptest.NewRequest("GET", "/", nil)); answer.Code != http.StatusOK {
			t.Errorf("an allowed scrape gets status %d: %s", answer.Code, answer.Body)
		}
	})
}

// A busy member takes seconds to answer a scrape, but a revocation must apply within one.
func TestScrapeThatIsRevokedWhileItRunsIsRefused(t *testing.T) {
	allowed, revoke := context.WithCancelCause(t.Context())
	defer revoke(nil)
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "secret"}, func() float64 {
		revoke(client.ErrPermissionDenied)
		return 0
	}))
	metrics := metricsHandler(registry, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			next.ServeHTTP(w, r.WithContext(allowed))
		})
	})
	answer := httptest.NewRecorder()
	metrics.ServeHTTP(answer, httptest.NewRequest("GET", "/", nil))
	if answer.Code != http.StatusForbidden || strings.Contains(answer.Body.String(), "secret") {
		t.Errorf("status %d: %s", answer.Code, answer.Body)
	}
}
