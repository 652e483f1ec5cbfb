package callstream

import (
	"fmt"
	"net"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
)

// All clients of a Unix socket have the same address.
func TestClientsOfAUnixSocketHaveTheirOwnShares(t *testing.T) {
	testsize.NeedsUnix(t, "Unix sockets")
	t.Chdir(t.TempDir()) // the path of a socket must be short
	listener, err := net.Listen("unix", "socket")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var s Server
	var last *load
	for range 2 {
		dialed, err := net.Dial("unix", listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer dialed.Close()
		accepted, err := listener.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer accepted.Close()
		ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: accepted.RemoteAddr()})
		first, _ := s.connect(ctx)
		if second, _ := s.connect(ctx); second != first || first == last {
			t.Error("only the two streams of a connection must have one share")
		}
		last = first
	}
}

// The calls of all clients wait for the end of a burst. So a stream's next message must not prolong one.
func TestEachMessageEndsItsOwnBurst(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		wire := l.raw()
		for i := range int32(window) {
			if err := wire.Send(&pb.Requests{Items: appendRequest(nil, &Request{Kind: Renew, LockID: "a", tag: 2*i + 1})}); err != nil {
				t.Fatal(err)
			}
		}
		if synctest.Wait(); l.ends.Load() != window {
			t.Errorf("%d messages have ended %d bursts", window, l.ends.Load())
		}
	})
}

// Replies to oversized calls are tiny. gRPC would keep thousands of them for a client that does not read.
func TestManyOversizedCallsEndTheirStream(t *testing.T) {
	withLink(t, func(t *testing.T, l *link) {
		req := Request{Kind: Acquire, LockID: "a", Metadata: map[string]string{}}
		for i := range maxEntries + 1 {
			req.Metadata[fmt.Sprint(i)] = ""
		}
		wire := l.raw()
		for i := range int32(window / 4) {
			req.tag = 2 * i
			_ = wire.Send(&pb.Requests{Items: appendRequest(nil, &req)}) // Recv gets its error
		}
		_ = wire.CloseSend() // it never fails
		if err := readToEnd(wire); status.Code(err) != codes.InvalidArgument {
			t.Errorf("the stream ends with %v", err)
		}
	})
}
