package grpcclient_test

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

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

// endsSilence answers as a proxy that ends each request after limit, until the member answers at due.
func endsSilence(limit time.Duration, due time.Time, ended *atomic.Int32) script {
	return func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
		wait := time.Until(due)
		if watch, ok := req.(*pb.GetLocksRequest); ok {
			wait = watch.GetWait().AsDuration()
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(limit):
			ended.Add(1)
			return nil, status.Error(codes.Internal, "stream terminated by RST_STREAM")
		case <-time.After(wait):
		}
		if method == "GetLocks" {
			return new(pb.GetLocksResponse), nil
		}
		return yes(ctx, method, req)
	}
}

func TestWaitsOutlastAProxyThatEndsSilentRequests(t *testing.T) {
	for server, limit := range map[string]time.Duration{"nginx": time.Minute, "": 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			f, ended := newFleet(t), new(atomic.Int32)
			f.member(n1, endsSilence(limit, time.Now().Add(10*limit), ended)).onPing = func(ctx context.Context) (any, error) {
				return &pb.PingResponse{HasLeader: true}, grpc.SetHeader(ctx, metadata.Pairs("server", server))
			}
			c, watched := f.client(nil, n1), make(chan error)
			go func() {
				_, err := c.GetLocks(t.Context(), &GetLocksRequest{After: 1, Wait: time.Minute})
				watched <- err
			}()
			_, err := c.Acquire(t.Context(), waitReq(time.Hour))
			if err = errors.Join(err, <-watched); err != nil || server != "" && ended.Load() > 0 {
				t.Errorf("proxy %q has ended %d requests: %v", server, ended.Load(), err)
			}
		})
	}
}
