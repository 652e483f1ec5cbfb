package testcluster_test

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// protocol serves and sends requests without content.
type protocol struct {
	serve func(ctx context.Context, p *testcluster.Process, handle func(context.Context)) error
	call  func(ctx context.Context, s *testcluster.Scenario, addr string)
}

type healthFunc struct {
	healthpb.UnimplementedHealthServer
	handle func(context.Context)
}

func (h healthFunc) Check(ctx context.Context, _ *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	h.handle(ctx)
	return new(healthpb.HealthCheckResponse), nil
}

var protocols = map[string]protocol{
	"HTTP": {
		serve: func(ctx context.Context, p *testcluster.Process, handle func(context.Context)) error {
			server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { handle(r.Context()) })}
			defer context.AfterFunc(ctx, func() { _ = server.Close() })()
			return server.Serve(p.Listener())
		},
		call: func(ctx context.Context, s *testcluster.Scenario, addr string) {
			request, _ := http.NewRequestWithContext(ctx, "GET", "http://"+addr, nil)
			if response, err := s.HTTPClient().Do(request); err == nil {
				response.Body.Close()
			}
		},
	},
	"gRPC": {
		serve: func(ctx context.Context, p *testcluster.Process, handle func(context.Context)) error {
			server := grpc.NewServer()
			healthpb.RegisterHealthServer(server, healthFunc{handle: handle})
			defer context.AfterFunc(ctx, server.Stop)()
			return server.Serve(p.Listener())
		},
		call: func(ctx context.Context, s *testcluster.Scenario, addr string) {
			conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(s.Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
			if err == nil {
				time.AfterFunc(time.Minute, func() { _ = conn.Close() }) // the call ends before its connection
				_, _ = healthpb.NewHealthClient(conn).Check(ctx, new(healthpb.HealthCheckRequest))
			}
		},
	},
}

// deadlocking sends pairs of requests that nest two locks in opposite orders, and gives up after 30 s.
func (via protocol) deadlocking(take takeFunc, opts ...testcluster.ExploreOption) func(*testing.T) {
	return exploring(func(_ *testing.T, s *testcluster.Scenario) {
		s.Go(func(ctx context.Context) {
			_ = repeat(ctx, func() {
				ctx, cancel := context.WithCancel(ctx)
				defer cancel()
				defer time.AfterFunc(30*time.Second, cancel).Stop()
				var both sync.WaitGroup
				for _, p := range s.Processes() {
					both.Go(func() { via.call(ctx, s, p.Addr()) })
				}
				both.Wait()
			})
		})
		s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
			names := []string{"a", "b"}
			return via.serve(ctx, p, func(ctx context.Context) {
				_ = client.Do(ctx, p.Client(), names[p.Index()], func(held context.Context, _ int64) error {
					time.Sleep(time.Second)
					_ = testcluster.Step(held)
					return take(ctx, held, p.Client(), names[1-p.Index()])
				}, client.WithTTL(5*time.Second))
			})
		})
	}, brief(opts...)...)
}

func takeWith(opts ...client.HoldOption) takeFunc {
	return func(_, held context.Context, locks client.Client, name string) error {
		return client.Do(held, locks, name, oneStep, opts...)
	}
}

func TestExploreFindsADeadlockThatCallersAbandon(t *testing.T) {
	for name := range protocols {
		out, _ := exploreInChild(t, "abandoned_"+name, "default")
		wantOutput(t, out, `deadlock: p\d holds "a" and waits for "b".*until a caller gave up, after 29s`, "needs no fault")
	}
}

func TestExploreAllowsWaitsThatTheServiceLimits(t *testing.T) {
	testsize.FullOnly(t)
	for name, take := range map[string]takeFunc{
		"HTTP/WithWait": takeWith(client.WithWait(time.Minute)),
		"HTTP/timer": func(ctx, held context.Context, locks client.Client, name string) error {
			held, cancel := context.WithCancel(held)
			defer cancel()
			defer time.AfterFunc(4*time.Second, cancel).Stop()
			return takeWith()(ctx, held, locks, name)
		},
		"gRPC/deadline": func(ctx, held context.Context, locks client.Client, name string) error {
			held, cancel := context.WithTimeout(held, 20*time.Second)
			defer cancel()
			return takeWith()(ctx, held, locks, name)
		},
	} {
		t.Run(name, func(t *testing.T) {
			var stuck atomic.Bool
			protocols[name[:4]].deadlocking(func(ctx, held context.Context, locks client.Client, name string) error {
				begun := time.Now()
				defer func() { stuck.CompareAndSwap(false, time.Since(begun) > 3*time.Second) }()
				return take(ctx, held, locks, name)
			})(t)
			if !stuck.Load() {
				t.Error("no cycle has formed")
			}
		})
	}
}
