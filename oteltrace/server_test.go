package oteltrace_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/oteltrace"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

func TestTraceContinuesInTheMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		node := testcluster.New(t, 1).Node(0)
		service := lockservice.New(lockservice.Config{Backend: nodebackend.BackendOf(node.Client()), Cluster: node.ClusterID, Leader: node.Leader})
		server, listener := grpc.NewServer(oteltrace.ServerOption(provider)), bufconn.Listen(1<<16)
		service.Register(server)
		go func() { _ = server.Serve(listener) }() // it ends with Stop
		defer server.Stop()
		remote, err := client.Dial(client.Config{Endpoints: []string{"127.0.0.1:7001"}, DialOptions: []grpc.DialOption{
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }),
		}})
		must(t, err)
		defer func() { must(t, remote.Close()) }()

		work := func(context.Context, int64) error { return nil }
		must(t, client.Do(t.Context(), remote, "untraced", work))
		must(t, client.Do(t.Context(), oteltrace.Wrap(remote, provider), "a", work))
		const want = `raftlock.wait 0s raftlock.lock=a
  raftlock.RaftLock/Acquire 0s raftlock.lock=a
raftlock.hold 0s raftlock.lock=a raftlock.end=released
  raftlock.RaftLock/Release 0s raftlock.lock=a
`
		if got := tree(spans.Ended(), trace.SpanID{}, ""); got != want {
			t.Errorf("the trace is\n%swant\n%s", got, want)
		}
	})
}

// A span waits in the exporter's queue after its call. No budget counts it there.
func TestSpanKeepsLittleOfAHostileCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		provider, spans := newProvider(t)
		server, listener := grpc.NewServer(oteltrace.ServerOption(provider)), bufconn.Listen(1<<16)
		pb.RegisterRaftLockServer(server, pb.UnimplementedRaftLockServer{})
		go func() { _ = server.Serve(listener) }() // it ends with Stop
		defer server.Stop()
		conn, err := grpc.NewClient("passthrough:///n1", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return listener.DialContext(ctx) }))
		must(t, err)
		defer func() { must(t, conn.Close()) }()

		for i, tc := range []struct{ lock, state, wantLock, wantState string }{
			{strings.Repeat("ä", 128), "a=b", strings.Repeat("ä", 128), "a=b"},
			{strings.Repeat("ä", 1<<20), "a=b" + strings.Repeat(",", 60_000), strings.Repeat("ä", 256), ""},
		} {
			ctx := metadata.AppendToOutgoingContext(t.Context(),
				"traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", "tracestate", tc.state)
			_, _ = pb.NewRaftLockClient(conn).Acquire(ctx, &pb.AcquireRequest{LockId: tc.lock}) // only its span matters
			span := spans.Ended()[i]
			if lock := span.Attributes()[0].Value.AsString(); lock != tc.wantLock {
				t.Errorf("the span has %d bytes of the lock's name, want %d", len(lock), len(tc.wantLock))
			}
			for key, want := range map[string]string{"rpc.system.name": "grpc", "rpc.method": "raftlock.RaftLock/Acquire", "error.type": "UNIMPLEMENTED"} {
				if !slices.Contains(span.Attributes(), attribute.String(key, want)) {
					t.Errorf("the span lacks %s=%s", key, want)
				}
			}
			if state := span.SpanContext().TraceState().String(); state != tc.wantState {
				t.Errorf("from a header of %d bytes, the span keeps %q, want %q", len(tc.state), state, tc.wantState)
			}
		}
	})
}
