package embed_test

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/secret"
	"github.com/raftlock/raftlock/metrics"
)

// bearer is a per-call credential that gRPC sends only over a private connection.
type bearer struct{}

func (bearer) RequireTransportSecurity() bool { return true }

func (bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	return map[string]string{"authorization": "Bearer t"}, nil
}

func startedCalls(t *testing.T, m *embed.Member, method string) uint64 {
	rpcs := m.Metrics(t.Context()).RPCs
	return rpcs[slices.IndexFunc(rpcs, func(r metrics.RPC) bool { return r.Method == method })].Started
}

func TestModesBehaveAlike(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"InitialCluster", "Join"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			var intercepted atomic.Int64
			count := func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				intercepted.Add(1)
				return next(ctx, method, req, reply, cc, opts...)
			}
			s, text := newSite(t, names(3)...), secret.New()
			s.adjust = func(cfg *embed.Config) {
				cfg.Secret, cfg.ListenClient = text, "127.0.0.1:0"
				cfg.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(count), grpc.WithPerRPCCredentials(bearer{})}
				if delete(cfg.InitialCluster, "n4"); mode == "Join" {
					joining(s, text)(cfg)
					cfg.LeaveTimeout = 1
				}
			}
			voters := s.start(names(3)...)
			s.move("n4")
			other := s.start("n4")["n4"]
			for range 20 {
				release(t, other, "a", "c", acquire(t, other, "a", "c"))
			}
			var counted uint64
			for name, m := range voters {
				counted += startedCalls(t, m, "Acquire")
				status, err := m.Client().GetStatus(t.Context(), &client.GetStatusRequest{})
				if err != nil || status.RaftStatus.NodeID != name {
					t.Errorf("the client of %s describes %+v: %v", name, status, err)
				}
			}
			if counted < 20 || intercepted.Load() < 40 {
				t.Errorf("the voters have counted %d of 20 acquires, and the interceptor has seen %d of 40 calls", counted, intercepted.Load())
			}
		})
	}
}

func TestEveryLogRecordNamesItsProcess(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"fixed", "join"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			s, text, logs := newService(t, names(3)...), secret.New(), map[string]*logBook{}
			fixed := s.adjust
			s.adjust = func(cfg *embed.Config) {
				logs[cfg.Name] = new(logBook)
				cfg.Logger = slog.New(slog.NewTextHandler(logs[cfg.Name], &slog.HandlerOptions{Level: slog.LevelDebug}))
				if mode == "fixed" {
					fixed(cfg)
					return
				}
				joining(s, text)(cfg)
				cfg.Name, cfg.LeaveTimeout = "", time.Millisecond
			}
			members := s.start(names(3)...)
			if mode == "join" {
				s.move("n4")
			}
			members["n4"] = s.start("n4")["n4"] // a non-member
			for _, m := range members {
				m.Client().(interface{ Logger() *slog.Logger }).Logger().Info("from the client")
			}
			closeAll(t, members)
			for name, m := range members {
				wantProcess(t, logs[name], m.Name())
			}
		})
	}
}

func wantProcess(t *testing.T, log *logBook, name string) {
	t.Helper()
	if !log.says("from the client") {
		t.Errorf("the client of %s logs elsewhere", name)
	}
	for line := range strings.Lines(log.String()) {
		want := 1
		if strings.Contains(line, " log=audit") {
			want = 0
		}
		if strings.Count(line, " process=") != want || strings.Count(line, " process="+name+"\n") != want {
			t.Errorf("want process=%s %d times: %s", name, want, line)
		}
	}
}
