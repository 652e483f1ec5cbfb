package blackbox_test

import (
	"context"
	"fmt"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// lateClient gets each message of a real cluster late, as in an overload.
type lateClient struct {
	Client
	late atomic.Int64 // a time.Duration

	mu    sync.Mutex
	unary map[string]int
}

func newLateClient(t *testing.T, cluster *testcluster.Cluster, edits ...func(*Config)) *lateClient {
	c, cfg := &lateClient{unary: map[string]int{}}, cluster.ClientConfig()
	cfg.Stream = StreamOn
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(c.invoke), grpc.WithChainStreamInterceptor(c.open))
	for _, edit := range edits {
		edit(&cfg)
	}
	var err error
	if c.Client, err = Dial(cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func (c *lateClient) lag(ctx context.Context) {
	select {
	case <-time.After(time.Duration(c.late.Load())):
	case <-ctx.Done():
	}
}

func (c *lateClient) invoke(ctx context.Context, method string, req, answer any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	c.mu.Lock()
	c.unary[path.Base(method)]++
	c.mu.Unlock()
	c.lag(ctx)
	return call(ctx, method, req, answer, conn, opts...)
}

func (c *lateClient) open(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	stream, err := open(ctx, desc, conn, method, opts...)
	return lateStream{stream, c}, err
}

type lateStream struct {
	grpc.ClientStream
	client *lateClient
}

func (s lateStream) RecvMsg(m any) error {
	defer s.client.lag(s.Context())
	return s.ClientStream.RecvMsg(m)
}

func (c *lateClient) count(method string) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.unary[method]
}

// load takes new locks, each with a deadline of 500 ms.
func (c *lateClient) load(t *testing.T, requests int, every time.Duration) (served int) {
	var calls sync.WaitGroup
	var finished atomic.Int64
	for i := range requests {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			if Do(ctx, c.Client, fmt.Sprint(time.Now().UnixNano(), "-", i), func(context.Context, int64) error { return nil }) == nil {
				finished.Add(1)
			}
		})
		time.Sleep(every)
	}
	calls.Wait()
	return int(finished.Load())
}

// A unary call costs both ends many times as much as one on the stream.
func TestOverloadDrivesNoClientToUnaryAcquires(t *testing.T) {
	for name, before := range map[string]int{"new": 0, "connected": 30} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newLateClient(t, testcluster.New(t, 3, testcluster.WithGRPC()))
				c.load(t, before, time.Second/30)
				c.late.Store(int64(600 * time.Millisecond))
				c.load(t, 90, time.Second/30)
				if unary := c.count("Acquire"); unary > 3 {
					t.Errorf("%d unary acquires", unary)
				}
				c.late.Store(0)
				time.Sleep(2 * time.Second)
				if served := c.load(t, 30, time.Second/30); served != 30 {
					t.Errorf("%d of 30 calls were served after the overload", served)
				}
			})
		})
	}
}

func TestNewClientThatKnowsOnlyAFollowerGetsTheLeadersStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3, testcluster.WithGRPC())
		follower := (cluster.Leader() + 1) % 3
		c := newLateClient(t, cluster, func(cfg *Config) { cfg.Endpoints = cfg.Endpoints[follower : follower+1] })
		c.late.Store(int64(600 * time.Millisecond))
		if c.load(t, 120, time.Second/30); c.count("Acquire") > 3 {
			t.Errorf("%d unary acquires", c.count("Acquire"))
		}
	})
}

func TestNewClientOnASlowLinkIsServed(t *testing.T) {
	for _, every := range []time.Duration{0, 20 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := newLateClient(t, testcluster.New(t, 3, testcluster.WithGRPC()))
			c.late.Store(int64(200 * time.Millisecond))
			if served := c.load(t, 8, every); served != 8 {
				t.Errorf("%d of 8 calls were served, one every %v", served, every)
			}
		})
	}
}

func TestBurstOfANewClientTakesOneRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newLateClient(t, testcluster.New(t, 3, testcluster.WithGRPC()))
		c.late.Store(int64(300 * time.Millisecond))
		if served := c.load(t, 8, 0); served != 8 {
			t.Errorf("%d of 8 calls were served", served)
		}
	})
}

// The followers still name the leader that hangs, and the first call is lost there.
func TestGreetingDoesNotHoldCallsForALeaderThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3, testcluster.WithGRPC())
		c := newLateClient(t, cluster)
		c.late.Store(int64(time.Hour))
		var first sync.WaitGroup
		defer first.Wait()
		first.Go(func() { c.load(t, 1, 0) })
		time.Sleep(time.Second / 30)
		c.late.Store(0)
		cluster.Pause(cluster.Leader())
		if served := c.load(t, 60, time.Second/30); served < 45 {
			t.Errorf("%d of 60 calls were served", served)
		}
	})
}

func TestLoneCallerOfANewClientDoesNotWaitForTheStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const roundTrip = 100 * time.Millisecond
		c := newLateClient(t, testcluster.New(t, 3, testcluster.WithGRPC()))
		c.late.Store(int64(time.Hour))
		c.load(t, 1, 0) // a call without an answer changes nothing
		c.late.Store(int64(roundTrip))
		for _, lock := range []string{"a", "b"} {
			begun := time.Now()
			if _, err := c.Acquire(t.Context(), &AcquireRequest{LockID: lock, ClientID: "me"}); err != nil || time.Since(begun) >= 2*roundTrip {
				t.Errorf("lock %s took %v: %v", lock, time.Since(begun), err)
			}
		}
	})
}

func TestBurstOfANewClientIsServedBesideAFailedMember(t *testing.T) {
	for name, fail := range map[string]func(*testcluster.Cluster, int){"hangs": (*testcluster.Cluster).Pause, "is cut off": (*testcluster.Cluster).Isolate} {
		for member := range 3 {
			synctest.Test(t, func(t *testing.T) {
				cluster := testcluster.New(t, 3, testcluster.WithGRPC())
				fail(cluster, member)
				time.Sleep(3 * time.Second)
				c := newLateClient(t, cluster)
				c.late.Store(int64(time.Millisecond))
				if served := c.load(t, 30, time.Second/30); served < 29 { // the first call does not wait, and may go to that member
					t.Errorf("member %d %s: %d of 30 calls were served", member, name, served)
				}
			})
		}
	}
}
