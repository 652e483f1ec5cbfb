package hostile

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/pb"
)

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
