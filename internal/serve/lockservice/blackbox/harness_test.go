package blackbox_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/internal/testutil/testwait"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// patience is how long a test waits for what must come about.
const patience = 30 * time.Second

// desk is a service on a server of its own, and a connection to it.
type desk struct {
	tb       testing.TB
	service  *lockservice.Service
	server   *grpc.Server
	listener *bufconn.Listener
	conn     *grpc.ClientConn
	rpc      pb.RaftLockClient
}

// openDesk serves a configuration in memory until the test ends.
func openDesk(tb testing.TB, cfg lockservice.Config, options ...grpc.DialOption) *desk {
	tb.Helper()
	return openDeskWith(tb, cfg, nil, options...)
}

func openDeskWith(tb testing.TB, cfg lockservice.Config, host []grpc.ServerOption, options ...grpc.DialOption) *desk {
	tb.Helper()
	d := &desk{tb: tb, service: lockservice.New(cfg), listener: bufconn.Listen(1 << 20)}
	d.server = lockservice.NewServer(d.service, nil, host...)
	served := make(chan struct{})
	go func() {
		defer close(served)
		// A short test can end before Serve has begun.
		if err := d.server.Serve(d.listener); err != nil && !errors.Is(err, grpc.ErrServerStopped) {
			tb.Errorf("serve: %v", err)
		}
	}()
	tb.Cleanup(func() {
		d.server.Stop()
		<-served
	})
	d.conn = d.dial(options...)
	d.rpc = pb.NewRaftLockClient(d.conn)
	return d
}

// dial opens one more connection.
func (d *desk) dial(options ...grpc.DialOption) *grpc.ClientConn {
	d.tb.Helper()
	options = append([]grpc.DialOption{
		grpc.WithChainUnaryInterceptor(asOurs),
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return d.listener.DialContext(ctx) }),
	}, options...)
	conn, err := grpc.NewClient("passthrough:///desk", options...)
	if err != nil {
		d.tb.Fatal(err)
	}
	d.tb.Cleanup(func() { _ = conn.Close() })
	return conn
}

// otherClient is in the context of a call that a client of another make sends.
type otherClient struct{}

// asOurs has calls carry what this project's client sends.
func asOurs(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	if _, told := metadata.FromOutgoingContext(ctx); !told && ctx.Value(otherClient{}) == nil {
		ctx = metadata.AppendToOutgoingContext(ctx, lockservice.ClusterHeader, "")
	}
	return invoke(ctx, method, req, reply, conn, opts...)
}

// at is the configuration of a service of member i of a cluster.
func at(c *testcluster.Cluster, i int) lockservice.Config {
	node := c.Node(i)
	return lockservice.Config{
		Backend: nodebackend.BackendOf(node.Client()), Cluster: node.ClusterID,
		Leader: func() (string, string) {
			name, _ := node.Leader()
			if name == "" {
				return "", ""
			}
			return name, name + ".example:7001"
		},
	}
}

func within(tb testing.TB) context.Context {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	tb.Cleanup(cancel)
	return ctx
}

// detail is the ErrorDetail of a status.
func detail(tb testing.TB, err error) *pb.ErrorDetail {
	tb.Helper()
	for _, d := range status.Convert(err).Details() {
		if detail, ok := d.(*pb.ErrorDetail); ok {
			return detail
		}
	}
	tb.Fatalf("no ErrorDetail in %v", err)
	return nil
}

// call makes a call and returns the headers of its answer.
func call[Q, A any](tb testing.TB, method func(context.Context, Q, ...grpc.CallOption) (A, error), req Q) (A, metadata.MD, error) {
	tb.Helper()
	var header metadata.MD
	answer, err := method(within(tb), req, grpc.Header(&header))
	return answer, header, err
}

// must is call for one that must be answered.
func must[Q, A any](tb testing.TB, method func(context.Context, Q, ...grpc.CallOption) (A, error), req Q) A {
	tb.Helper()
	answer, _, err := call(tb, method, req)
	if err != nil {
		tb.Fatalf("%T: %v", req, err)
	}
	return answer
}

// eventually waits until holds does.
func eventually(tb testing.TB, what string, holds func() bool) {
	tb.Helper()
	testwait.Until(tb, patience, 2*time.Millisecond, what, holds)
}

// fake is a client that answers every call alike.
type fake struct {
	backend.Backend
	err    error
	panics bool
	hang   chan struct{} // closed when calls may be answered; nil when they may at once
}

func none() string             { return "" }
func nobody() (string, string) { return "", "" }

func (f *fake) answer() error {
	if f.hang != nil {
		<-f.hang
	}
	if f.panics {
		panic("broken")
	}
	return f.err
}

func (f *fake) SetRetryPolicy(client.RetryPolicy) {}
func (f *fake) LeaderTTL() time.Duration          { return 0 }
func (f *fake) DefaultTTL() time.Duration         { return 0 }
func (f *fake) BeginBurst() func()                { return func() {} }
func (f *fake) IsOverloaded() bool                { return false }
func (f *fake) DefaultWait() time.Duration        { return time.Minute }

func (f *fake) Acquire(context.Context, backend.Caller, *client.AcquireRequest) (*client.AcquireResult, error) {
	return nil, f.answer()
}

func (f *fake) Release(context.Context, backend.Caller, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return &client.ReleaseResult{}, f.answer()
}

func (f *fake) GetLocks(context.Context, backend.Caller, *client.GetLocksRequest) (*client.GetLocksResult, error) {
	return nil, f.answer()
}

func (f *fake) Health(context.Context, *client.HealthRequest) (*client.HealthStatus, error) {
	return nil, f.answer()
}
