package integration_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/tunnel"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// intercepted is the configuration of a client that passes the context of each unary call through edit.
func intercepted(c *testcluster.Cluster, edit func(ctx context.Context, method string) context.Context) client.Config {
	cfg := c.ClientConfig()
	cfg.Stream = client.StreamAuto
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, next grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			return next(edit(ctx, method), method, req, reply, cc, opts...)
		}))
	return cfg
}

func TestInstanceWithDialOptionsSendsOnlyTheTrace(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
		var traced atomic.Int32
		cl, err := tunnel.DialMembers(intercepted(c, func(ctx context.Context, method string) context.Context {
			sent, _ := metadata.FromOutgoingContext(ctx)
			if len(sent["authorization"]) > 0 {
				t.Errorf("%s carries %v", method, sent)
			}
			if slices.Equal(sent["traceparent"], []string{trace}) {
				traced.Add(1)
			}
			return ctx
		}))
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		request := metadata.AppendToOutgoingContext(t.Context(), "traceparent", trace, "authorization", "of an end user", "x-city", "Zürich")
		if wantNoError(t, client.Do(request, cl, "a", noWork)); traced.Load() < 2 {
			t.Errorf("%d calls carry the trace, want the acquire and the release", traced.Load())
		}
	}, testcluster.WithGRPC())
}

// No call may go out without the header, which can say who the caller is.
func TestMetadataThatGRPCRefusesIsNamed(t *testing.T) {
	for says, header := range map[string][]string{
		`"x-city"`:     {"x-city", "Zürich"},
		`"x city"`:     {"x city", "Zurich"},
		`"connection"`: {"connection", "keep-alive"},
		"maximum size": {"cookie", strings.Repeat("Zurich", 12<<10)},
	} {
		t.Run(says, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				cl, err := client.Dial(intercepted(c, func(ctx context.Context, _ string) context.Context { return ctx }))
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				lock := hold(t, cl, "a", "me")
				ctx, begun := metadata.AppendToOutgoingContext(t.Context(), append(header, "authorization", "own")...), time.Now()
				_, read := cl.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})
				_, forced := cl.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "operator", Force: true, Reason: "stuck"})
				_, renewal := cl.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "me", Version: lock.Version, NewTTL: longTTL})
				_, release := cl.Release(ctx, releaseOf(lock))
				for _, err := range []error{read, forced, renewal, release, client.Do(ctx, cl, "b", noWork), client.Do(ctx, cl, "b", noWork, client.WithWait(time.Minute))} {
					text := wantError(t, err, client.ErrInvalidArgument, pb.ErrorCode_INVALID_ARGUMENT).Error()
					if !strings.Contains(text, "gRPC metadata") || !strings.Contains(text, says) || strings.Contains(text, header[1]) {
						t.Errorf("%.300q must say %s, and show no value", text, says)
					}
				}
				within(t, "the refusals", time.Since(begun), 0, 0)
				give(t, cl, lock) // it is still held
			}, testcluster.WithGRPC())
		})
	}
}

func TestInterceptorMayRemoveMetadataThatGRPCWouldRefuse(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Dial(intercepted(c, func(ctx context.Context, _ string) context.Context { return metadata.NewOutgoingContext(ctx, nil) }))
		wantNoError(t, client.Do(metadata.AppendToOutgoingContext(t.Context(), "x-city", "Zürich"), cl, "a", noWork))
	}, testcluster.WithGRPC())
}
