package hostile

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/pb"
)

// checkPassword is a host's interceptor.
func checkPassword(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
	if !slices.Contains(metadata.ValueFromIncomingContext(ctx, "password"), "right") {
		return nil, status.Error(codes.Unauthenticated, "wrong password")
	}
	return next(ctx, request)
}

// noteClaim notes whether the connection of a call was claimed before it.
func noteClaim(claimed *atomic.Bool) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		claimed.Store(connlimit.Of(ctx).Claim(func() (func(), bool) { return nil, false }))
		return next(ctx, request)
	}
}

// sendBroken sends an Acquire whose lock_id is not UTF-8, on a new connection. That stays open.
func sendBroken(ctx context.Context, t *testing.T, m *member) (*grpc.ClientConn, error) {
	t.Helper()
	conn, err := grpc.NewClient(m.ClientAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn, conn.Invoke(ctx, acquire, wrapperspb.Bytes([]byte{0xff}), new(pb.AcquireResponse))
}

func TestBrokenRequestOfAStrangerCountsForNoIdentity(t *testing.T) {
	m := openMemberWith(t, embed.Config{
		ListenClient: "127.0.0.1:0", ServerOptions: []grpc.ServerOption{grpc.UnaryInterceptor(checkPassword)},
		Authorize: func(context.Context, access.Call) (access.Rights, error) { // only billing has the password
			return access.Rights{Identity: "billing", Limits: access.Limits{Connections: 2}}, nil
		},
	})
	for range 2 { // as many as billing may have
		if _, err := sendBroken(t.Context(), t, m); status.Code(err) != codes.Unauthenticated {
			t.Errorf("a broken request without the password: %v", err)
		}
	}
	ctx := metadata.AppendToOutgoingContext(t.Context(), "password", "right")
	conn, err := sendBroken(ctx, t, m)
	if status.Code(err) != codes.InvalidArgument {
		t.Errorf("a broken request with the password: %v", err)
	}
	if _, err := pb.NewRaftLockClient(conn).Ping(ctx, &pb.PingRequest{}); err != nil {
		t.Errorf("the first connection of billing: %v", err)
	}
}

// An interceptor may answer by itself, from a cache for example. Its answer to the empty
// request is not one to the request that was sent.
func TestInterceptorCannotAnswerABrokenRequest(t *testing.T) {
	cache := func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return new(pb.AcquireResponse), nil
	}
	m := openMember(t, nil, grpc.UnaryInterceptor(cache))
	if _, err := sendBroken(t.Context(), t, m); status.Code(err) != codes.InvalidArgument {
		t.Errorf("a broken request has ended with %v, want InvalidArgument", err)
	}
}

// An interceptor that enforces a timeout returns while the call still runs. Only the race
// detector can fail this test.
func TestInterceptorMayLeaveACallRunning(t *testing.T) {
	ended := make(chan struct{})
	giveUp := func(ctx context.Context, request any, _ *grpc.UnaryServerInfo, next grpc.UnaryHandler) (any, error) {
		go func() {
			defer close(ended)
			_, _ = next(ctx, request)
		}()
		return nil, status.Error(codes.DeadlineExceeded, "too slow")
	}
	m := openMember(t, nil, grpc.UnaryInterceptor(giveUp))
	locks := pb.NewRaftLockClient(dialGRPC(t, m, insecure.NewCredentials()))
	if _, err := locks.Ping(t.Context(), &pb.PingRequest{}); status.Code(err) != codes.DeadlineExceeded {
		t.Fatalf("the ping has ended with %v, want the interceptor's error", err)
	}
	<-ended
}

// Unary interceptors do not see the streams of health and reflection. The listener never
// displaces a claimed connection, so strangers could take all of them.
func TestWatchOfAStrangerClaimsNoConnection(t *testing.T) {
	var claimed atomic.Bool
	m := openMember(t, nil, grpc.ChainUnaryInterceptor(noteClaim(&claimed), checkPassword))
	conn := dialGRPC(t, m, insecure.NewCredentials())
	watch, err := healthpb.NewHealthClient(conn).Watch(t.Context(), &healthpb.HealthCheckRequest{})
	if err == nil {
		_, err = watch.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := pb.NewRaftLockClient(conn).Ping(t.Context(), &pb.PingRequest{}); status.Code(err) != codes.Unauthenticated {
		t.Fatalf("a ping without the password: %v", err)
	}
	if claimed.Load() {
		t.Error("the stranger has claimed its connection")
	}
}

// panicsAtRequest and panicsAtReply are streams of a host's interceptor that has a bug.
type (
	panicsAtRequest struct{ grpc.ServerStream }
	panicsAtReply   struct{ grpc.ServerStream }
)

func (panicsAtRequest) RecvMsg(any) error { panic("a bug of the host") }
func (panicsAtReply) SendMsg(any) error   { panic("a bug of the host") }

// A stream is read and written on goroutines of its own. No interceptor can recover their panics.
func TestPanicOfAnInterceptorEndsOnlyItsStream(t *testing.T) {
	for name, wrap := range map[string]func(grpc.ServerStream) grpc.ServerStream{
		"request": func(s grpc.ServerStream) grpc.ServerStream { return panicsAtRequest{s} },
		"reply":   func(s grpc.ServerStream) grpc.ServerStream { return panicsAtReply{s} },
	} {
		t.Run(name, func(t *testing.T) {
			faulty := func(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, next grpc.StreamHandler) error {
				defer func() { _ = recover() }()
				return next(srv, wrap(s))
			}
			m := openMemberWith(t, embed.Config{
				ListenClient: "127.0.0.1:0", Stream: client.StreamOn, ServerOptions: []grpc.ServerOption{grpc.StreamInterceptor(faulty)},
			})
			stream, err := pb.NewCallsClient(dialGRPC(t, m, insecure.NewCredentials())).Open(t.Context())
			for err == nil {
				_, err = stream.Recv()
			}
			if status.Code(err) != codes.Internal {
				t.Errorf("the stream has ended with %v, want Internal", err)
			}
			mustServe(t, m.ClientAddr())
		})
	}
}

// Behind a proxy, an interceptor may tell the gate the client's real address.
func TestConnectionsCountIfAnInterceptorReplacesThePeer(t *testing.T) {
	replace := func(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
		return handle(peer.NewContext(ctx, &peer.Peer{Addr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}), req)
	}
	m := openMemberWith(t, embed.Config{
		ListenClient: "127.0.0.1:0", ServerOptions: []grpc.ServerOption{grpc.UnaryInterceptor(replace)},
		Authorize: func(context.Context, access.Call) (access.Rights, error) {
			return access.Rights{Identity: "billing", Limits: access.Limits{Connections: 2}}, nil
		},
	})
	for i, want := range []codes.Code{codes.OK, codes.OK, codes.ResourceExhausted} {
		if _, err := pb.NewRaftLockClient(dialGRPC(t, m, insecure.NewCredentials())).Ping(t.Context(), &pb.PingRequest{}); status.Code(err) != want {
			t.Errorf("a call on connection %d ends with %v, want %v", i+1, err, want)
		}
	}
}
