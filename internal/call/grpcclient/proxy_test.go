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
	"github.com/raftlock/raftlock/internal/testutil/testwait"
	"github.com/raftlock/raftlock/pb"
)

type healthyMember struct{ pb.UnimplementedRaftLockServer }

func (healthyMember) Health(context.Context, *pb.HealthRequest) (*pb.HealthResponse, error) {
	return &pb.HealthResponse{Status: pb.HealthStatus_SERVING}, nil
}

// behindProxy reports whether NO_PROXY is direct. If not, it runs the test in a process where it is,
// because Go reads these variables only once.
func behindProxy(t *testing.T, direct string) bool {
	if os.Getenv("NO_PROXY") != direct {
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(cmd.Environ(), "HTTPS_PROXY=127.0.0.1:1", "NO_PROXY="+direct)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return false
	}
	return true
}

func serveOnLoopback(t *testing.T, member pb.RaftLockServer) (port string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := grpc.NewServer()
	pb.RegisterRaftLockServer(server, member)
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	_, port, _ = net.SplitHostPort(listener.Addr().String())
	return port
}

// namesLeader is a member that counts its calls, and names the leader in each answer.
type namesLeader struct {
	pb.UnimplementedRaftLockServer
	leader string
	calls  atomic.Int32
}

func (m *namesLeader) GetLocks(ctx context.Context, _ *pb.GetLocksRequest) (*pb.GetLocksResponse, error) {
	m.calls.Add(1)
	return new(pb.GetLocksResponse), grpc.SetHeader(ctx, metadata.Pairs("raftlock-cluster", "1", "raftlock-leader", m.leader))
}

// Members name the leader by its IP address. 0.0.0.0 leads to the local host, but is not exempt from a proxy.
func TestNoProxyCoversTheLeader(t *testing.T) {
	if !behindProxy(t, "direct.example,localhost") {
		return
	}
	leader := new(namesLeader)
	follower := &namesLeader{leader: "0.0.0.0:" + serveOnLoopback(t, leader)}
	c, err := Dial(Config{Endpoints: []string{"localhost:" + serveOnLoopback(t, follower)}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	testwait.Until(t, 30*time.Second, 10*time.Millisecond, "a call reaches the leader", func() bool {
		_, err := c.GetLocks(t.Context(), &GetLocksRequest{})
		return err == nil && leader.calls.Load() > 0
	})
}

// NO_PROXY has the name, but the client dials the addresses behind it.
func TestNoProxyCoversAllAddressesOfAName(t *testing.T) {
	const direct = "direct.example"
	if !behindProxy(t, direct) {
		return
	}
	port := serveOnLoopback(t, healthyMember{})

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
