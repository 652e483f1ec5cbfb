package hostile

import (
	"context"
	"net"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/pb"
)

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
