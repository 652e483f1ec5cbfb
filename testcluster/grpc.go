package testcluster

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"

	"google.golang.org/grpc"
	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
)

// WithGRPC makes every member serve remote clients over in-memory gRPC connections; see
// [Cluster.ClientConfig]. When a member crashes, its connections are dropped without a graceful
// shutdown.
func WithGRPC() Option {
	return func(c *Cluster) { c.servers = &serverSet{running: map[string]*memberServer{}} }
}

// ClientConfig returns a configuration with which client.Dial can reach the cluster. Its endpoints
// are in member order; remove some to test a client that does not know all members. ClientConfig
// fails the test unless the cluster was created with [WithGRPC].
func (c *Cluster) ClientConfig() client.Config {
	c.tb.Helper()
	if !c.isAlive("ClientConfig") {
		return client.Config{}
	}
	c.watch.partial.Store(true) // a client.Dial with it is nobody's to see
	if c.servers == nil {
		c.tb.Fatal("testcluster: ClientConfig needs a cluster made WithGRPC")
	}
	cfg := client.DefaultClientConfig()
	for i := range c.members.list() {
		cfg.Endpoints = append(cfg.Endpoints, clientAddress(i))
	}
	cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(c.servers.dial), &c.leases}
	cfg.Stream = client.StreamOn // as for a program without DialOptions
	return cfg
}

// Dial returns a remote gRPC client on its own simulated machine. cfg is the result of
// [Cluster.ClientConfig], which the test may modify. Dial fails the test if client.Dial fails. The
// test's cleanup closes the client. Without a Logger, it writes to the log that a failed test shows.
func (c *Cluster) Dial(cfg client.Config) *Client {
	c.tb.Helper()
	if !c.isAlive("Dial") {
		return c.newClient(newMachine())
	}
	if c.servers == nil {
		c.tb.Fatal("testcluster: Dial needs a cluster made WithGRPC")
	}
	cl := c.newClient(newMachine())
	cl.seen = c.watch.client(cl)
	w := &wire{machine: cl.machine, servers: c.servers}
	cfg.DialOptions = append(slices.Clone(cfg.DialOptions), &c.leases, grpc.WithContextDialer(w.dial),
		grpc.WithChainUnaryInterceptor(w.intercept), grpc.WithChainStreamInterceptor(w.interceptStream))
	cfg.Logger = cmp.Or(cfg.Logger, cl.logger)
	remote, err := client.Dial(cfg)
	if err != nil {
		c.tb.Fatalf("testcluster: dial: %v", err)
	}
	cl.remote, cl.logger = remote, cfg.Logger
	c.adopt(cl)
	return cl
}

// clientAddress is where member i serves clients: an address that is nobody's
// (RFC 5737), and no name, which would be looked up.
func clientAddress(i int) string { return fmt.Sprintf("192.0.2.%d:7001", i+1) }

// serverSet has the gRPC servers through which remote clients reach the members.
type serverSet struct {
	tls *tls.Config

	mu      sync.Mutex
	running map[string]*memberServer // of the members that run, by client address
}

// memberServer is the gRPC server of one member.
type memberServer struct {
	listener *bufconn.Listener
	server   *grpc.Server
	serving  sync.WaitGroup

	mu    sync.Mutex
	conns []net.Conn
}

// open has a member serve.
func (s *serverSet) open(address string, node *raftlock.Node, p process) {
	s.serve(address, lockservice.New(lockservice.Config{Backend: nodebackend.BackendOf(node.Client()), Cluster: node.ClusterID, Leader: node.Leader}), p)
}

func (s *serverSet) serve(address string, service *lockservice.Service, p process) *memberServer {
	m := &memberServer{listener: bufconn.Listen(64 << 10), server: lockservice.NewServer(service, s.tls)}
	service.RegisterStream(m.server)
	m.serving.Go(func() { _ = m.server.Serve(stoppable{m.listener, p}) }) // until shut; it has nothing else to tell
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[address] = m
	return m
}

// shut breaks a member's connections. Its calls end when the member does.
func (s *serverSet) shut(address string) *memberServer {
	s.mu.Lock()
	m := s.running[address]
	delete(s.running, address)
	s.mu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, conn := range m.conns {
		_ = conn.Close() // in memory: no error
	}
	m.conns = nil
	return m
}

// stop ends what shut has cut off.
func (m *memberServer) stop() {
	m.server.Stop()
	m.serving.Wait()
}

// dial connects to the member that serves at address.
func (s *serverSet) dial(ctx context.Context, address string) (net.Conn, error) {
	s.mu.Lock()
	m := s.running[address]
	s.mu.Unlock()
	if m == nil {
		return nil, &net.OpError{Op: "dial", Net: "mem", Err: syscall.ECONNREFUSED}
	}
	conn, err := m.listener.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.conns = append(m.conns, conn)
	return conn, nil
}
