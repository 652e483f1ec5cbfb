package integration_test

import (
	"context"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

// drainingProxy stands between a client and the members.
type drainingProxy struct {
	cluster *testcluster.Cluster
	streams atomic.Int32 // that are open

	mu    sync.Mutex
	conns []*proxiedConn
}

// proxiedConn is the proxy's end of a client's connection.
type proxiedConn struct {
	net.Conn
	dead atomic.Bool
}

func (c *proxiedConn) Write(p []byte) (int, error) {
	if c.dead.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (p *drainingProxy) dial(ctx context.Context, address string) (net.Conn, error) {
	member, err := clusterhooks.Of(p.cluster).Connect(ctx, address)
	if err != nil {
		return nil, err
	}
	near, far := net.Pipe()
	conn := &proxiedConn{Conn: far}
	pass := func(to, from net.Conn) {
		_, _ = io.Copy(to, from)
		_ = to.Close()
	}
	go pass(conn, member)
	go pass(member, conn)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns = append(p.conns, conn)
	return near, nil
}

func (p *drainingProxy) count(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	p.streams.Add(1)
	context.AfterFunc(ctx, func() { p.streams.Add(-1) })
	return open(ctx, desc, conn, method, opts...)
}

// drain tells the client to start no more calls on its connections, and returns these connections.
func (p *drainingProxy) drain() (old []*proxiedConn) {
	const goAway = "\x00\x00\x08\x07\x00\x00\x00\x00\x00" + "\x7f\xff\xff\xff\x00\x00\x00\x00" // open calls go on
	synctest.Wait()
	p.mu.Lock()
	old, p.conns = p.conns, nil
	p.mu.Unlock()
	for _, conn := range old {
		_, _ = io.WriteString(conn, goAway)
	}
	synctest.Wait()
	return old
}

// behindDrainingProxy returns a client without retries, whose stream has been open for a while.
func behindDrainingProxy(t *testing.T) (client.Client, *drainingProxy) {
	c := testcluster.New(t, 1, testcluster.WithGRPC())
	c.Leader()
	p, cfg := &drainingProxy{cluster: c}, c.ClientConfig()
	cfg.RetryPolicy.MaxRetries = 0
	cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(p.dial), grpc.WithStreamInterceptor(p.count)}
	cl, err := client.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() })
	p.try(t, cl, "first", 1)
	time.Sleep(2 * time.Second)
	return cl, p
}

// try takes a free lock, and checks how many streams are open afterwards.
func (p *drainingProxy) try(t *testing.T, cl client.Client, lock string, streams int32) *client.Lock {
	t.Helper()
	res, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: lock, ClientID: "holder", TTL: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	if open := p.streams.Load(); open != streams {
		t.Fatalf("%d streams are open after %q, want %d", open, lock, streams)
	}
	return res.Lock
}

// Pings take the new connection, so they would never find out that the old one is dead.
func TestNewCallsAvoidADrainedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl, proxy := behindDrainingProxy(t)
		for _, conn := range proxy.drain() {
			conn.dead.Store(true)
		}
		proxy.try(t, cl, "second", 1)
	})
}

func TestDrainedStreamEndsWithItsLastCall(t *testing.T) {
	for name, granted := range map[string]bool{"granted": true, "cancelled": false} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cl, proxy := behindDrainingProxy(t)
				held := proxy.try(t, cl, "held", 1)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				waited := make(chan error, 1)
				go func() {
					_, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: "waiter", Wait: true})
					waited <- err
				}()
				proxy.drain()
				proxy.try(t, cl, "during the wait", 2)
				if !granted {
					cancel()
				} else if _, err := cl.Release(ctx, &client.ReleaseRequest{LockID: "held", ClientID: "holder", Version: held.Version}); err != nil {
					t.Fatal(err)
				}
				if err := <-waited; (err == nil) != granted {
					t.Fatalf("the wait ended with %v", err)
				}
				proxy.try(t, cl, "after the wait", 1)
			})
		})
	}
}

// tellingStream calls sends before each message.
type tellingStream struct {
	grpc.ClientStream
	sends func()
}

func (s tellingStream) SendMsg(m any) error {
	s.sends()
	return s.ClientStream.SendMsg(m)
}

// gRPC does not replace a lost connection until it is asked to. Calls on a stream must ask, too.
func TestCallsOnAFollowersStreamReturnToTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		restarted := c.Leader()
		var latest atomic.Value // the target of the latest call on a stream
		cfg := c.ClientConfig()
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithStreamInterceptor(
			func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
				stream, err := open(ctx, desc, conn, method, opts...)
				return tellingStream{stream, func() { latest.Store(conn.Target()) }}, err
			}))
		cl := c.Dial(cfg)
		follow := func(leader int) {
			t.Helper()
			c.TransferLeadership(leader)
			for range 3 {
				time.Sleep(time.Second)
				if err := client.Do(t.Context(), cl, "job", func(context.Context, int64) error { return nil }); err != nil {
					t.Fatal(err)
				}
			}
			if got, want := latest.Load(), "passthrough:///"+cfg.Endpoints[leader]; got != want {
				t.Fatalf("the latest call on a stream went to %v, want %s", got, want)
			}
		}
		follow(restarted)
		follow((restarted + 1) % 3)
		c.Crash(restarted)
		c.Restart(restarted)
		time.Sleep(5 * time.Second) // until the leader reaches it again
		follow(restarted)
	})
}
