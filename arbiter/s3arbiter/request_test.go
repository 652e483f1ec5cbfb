package s3arbiter_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/raftlock/raftlock/arbiter"
	"github.com/raftlock/raftlock/arbiter/s3arbiter"
	"github.com/raftlock/raftlock/internal/testutil/s3test"
)

func TestThrottledCallUsesItsTime(t *testing.T) {
	inSiteWith(t, "one write a second", s3test.Habits{WriteGap: time.Second}, func(t *testing.T, s *site) {
		begun := time.Now()
		renew(t, s.store, 10)
		if took := time.Since(begun); took > 13*time.Second {
			t.Errorf("ten writes have taken %v", took)
		}
		for _, limit := range []time.Duration{1200 * time.Millisecond, 3 * time.Second} {
			version := renew(t, s.store, 1)
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			must(t, s.store.Swap(ctx, version, []byte(limit.String())))
			cancel()
		}
	})
	for code, status := range map[string]int{"SlowDown": 503, "SlowDownWrite": 503, "ServiceUnavailable": 429} {
		for _, method := range []string{http.MethodGet, http.MethodPut} {
			inSite(t, method+" "+code, func(t *testing.T, s *site) {
				var until time.Time
				requests := 0
				s.Intercept(func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) error {
					if r.Method == method && time.Now().Before(until) {
						requests++
						s3test.Refuse(w, status, code)
					} else {
						serve(w, r)
					}
					return nil
				})
				for _, store := range []arbiter.Store{s.store, s.open()} { // the second has its check to do
					for throttledFor, succeeds := range map[time.Duration]bool{6 * time.Second: true, time.Minute: false} {
						until = time.Time{}
						version := renew(t, s.store, 1)
						until, requests = time.Now().Add(throttledFor), 0
						ctx, cancel := context.WithTimeout(t.Context(), requestLimit)
						err := store.Swap(ctx, version, []byte(version))
						if cancel(); (err == nil) != succeeds || errors.Is(err, arbiter.ErrConflict) || requests > 10 {
							t.Errorf("throttled for %v: %v, after %d requests", throttledFor, err, requests)
						}
					}
				}
			})
		}
	}
}

// timeout is a context whose deadline passes when the test says so.
type timeout struct{ context.Context }

func (c timeout) Value(any) any { return nil }

func (c timeout) Err() error {
	if c.Context.Err() != nil {
		return context.DeadlineExceeded
	}
	return nil
}

func TestConnectionIsLeftAfterATimeout(t *testing.T) {
	for _, kind := range []string{"the SDK's client", "another client"} {
		t.Run(kind, func(t *testing.T) {
			bucket := new(s3test.Fake)
			hanging, passDeadline := context.WithCancel(t.Context())
			var isDying atomic.Bool
			var dead, last atomic.Value
			server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				last.Store(r.RemoteAddr)
				switch {
				case isDying.Swap(false):
					dead.Store(r.RemoteAddr)
					passDeadline()
					<-r.Context().Done()
				case r.RemoteAddr == dead.Load() || r.ProtoMajor != 2:
					t.Errorf("a request of %s on the dead connection", r.Proto)
				default:
					bucket.ServeHTTP(w, r)
				}
			}))
			server.EnableHTTP2 = true
			server.StartTLS()
			defer server.Close()
			var transport s3.HTTPClient = server.Client()
			if kind == "the SDK's client" {
				transport = awshttp.NewBuildableClient().WithTransportOptions(func(tr *http.Transport) {
					tr.TLSClientConfig.RootCAs = server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
				})
			}
			client := newClient(server.URL, transport)
			serviceConnection := func() any {
				_, err := client.HeadBucket(t.Context(), &s3.HeadBucketInput{Bucket: new(s3test.Bucket)})
				must(t, err)
				return last.Load()
			}
			before := serviceConnection()
			store := s3arbiter.New(client, s3test.Bucket, key)
			must(t, store.Swap(t.Context(), "", []byte("first")))

			isDying.Store(true)
			if _, _, err := store.Load(timeout{hanging}); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("the read returns %v", err)
			}
			renew(t, store, 0)
			if kind == "the SDK's client" && serviceConnection() != before {
				t.Error("the service's own connection was closed")
			}
		})
	}
}

func TestCloseEndsTheStoresOwnConnections(t *testing.T) {
	var open atomic.Int32
	server := httptest.NewUnstartedServer(new(s3test.Fake))
	server.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		open.Add(map[http.ConnState]int32{http.StateNew: 1, http.StateClosed: -1}[state])
	}
	server.Start()
	defer server.Close()
	store := s3arbiter.New(newClient(server.URL, nil), s3test.Bucket, key)
	for start := range 2 { // a later member may use the same store
		must(t, store.Swap(t.Context(), renew(t, store, 0), []byte{'a' + byte(start)}))
		must(t, store.(io.Closer).Close())
		for begun := time.Now(); open.Load() > 0; time.Sleep(time.Millisecond) {
			if time.Since(begun) > 30*time.Second {
				t.Fatalf("%d connections are still open", open.Load())
			}
		}
	}
}

// Amazon's redirect to another region has no Location.
func TestWrongRegionIsNamedOnTheStoresOwnConnections(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		s3test.Refuse(w, http.StatusMovedPermanently, "PermanentRedirect")
	}))
	defer server.Close()
	wantFailure(t, s3arbiter.New(newClient(server.URL, nil), s3test.Bucket, key), "the wrong region")
}
