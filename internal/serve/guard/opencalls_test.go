package guard

import (
	"context"
	"net"
	"path"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/base/connlimit"
	"github.com/raftlock/raftlock/pb"
)

// dialLimited connects to a server that has room for three open calls: their headers make a
// fourth one too many.
func dialLimited(t *testing.T, service pb.RaftLockServer) *grpc.ClientConn {
	t.Helper()
	tcp, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer(grpc.StatsHandler(openCalls{NewGate(nil, nil), 4 * maxRequest}))
	pb.RegisterRaftLockServer(server, service)
	var serving sync.WaitGroup
	serving.Go(func() { _ = server.Serve(connlimit.New(tcp, nil)) })
	t.Cleanup(serving.Wait)
	t.Cleanup(server.Stop)
	conn, err := grpc.NewClient(tcp.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Calls whose requests never arrive reach no gate. They count all the same, until they end.
func TestTooManyOpenCallsCloseTheConnection(t *testing.T) {
	for _, method := range []string{acquire, pb.RaftLock_Renew_FullMethodName} {
		t.Run(path.Base(method), func(t *testing.T) { openTooMany(t, method) })
	}
}

func openTooMany(t *testing.T, method string) {
	conn := dialLimited(t, pb.UnimplementedRaftLockServer{})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var last grpc.ClientStream
	var err error
	for range 4 {
		if last, err = conn.NewStream(ctx, &grpc.StreamDesc{ClientStreams: true}, method); err != nil {
			t.Fatal(err)
		}
	}
	if err := last.RecvMsg(new(pb.AcquireResponse)); status.Code(err) != codes.Unavailable {
		t.Fatalf("got %v, want a closed connection", err)
	}
	for ctx.Err() == nil {
		if err = conn.Invoke(ctx, method, &pb.PingRequest{}, &pb.PingResponse{}, grpc.WaitForReady(true)); status.Code(err) == codes.Unimplemented {
			return
		}
	}
	t.Errorf("the calls that have ended still count: %v", err)
}

// waiting is a service whose acquires and listings never end.
type waiting struct {
	pb.UnimplementedRaftLockServer
	begun chan struct{}
}

func (w waiting) wait(ctx context.Context) error {
	w.begun <- struct{}{}
	<-ctx.Done()
	return ctx.Err()
}

func (w waiting) Acquire(ctx context.Context, _ *pb.AcquireRequest) (*pb.AcquireResponse, error) {
	return nil, w.wait(ctx)
}

func (w waiting) GetLocks(ctx context.Context, _ *pb.GetLocksRequest) (*pb.GetLocksResponse, error) {
	return nil, w.wait(ctx)
}

// Waits can keep all their room for hours. No call on a holder's connection may close it then.
func TestOpenWaitsLeaveRoomForHolders(t *testing.T) {
	for _, wait := range []string{acquire, pb.RaftLock_GetLocks_FullMethodName} {
		for _, method := range []string{
			pb.RaftLock_Renew_FullMethodName, pb.RaftLock_Release_FullMethodName, pb.RaftLock_CancelWait_FullMethodName,
			pb.RaftLock_Ping_FullMethodName, pb.RaftLock_GetLockInfo_FullMethodName, pb.Calls_Open_FullMethodName,
		} {
			t.Run(path.Base(method)+" beside "+path.Base(wait), func(t *testing.T) {
				service := waiting{begun: make(chan struct{})}
				conn := dialLimited(t, service)
				for range 3 {
					go func() { _ = conn.Invoke(t.Context(), wait, &pb.PingRequest{}, &pb.PingResponse{}) }() // until the test ends
					<-service.begun
				}
				if err := conn.Invoke(t.Context(), method, &pb.PingRequest{}, &pb.PingResponse{}); status.Code(err) != codes.Unimplemented {
					t.Errorf("the call does not reach the server: %v", err)
				}
			})
		}
	}
}
