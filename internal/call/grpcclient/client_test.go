package grpcclient_test

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
)

func TestAClosedClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		c := f.client(nil, n1)
		ctx := t.Context()
		if _, err := c.Acquire(ctx, acquireReq()); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			if err := c.Close(); err != nil {
				t.Error(err)
			}
		}
		for name, call := range everyCall(c) {
			if err := call(ctx); !is(err, ErrClientClosed) || is(err, ErrOutcomeUnknown) {
				t.Errorf("%s ended with %v", name, err)
			}
		}
		if c.IsConnected() {
			t.Error("it is connected")
		}
		_ = c.GetLeaderAddress()
		c.SetRetryPolicy(RetryPolicy{})
	})
}

// everyCall makes each call with a request that is fine.
func everyCall(c Client) map[string]func(context.Context) error {
	return map[string]func(context.Context) error{
		"Acquire": func(ctx context.Context) error { _, err := c.Acquire(ctx, acquireReq()); return err },
		"Release": func(ctx context.Context) error {
			_, err := c.Release(ctx, &ReleaseRequest{LockID: "l", ClientID: "me", Version: 7})
			return err
		},
		"Renew": func(ctx context.Context) error {
			_, err := c.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7, NewTTL: time.Second})
			return err
		},
		"GetLockInfo": func(ctx context.Context) error {
			_, err := c.GetLockInfo(ctx, &GetLockInfoRequest{LockID: "l"})
			return err
		},
		"GetLocks": func(ctx context.Context) error { _, err := c.GetLocks(ctx, &GetLocksRequest{}); return err },
		"EnqueueWaiter": func(ctx context.Context) error {
			_, err := c.EnqueueWaiter(ctx, &EnqueueWaiterRequest{LockID: "l", ClientID: "me"})
			return err
		},
		"CancelWait": func(ctx context.Context) error {
			_, err := c.CancelWait(ctx, &CancelWaitRequest{LockID: "l", ClientID: "me"})
			return err
		},
		"GetStatus": func(ctx context.Context) error { _, err := c.GetStatus(ctx, &GetStatusRequest{}); return err },
		"Health":    func(ctx context.Context) error { _, err := c.Health(ctx, &HealthRequest{}); return err },
		"GetBackoffAdvice": func(ctx context.Context) error {
			_, err := c.GetBackoffAdvice(ctx, &BackoffAdviceRequest{LockID: "l"})
			return err
		},
	}
}

// Close ends what is under way, withdraws it, and leaves nothing behind; the
// bubble would not end otherwise.
func TestCloseDuringCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		m := f.member(n1, silent)
		c := f.client(nil, n1)
		var calls sync.WaitGroup
		for name, call := range everyCall(c) {
			if name == "CancelWait" {
				continue
			}
			calls.Go(func() {
				err := call(t.Context())
				reads := name == "GetLockInfo" || name == "GetLocks" || name == "GetStatus" || name == "Health" || name == "GetBackoffAdvice"
				if !is(err, ErrClientClosed) || is(err, ErrOutcomeUnknown) == reads {
					t.Errorf("%s ended with %v", name, err)
				}
			})
		}
		synctest.Wait()
		begun := time.Now()
		if err := c.Close(); err != nil {
			t.Error(err)
		}
		if took := time.Since(begun); took != 0 {
			t.Errorf("Close took %v", took)
		}
		calls.Wait()
		if n := len(m.heardOf("CancelWait")); n != 1 {
			t.Errorf("%d withdrawals", n)
		}
	})
}

// A withdrawal that nobody answers does not keep Close for long.
func TestCloseIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		c := f.client(nil, n1)
		var call sync.WaitGroup
		call.Go(func() { _, _ = c.Acquire(t.Context(), acquireReq()) })
		synctest.Wait()
		begun := time.Now()
		_ = c.Close()
		if took := time.Since(begun); took != closeGrace {
			t.Errorf("Close took %v", took)
		}
		call.Wait()
	})
}

// A second Close waits for the first. If it waited for a mutex, virtual time would stand still,
// and a user's test would hang.
func TestTwoClosesAtOnceLetVirtualTimePass(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			return nil, unanswered(ctx)
		})
		c := f.client(nil, n1)
		var calls sync.WaitGroup
		calls.Go(func() { _, _ = c.Acquire(t.Context(), acquireReq()) })
		synctest.Wait()
		begun := time.Now()
		for range 2 {
			calls.Go(func() {
				_ = c.Close()
				if took := time.Since(begun); took != closeGrace {
					t.Errorf("Close took %v", took)
				}
			})
		}
		calls.Wait()
	})
}

func TestCloseWhileConnecting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c := f.client(nil, blackhole)
		var call sync.WaitGroup
		call.Go(func() {
			if _, err := c.Acquire(t.Context(), acquireReq()); !is(err, ErrClientClosed) || is(err, ErrOutcomeUnknown) {
				t.Errorf("%v", err)
			}
		})
		synctest.Wait()
		begun := time.Now()
		_ = c.Close()
		call.Wait()
		if took := time.Since(begun); took != 0 {
			t.Errorf("Close took %v", took)
		}
	})
}

// stuckConn is a connection whose other side reads nothing any more, once stuck
// is set: gRPC then takes seconds to close it.
type stuckConn struct {
	net.Conn
	stuck  *atomic.Bool
	once   sync.Once
	closed chan struct{}
}

func (c *stuckConn) Write(b []byte) (int, error) {
	if !c.stuck.Load() {
		return c.Conn.Write(b)
	}
	<-c.closed
	return 0, net.ErrClosed
}

func (c *stuckConn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

func sticking(f *fleet, stuck *atomic.Bool) func(*Config) {
	f.t.Cleanup(func() { time.Sleep(time.Minute) }) // what Close did not wait for ends, too
	return func(cfg *Config) {
		cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := f.dial(ctx, address)
			if err != nil {
				return nil, err
			}
			return &stuckConn{Conn: conn, stuck: stuck, closed: make(chan struct{})}, nil
		})}
	}
}

// Every call needs the pool, also while an old leader's connection is closed.
func TestClosingAnEndpointKeepsNobodyWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var stuck atomic.Bool
		m := f.member(n1, nil)
		f.member(n2, nil)
		m.leader = n2
		c := f.client(sticking(f, &stuck), n1)
		for range 2 {
			if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		stuck.Store(true)
		begun := time.Now()
		c.Heard(c.Endpoints()[0], "c1", n3) // the old leader's endpoint is given up
		if c.GetLeaderAddress() != n3 || time.Since(begun) > 0 {
			t.Errorf("it takes %v", time.Since(begun))
		}
		c.AwaitClosing()
		if time.Since(begun) == 0 {
			t.Error("nothing was closed that takes long")
		}
	})
}

func TestCloseIsBoundedAlsoWithStuckConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var stuck atomic.Bool
		f.member(n1, nil)
		f.member(n2, nil)
		c := f.client(sticking(f, &stuck), n1, n2)
		if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		stuck.Store(true)
		begun := time.Now()
		if err := c.Close(); err != nil || time.Since(begun) > closeGrace+closeForce {
			t.Errorf("it took %v: %v", time.Since(begun), err)
		}
	})
}

// Nor does the last call over an endpoint that is given up wait until it is closed: a
// renewal has to go on elsewhere.
func TestTheLastCallDoesNotWaitForItsEndpointToClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var stuck atomic.Bool
		m := f.member(n1, nil)
		m.leader = n2
		f.member(n2, silent)
		c := f.client(sticking(f, &stuck), n1)
		if _, err := c.Acquire(t.Context(), acquireReq()); err != nil { // it hears of the leader
			t.Fatal(err)
		}
		synctest.Wait()
		stuck.Store(true)
		old := c.Endpoints()[1]
		if !c.Use(old) {
			t.Fatal("the leader has no endpoint")
		}
		c.Heard(c.Endpoints()[0], "c1", n3)
		begun := time.Now()
		c.Done(old)
		if took := time.Since(begun); took > 0 {
			t.Errorf("it takes %v", took)
		}
	})
}
