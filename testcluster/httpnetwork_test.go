package testcluster_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// serveHTTP has no BaseContext, and gives a load balancer a second to notice its stop.
func serveHTTP(ctx context.Context, p *testcluster.Process, handler http.Handler) error {
	server := &http.Server{Handler: handler}
	go server.Serve(p.Listener())
	_ = lead(ctx, p)
	time.Sleep(time.Second)
	return server.Shutdown(context.Background())
}

// echoRoutes forwards /forward to /echo of the newest process.
func echoRoutes(t *testing.T, s *testcluster.Scenario, p *testcluster.Process) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/echo", func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		begun := time.Now()
		_ = testcluster.Step(r.Context())
		if time.Since(begun) == 0 {
			t.Error("Step does nothing in a handler")
		}
		_, _ = w.Write(body)
	})
	mux.Handle("/forward", &httputil.ReverseProxy{
		Transport: p.HTTPClient().Transport, ErrorLog: log.New(io.Discard, "", 0),
		Rewrite: func(r *httputil.ProxyRequest) {
			for _, peer := range s.Processes() {
				r.Out.URL.Scheme, r.Out.URL.Host, r.Out.URL.Path = "http", peer.Addr(), "/echo"
			}
		},
	})
	return mux
}

func echoes(s *testcluster.Scenario, p *testcluster.Process, text string) bool {
	caller := http.Client{Transport: s.HTTPClient().Transport, Timeout: time.Second}
	answer, err := caller.Post("http://"+p.Addr()+"/forward", "text/plain", strings.NewReader(text))
	if err != nil {
		return false
	}
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	return err == nil && string(body) == text
}

func echoScenario(failures *atomic.Int32) func(*testing.T, *testcluster.Scenario) {
	return func(t *testing.T, s *testcluster.Scenario) {
		s.Go(func(ctx context.Context) {
			var requests sync.WaitGroup
			defer requests.Wait()
			_ = repeat(ctx, func() {
				for _, p := range s.Processes() {
					requests.Go(func() {
						if !echoes(s, p, strings.Repeat("x", 20_000)) {
							failures.Add(1)
						}
					})
				}
			})
		})
		s.OnRecovered(func() {
			if !echoes(s, s.Processes()[0], strings.Repeat("x", 1<<20)) {
				t.Error("a request fails after the faults")
			}
		})
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error { return serveHTTP(ctx, p, echoRoutes(t, s, p)) })
	}
}

func TestFaultsApplyToHTTP(t *testing.T) {
	testsize.FullOnly(t)
	for fault, hurts := range map[testcluster.Fault]bool{
		testcluster.FaultPause: true, testcluster.FaultKill: true, testcluster.FaultCut: true, testcluster.FaultLostAnswers: true,
		testcluster.FaultLeaderCrash: false, testcluster.FaultRollingRestart: false,
	} {
		t.Run(string(fault), func(t *testing.T) {
			var failures atomic.Int32
			under(t, fault, echoScenario(&failures))
			if hurts != (failures.Load() > 0) {
				t.Errorf("%d requests have failed", failures.Load())
			}
		})
	}
}

func TestHTTPStreamsAndRefusals(t *testing.T) {
	under(t, testcluster.FaultLeaderCrash, func(t *testing.T, s *testcluster.Scenario) {
		var url string
		s.OnRecovered(func() {
			url = "http://" + s.Processes()[0].Addr()
			answer, err := s.HTTPClient().Get(url)
			if err != nil {
				t.Fatal(err)
			}
			defer answer.Body.Close() // the server can stop only if its handler hears of this
			if line, err := bufio.NewReader(answer.Body).ReadString('\n'); line != "event\n" {
				t.Errorf("the stream has %q: %v", line, err)
			}
		})
		s.Run(1, func(ctx context.Context, p *testcluster.Process) error {
			return serveHTTP(ctx, p, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				fmt.Fprintln(w, "event")
				w.(http.Flusher).Flush()
				<-r.Context().Done()
			}))
		})
		for url, want := range map[string]error{url: syscall.ECONNREFUSED, "http://nobody.invalid": syscall.EHOSTUNREACH} {
			if _, err := s.HTTPClient().Get(url); !errors.Is(err, want) {
				t.Errorf("%s: %v, want %v", url, err, want)
			}
		}
	})
}
