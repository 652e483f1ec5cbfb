package grpcclient_test

import (
	"context"
	"net"
	"os"
	"os/exec"
	"testing"

	"google.golang.org/grpc"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

type healthyMember struct{ pb.UnimplementedRaftLockServer }

func (healthyMember) Health(context.Context, *pb.HealthRequest) (*pb.HealthResponse, error) {
	return &pb.HealthResponse{Status: pb.HealthStatus_SERVING}, nil
}

// NO_PROXY has the name, but the client dials the addresses behind it. Go reads
// these variables only once, so the test runs in a process of its own.
func TestNoProxyCoversAllAddressesOfAName(t *testing.T) {
	const direct = "direct.example"
	if os.Getenv("NO_PROXY") != direct {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(cmd.Environ(), "HTTPS_PROXY=127.0.0.1:1", "NO_PROXY="+direct)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterRaftLockServer(server, healthyMember{})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	_, port, _ := net.SplitHostPort(listener.Addr().String())

	// These addresses lead to the local host. Loopback addresses would never go through a proxy.
	lookUp := func(context.Context, string) ([]string, error) { return []string{"0.0.0.0", "::"}, nil }
	health := func(host string, retries int) error {
		edit := func(cfg *Config) { cfg.DialOptions, cfg.RetryPolicy.MaxRetries = nil, retries }
		_, err := newFleet(t).resolving(lookUp, edit, net.JoinHostPort(host, port)).Health(t.Context(), &HealthRequest{})
		return err
	}
	if err := health(direct, 3); err != nil {
		t.Errorf("a name in NO_PROXY: %v", err)
	}
	if health("other.example", 0) == nil {
		t.Error("another name does not go through the proxy")
	}
}
