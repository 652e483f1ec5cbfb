package peerwire

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"

	"github.com/raftlock/raftlock"
)

// plainClient is a gRPC client that is no member's.
func plainClient(t *testing.T, addr string) *grpc.ClientConn {
	t.Helper()
	conn, err := grpc.NewClient(addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithNoProxy(),
		grpc.WithDefaultCallOptions(grpc.ForceCodecV2(codec{})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// Every gRPC server of a process reads gzip as soon as any package imports it. Then a
// stranger's 16 KiB would take 16 MiB, on each of 256 connections.
func TestCompressionIsRefusedAlsoIfTheHostKnowsIt(t *testing.T) {
	server, addr := open(t, "", Config{UntrustedBytes: 128 << 10}, defaultLimits)
	serve(t, server, func(s raftlock.PeerStream) {
		if frame, err := s.Recv(); err == nil {
			t.Errorf("a stranger has sent a frame of %d bytes", len(frame))
		}
	})
	call, err := plainClient(t, addr).NewStream(t.Context(), &framesDesc, fullMethod, grpc.UseCompressor(gzip.Name))
	if err != nil {
		t.Fatal(err)
	}
	frame := make([]byte, raftlock.MaxFrame)
	_ = call.SendMsg(&frame) // the call may be refused already
	_ = call.RecvMsg(&frame) // until it ends
}

// Call after call would keep a stranger's connection open.
func TestSecondCallOnAConnectionIsRefused(t *testing.T) {
	slow := defaultLimits
	slow.lingering = patience
	server, addr := open(t, "", Config{}, slow)
	accepted := make(chan struct{}, 2)
	serve(t, server, func(raftlock.PeerStream) { accepted <- struct{}{} })
	conn := plainClient(t, addr)
	for range 2 {
		call, err := conn.NewStream(t.Context(), &framesDesc, fullMethod)
		if err != nil {
			t.Fatal(err)
		}
		_ = call.RecvMsg(new([]byte)) // until it ends
	}
	if len(accepted) != 1 {
		t.Errorf("%d calls were accepted", len(accepted))
	}
}
