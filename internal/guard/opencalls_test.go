package guard

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/connlimit"
	"github.com/raftlock/raftlock/pb"
)

// Calls whose requests never arrive reach no gate. They count all the same, until they end.
func TestTooManyOpenCallsCloseTheConnection(t *testing.T) {
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	gate := NewGate(nil, nil)
	server := grpc.NewServer(grpc.StatsHandler(openCalls{gate, 4 * maxRequest}))
	pb.RegisterRaftLockServer(server, pb.UnimplementedRaftLockServer{})
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(connlimit.New(tcp, nil)) })
	defer serving.Wait()
	defer server.Stop()
	conn, err := grpc.NewClient(tcp.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var last grpc.ClientStream
	for range 4 { // the headers make the fourth one too many
		if last, err = conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, acquire); err != nil {
			t.Fatal(err)
		}
	}
	if err := last.RecvMsg(new(pb.AcquireResponse)); status.Code(err) != codes.Unavailable {
		t.Fatalf("got %v, want a closed connection", err)
	}
	for ctx.Err() == nil {
		if _, err = pb.NewRaftLockClient(conn).Ping(ctx, &pb.PingRequest{}, grpc.WaitForReady(true)); status.Code(err) == codes.Unimplemented {
			return
		}
	}
	t.Errorf("the calls that have ended still count: %v", err)
}
