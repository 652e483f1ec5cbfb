package clustertest

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
)

const balancerAddress = "192.0.2.200:7101"

// Balancer is a TCP load balancer in memory. It sends new connections to its targets in turn, and
// leaves the open ones alone. Its clients reach nothing else: their other dials hang.
type Balancer struct {
	connect func(context.Context, string) (net.Conn, error)

	mu          sync.Mutex
	targets     []string
	connections int
}

// NewBalancer returns a balancer that reaches its targets with connect.
func NewBalancer(connect func(context.Context, string) (net.Conn, error), targets ...string) *Balancer {
	return &Balancer{connect: connect, targets: targets}
}

// SetTargets does what a health check would. There must be at least one.
func (b *Balancer) SetTargets(targets ...string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.targets = targets
}

// Connections counts the connections that clients have opened.
func (b *Balancer) Connections() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.connections
}

// Dial returns a client that knows only the balancer. The test's cleanup closes it.
func (b *Balancer) Dial(tb testing.TB, cfg client.Config) client.Client {
	tb.Helper()
	cfg.Endpoints, cfg.Stream = []string{balancerAddress}, client.StreamOn
	cfg.DialOptions = append(slices.Clip(cfg.DialOptions), grpc.WithContextDialer(b.dial))
	cl, err := client.Dial(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = cl.Close() }) // always nil
	return cl
}

func (b *Balancer) dial(ctx context.Context, address string) (net.Conn, error) {
	if address != balancerAddress {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	b.mu.Lock()
	target := b.targets[b.connections%len(b.targets)]
	b.connections++
	b.mu.Unlock()
	return b.connect(ctx, target)
}
