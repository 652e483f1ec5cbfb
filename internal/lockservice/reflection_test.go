package lockservice_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/access"
	"github.com/raftlock/raftlock/internal/guard"
)

// The first request of a stream is admitted with the stream, but may come much later.
func TestFirstRequestOfARevokedStreamIsRefused(t *testing.T) {
	withPort(t, func(t *testing.T, p *port) {
		var revoked atomic.Bool
		changed := make(chan struct{})
		p.cfg.Gate = guard.NewGate(func(context.Context, access.Call) (access.Rights, error) {
			if revoked.Load() {
				return access.Rights{}, errors.New("revoked")
			}
			return access.Rights{Identity: "ada", Changed: changed}, nil
		}, nil)
		p.serve(true)
		conn, err := grpc.NewClient("passthrough:///n1", p.options()...)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		wire, err := reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		revoked.Store(true)
		close(changed)
		synctest.Wait()
		list := &reflectionpb.ServerReflectionRequest_ListServices{}
		_ = wire.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: list}) // Recv tells why it fails
		if got, err := wire.Recv(); status.Code(err) != codes.PermissionDenied {
			t.Errorf("the answer is %v, %v", got, err)
		}
	})
}
