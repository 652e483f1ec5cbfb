package embed_test

import (
	"context"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/embed"
	"github.com/raftlock/raftlock/internal/call/callstream"
	"github.com/raftlock/raftlock/pb"
)

// The stream must not be a way around the host's interceptors.
func TestWhoServesTheStream(t *testing.T) {
	t.Parallel()
	options := []grpc.ServerOption{grpc.UnaryInterceptor(func(context.Context, any, *grpc.UnaryServerInfo, grpc.UnaryHandler) (any, error) {
		return nil, status.Error(codes.PermissionDenied, "no")
	})}
	for name, tc := range map[string]struct {
		options []grpc.ServerOption
		mode    client.StreamMode
		want    codes.Code
	}{
		"by default":           {nil, client.StreamAuto, codes.OK},
		"off":                  {nil, client.StreamOff, codes.Unimplemented},
		"with options":         {options, client.StreamAuto, codes.Unimplemented},
		"with options, and on": {options, client.StreamOn, codes.OK},
	} {
		s := newSite(t, "n1")
		s.adjust = func(cfg *embed.Config) {
			cfg.ListenClient, cfg.ServerOptions, cfg.Stream = "127.0.0.1:0", tc.options, tc.mode
		}
		m := s.open("n1")
		if got := openStream(t, m.ClientAddr()); got != tc.want {
			t.Errorf("%s: the stream gets %v, want %v", name, got, tc.want)
		}
		host := grpc.NewServer()
		m.RegisterService(host)
		if _, served := host.GetServiceInfo()[pb.Calls_ServiceDesc.ServiceName]; served {
			t.Errorf("%s: the host's server serves the stream", name)
		}
	}
}

func openStream(t *testing.T, address string) codes.Code {
	t.Helper()
	conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	wire, err := pb.NewCallsClient(conn).Open(ctx, grpc.WaitForReady(true))
	if err == nil {
		_, err = wire.Recv()
	}
	return status.Code(err)
}

// allowedOnStream makes a call on a new stream, and reports whether the member admits it.
func allowedOnStream(t *testing.T, conn *grpc.ClientConn, method, lock string) bool {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	stream := callstream.Open(ctx, conn, func(string, string) error { return nil })
	ticker := time.NewTicker(time.Millisecond)
	defer ticker.Stop()
	for !stream.IsOpen() {
		select {
		case <-stream.Done():
			return false
		case <-ticker.C:
		}
	}
	kind := map[string]callstream.Kind{"Acquire": callstream.Acquire, "Release": callstream.Release, "Renew": callstream.Renew}[method]
	call := stream.Start(&callstream.Request{Kind: kind, LockID: lock}) // without a ClientID nothing changes
	if call == nil || !call.Wait(ctx) || call.Reply.Kind != callstream.Failed {
		t.Fatalf("%s on the stream: %+v", method, call)
	}
	return call.Reply.Error.GetCode() != pb.ErrorCode_PERMISSION_DENIED
}
