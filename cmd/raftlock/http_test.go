package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/certs"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/internal/testutil/certtest"
	"github.com/raftlock/raftlock/internal/testutil/testport"
)

// fetch returns the status and the body, or 0 and the error. host may be empty.
func fetch(t *testing.T, secure *tls.Config, url, host string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	noError(t, err)
	req.Host = host
	answer, err := (&http.Transport{TLSClientConfig: secure, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	noError(t, err)
	return answer.StatusCode, string(text)
}

func TestServeHTTP(t *testing.T) {
	t.Parallel()
	addr := testport.Reserve(t)
	c := newCrew(t, 1, "--listen-http", addr)
	c.start("n1")
	c.ready("n1")
	for path, want := range map[string]string{
		"/": "<title>raftlock</title>", "/?format=json": `"state":`, "/metrics": "\nraftlock_build_info{", "/health": "serving",
	} {
		eventually(t, path+" has "+want, func() bool { // a member that was paused is not healthy for a moment
			code, text := fetch(t, nil, "http://"+addr+path, "")
			return code == http.StatusOK && strings.Contains(text, want)
		})
	}
	if code, _ := fetch(t, nil, "http://"+addr, "attacker.example"); code != http.StatusForbidden {
		t.Errorf("a foreign host name gets status %d", code)
	}
	c.stop("n1")
}

// Parsed headers can take 25 times their size, and each port keeps up to 512 requests.
func TestHTTPRefusesLargeHeaders(t *testing.T) {
	t.Parallel()
	page, health := testport.Reserve(t), testport.Reserve(t)
	c := newCrew(t, 1, "--listen-http", page, "--listen-health", health)
	c.start("n1")
	c.ready("n1")
	for _, test := range []struct {
		addr    string
		kib     int
		refused bool
	}{{health, 3, false}, {health, 9, true}, {page, 31, false}, {page, 37, true}} {
		req, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+test.addr+"/health", nil)
		noError(t, err)
		req.Header.Set("Cookie", strings.Repeat("a", test.kib<<10))
		answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
		noError(t, err)
		_ = answer.Body.Close() // the body of a refusal may end with a reset
		if test.refused != (answer.StatusCode == http.StatusRequestHeaderFieldsTooLarge) {
			t.Errorf("%+v: status %d", test, answer.StatusCode)
		}
	}
	c.stop("n1")
}

// An answer that is not read stays in memory, so a stranger must not choose its size.
func TestHTTPDoesNotRepeatALongPath(t *testing.T) {
	t.Parallel()
	addr := testport.Reserve(t)
	c := newCrew(t, 1, "--listen-http", addr)
	c.start("n1")
	c.ready("n1")
	req, err := http.NewRequestWithContext(t.Context(), "GET", "http://"+addr+"//"+strings.Repeat("&", 30<<10), nil)
	noError(t, err)
	answer, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	noError(t, err)
	noError(t, answer.Body.Close())
	if answer.StatusCode != http.StatusNotFound {
		t.Errorf("status %d, with a location of %d bytes", answer.StatusCode, len(answer.Header.Get("Location")))
	}
	c.stop("n1")
}

func TestServeHTTPWithTheTLSOfClients(t *testing.T) {
	t.Parallel()
	addr, files := testport.Reserve(t), certtest.NewCA(t, "ca").Files(t, certtest.Leaf{Name: "n1"})
	c := newCrew(t, 1, "--listen-http", addr, "--client-cert", files.Cert, "--client-key", files.Key, "--client-ca", files.CA)
	c.start("n1")
	c.ready("n1")
	for own, want := range map[certs.Files]int{files: http.StatusOK, {CA: files.CA}: 0} {
		source, err := certs.Open(nil, own, nil)
		noError(t, err)
		if code, text := fetch(t, source.Config(), "https://"+addr+"/metrics", ""); code != want {
			t.Errorf("with certificate %q: status %d, want %d: %.200s", own.Cert, code, want, text)
		}
	}
	c.stop("n1")
}

func TestServeRefusesOpenHTTPForOtherMachines(t *testing.T) {
	t.Parallel()
	for want, more := range map[string][]string{"needs TLS": nil, "needs --policy": {"--client-cert", "c", "--client-key", "k"}} {
		var out bytes.Buffer
		args := append([]string{"serve", "--name", "n1", "--data-dir", t.TempDir(), "--standalone", "--listen-http", "192.0.2.1:7201"}, more...)
		if code := run(t.Context(), args, &out, &out); code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("exit code %d: %s", code, &out)
		}
	}
}

// oneConn is a listener that accepts one connection, and then fails.
type oneConn struct {
	net.Listener
	conn net.Conn
}

func (l *oneConn) Close() error { return nil }

func (l *oneConn) Accept() (conn net.Conn, err error) {
	if conn, l.conn = l.conn, nil; conn == nil {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func TestHTTPEndsASlowBodyButNoStream(t *testing.T) {
	for request, want := range map[string]time.Duration{
		"POST / HTTP/1.1\r\nHost: a\r\nContent-Length: 9\r\n\r\n": 30 * time.Second,
		"GET / HTTP/1.1\r\nHost: a\r\n\r\n":                       time.Hour,
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer near.Close()
			ended, begun := make(chan struct{}), time.Now()
			server := newHTTPServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				defer close(ended)
				if _, err := io.ReadAll(r.Body); err == nil {
					<-r.Context().Done()
				}
			}), slog.New(slog.DiscardHandler))
			_ = server.Serve(&oneConn{conn: far}) // it returns after the connection is accepted
			_, err := io.WriteString(near, request)
			noError(t, err)
			select {
			case <-ended:
			case <-time.After(time.Hour):
			}
			if got := time.Since(begun); got != want {
				t.Errorf("%q lasted %v, want %v", request, got, want)
			}
		})
	}
}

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

func TestEveryAlertIsTestedAndExplained(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile("../../" + name)
		noError(t, err)
		return string(text)
	}
	rules, tests, page := read("contrib/alerts.yml"), read("contrib/alerts_test.yml"), read("docs/monitoring.md")
	alerts := regexp.MustCompile(`- alert: (\w+)`).FindAllStringSubmatch(rules, -1)
	if explained := strings.Count(page, "\n| `Raftlock"); len(alerts) == 0 || len(alerts) != explained {
		t.Errorf("%d alerts, and %d are explained", len(alerts), explained)
	}
	for _, m := range alerts {
		if !strings.Contains(tests, "alertname: "+m[1]+"\n") || !regexp.MustCompile("\n\\| `"+m[1]+"` \\| [^|]").MatchString(page) {
			t.Errorf("%s lacks a test, or a row in docs/monitoring.md", m[1])
		}
	}
	for _, name := range regexp.MustCompile(`raftlock_\w+`).FindAllString(rules, -1) {
		if !regexp.MustCompile("`" + strings.TrimSuffix(name, "_bucket") + "[`{]").MatchString(page) {
			t.Errorf("an alert uses %s, which is no documented metric", name)
		}
	}
}

// A request for port 80 names no port.
func TestLoopbackNamesNeedNoPort(t *testing.T) {
	for host, want := range map[string]int{
		"localhost": http.StatusNotFound, "127.0.0.1": http.StatusNotFound, "[::1]": http.StatusNotFound, "[::2]": http.StatusForbidden,
	} {
		answer := httptest.NewRecorder()
		onlyLocalNames(http.NotFoundHandler()).ServeHTTP(answer, &http.Request{Host: host})
		if answer.Code != want {
			t.Errorf("%s gets status %d, want %d", host, answer.Code, want)
		}
	}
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
