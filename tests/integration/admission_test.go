package integration_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/serve/backend"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// gatePlaces is how many acquires a new gate admits.
const gatePlaces = 256

func delayDisks(c *testcluster.Cluster, d time.Duration) {
	for i := range 3 {
		c.DelayDisk(i, d, 0)
	}
}

// crowd makes calls at the same time. The function that it returns waits for them.
func crowd(calls int, call func(i int)) (wait func()) {
	var all sync.WaitGroup
	for i := range calls {
		all.Go(func() { call(i) })
	}
	synctest.Wait()
	return all.Wait
}

// takeFreeLocks has callers without a deadline take a lock each.
func takeFreeLocks(t *testing.T, calls int, clients ...client.Client) (wait func()) {
	return crowd(calls, func(i int) {
		req := &client.AcquireRequest{LockID: fmt.Sprint("patient", i), ClientID: "me", TTL: longTTL}
		if _, err := clients[i%len(clients)].Acquire(t.Context(), req); err != nil {
			t.Errorf("a caller without a deadline: %v", err)
		}
	})
}

// wantShed makes a call that must be shed. It returns the request.
func wantShed(t *testing.T, cl client.Client, lock string) *client.AcquireRequest {
	const deadline = 80 * time.Millisecond
	begun, req := time.Now(), &client.AcquireRequest{LockID: lock, ClientID: "me", RequestID: "r", TTL: longTTL}
	_, err := cl.Acquire(limit(t, deadline), req)
	for _, want := range []error{client.ErrOverloaded, client.ErrTimeout, context.DeadlineExceeded} {
		if !errors.Is(err, want) || errors.Is(err, client.ErrOutcomeUnknown) || time.Since(begun) != deadline {
			t.Errorf("%v after %v; want %v at the deadline, with a known outcome", err, time.Since(begun), want)
		}
	}
	return req
}

// wantNoTrace checks that neither a call nor its withdrawal has reached the log.
func wantNoTrace(t *testing.T, cl client.Client, req *client.AcquireRequest) {
	t.Helper()
	if _, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: req.LockID}); !errors.Is(err, client.ErrLockNotFound) {
		t.Errorf("the table knows the lock: %v", err)
	}
	if _, err := cl.Acquire(t.Context(), req); err != nil {
		t.Errorf("the table knows the request: %v", err)
	}
}

func TestBurstWaitsInItsOwnProcess(t *testing.T) {
	testsize.FullOnly(t)
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		const fsync = 90 * time.Millisecond
		lock := hold(t, cl, "held", "holder")
		delayDisks(c, fsync)
		served := takeFreeLocks(t, 3*gatePlaces, cl)
		var shed *client.AcquireRequest
		crowd(3, func(i int) {
			switch begun := time.Now(); i {
			case 0:
				shed = wantShed(t, cl, "shed")
			case 1:
				_, err := client.Hold(limit(t, 80*time.Millisecond), cl, "hold")
				if want := `did not get lock "hold" within 80ms: the cluster is overloaded`; err == nil || err.Error() != want {
					t.Errorf("Hold: %v", err)
				}
			case 2:
				give(t, cl, lock)
				within(t, "the time of a release", time.Since(begun), fsync, 3*fsync)
			}
		})()
		served()
		wantNoTrace(t, cl, shed)
	})
}

func TestWaitsInAQueueTakeNoPlace(t *testing.T) {
	testsize.FullOnly(t)
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		const waiters = gatePlaces + 50
		hold(t, cl, "held", "holder")
		ctx, cancel := context.WithCancel(t.Context())
		ended := crowd(waiters, func(i int) {
			_, _ = cl.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: fmt.Sprint(i), RequestID: "r", Wait: true})
		})
		begun := time.Now()
		hold(t, cl, "free", "me")
		within(t, "the time for a free lock", time.Since(begun), 0, late)
		if queued := len(queueOf(t, cl, "held")); queued != waiters {
			t.Errorf("%d of %d calls are queued", queued, waiters)
		}
		cancel()
		ended()
	})
}

// forwarder returns a client of an instance that passes its calls on. The members do not tell it when a wait is queued.
func forwarder(t *testing.T, c *testcluster.Cluster) client.Client {
	dial := func(cfg client.Config) client.Client {
		cl, err := client.Dial(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cl.Close() }) // always nil
		return cl
	}
	cfg := c.ClientConfig()
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			headers, _ := metadata.FromOutgoingContext(ctx)
			headers.Delete("raftlock-queued")
			return invoke(metadata.NewOutgoingContext(ctx, headers), method, req, reply, conn, opts...)
		}))
	service := lockservice.New(lockservice.Config{
		Backend: backend.Proxy{Client: dial(cfg), TTL: time.Minute, Wait: time.Hour},
		Cluster: c.Node(0).ClusterID, Leader: func() (string, string) { return "some", "" },
	})
	server, port := lockservice.NewServer(service, nil), bufconn.Listen(1<<20)
	service.RegisterStream(server)
	go func() { _ = server.Serve(port) }() // until Stop
	t.Cleanup(server.Stop)
	return dial(client.Config{Endpoints: []string{"127.0.0.1:1"}, Stream: client.StreamOn, DialOptions: []grpc.DialOption{
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return port.DialContext(ctx) }),
	}})
}

func TestForwardedWaitsTakeNoPlace(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := forwarder(t, c)
		hold(t, cl, "held", "holder")
		time.Sleep(time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		ended := crowd(gatePlaces, func(i int) {
			_, _ = cl.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: fmt.Sprint(i), RequestID: "r", Wait: true})
		})
		if _, err := cl.Acquire(limit(t, time.Second), &client.AcquireRequest{LockID: "free", ClientID: "me"}); err != nil {
			t.Error(err)
		}
		cancel()
		ended()
	}, testcluster.WithGRPC())
}

func TestSlowDiskIsNoOverload(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		hold(t, cl, "held", "holder")
		synctest.Wait() // a follower that has yet to write that grant could not answer a read
		delayDisks(c, 90*time.Millisecond)
		crowd(30, func(int) {
			if _, err := client.Hold(limit(t, 80*time.Millisecond), cl, "held"); !errors.Is(err, client.ErrLockHeld) {
				t.Errorf("%v, want ErrLockHeld", err)
			}
		})()
	})
}

// Each client stays below its own limit. The leader refuses in time, so nobody has anything to withdraw.
func TestLeaderShedsTheCallsOfManySmallClients(t *testing.T) {
	for _, mode := range []client.StreamMode{client.StreamOn, client.StreamOff} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			leader := c.Leader() // it may hand over later, because of its slow disk
			clients := make([]client.Client, 12)
			for i := range clients {
				clients[i] = streaming(t, remoteBy(t, c, mode, nil, leader))
			}
			hold(t, clients[0], "first", "me")
			delayDisks(c, 200*time.Millisecond)
			served := takeFreeLocks(t, gatePlaces, clients...)
			shed := wantShed(t, clients[0], "shed")
			served()
			time.Sleep(time.Second)
			wantNoTrace(t, clients[1], shed)
			if n := c.Node(leader).Metrics(t.Context()).AcquiresShed; n != 1 {
				t.Errorf("the leader counts %d calls as shed, want 1", n)
			}
		}, testcluster.WithGRPC())
	}
}

// A claim has only seconds. It must not wait behind new calls.
func TestRepeatNeedsNoPlace(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		const fsync = 90 * time.Millisecond
		hold(t, cl, "first", "me")
		delayDisks(c, fsync)
		defer takeFreeLocks(t, 4*gatePlaces, cl)()
		begun := time.Now() // with a short deadline, a remote client would give each member only a part of it
		_, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", Attempt: 2})
		if took := time.Since(begun); err != nil || took > 4*fsync {
			t.Errorf("the repeat has returned %v after %v", err, took)
		}
	})
}

// unaryCalls counts a client's unary calls by their method.
type unaryCalls struct {
	mu     sync.Mutex
	counts map[string]int
}

func (u *unaryCalls) dial(t *testing.T, c *testcluster.Cluster) client.Client {
	cfg := c.ClientConfig()
	cfg.Stream = client.StreamOn
	cfg.DialOptions = append(cfg.DialOptions, grpc.WithUnaryInterceptor(
		func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			u.mu.Lock()
			u.counts[path.Base(method)]++
			u.mu.Unlock()
			return invoke(ctx, method, req, reply, conn, opts...)
		}))
	u.counts = map[string]int{}
	cl, err := client.Dial(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cl.Close() }) // always nil
	streaming(t, cl)
	return cl
}

func (u *unaryCalls) of(method string) int {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.counts[method]
}

func TestCallersWhoGiveUpShareMessages(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		var unary unaryCalls
		cl := unary.dial(t, c)
		hold(t, cl, "held", "holder")
		for i := range 9 {
			c.Delay(i/3, i%3, 5*time.Millisecond, 0) // so a read takes time
		}
		delayDisks(c, 150*time.Millisecond) // so the leader's own answer is too late
		crowd(200, func(int) {
			if _, err := client.Hold(limit(t, 400*time.Millisecond), cl, "held"); !errors.Is(err, client.ErrLockHeld) {
				t.Errorf("%v, want ErrLockHeld", err)
			}
		})()
		time.Sleep(time.Second)
		if reads, others := unary.of("GetLockInfo"), unary.of("Acquire")+unary.of("CancelWait"); reads != 1 || others != 0 {
			t.Errorf("the unary calls are %v, want one read", unary.counts)
		}
		if queue := queueOf(t, cl, "held"); len(queue) != 0 {
			t.Errorf("%d waiters are left", len(queue))
		}
	}, testcluster.WithGRPC())
}

func TestOverloadedClientReadsNoHolder(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		var unary unaryCalls
		cl := unary.dial(t, c)
		hold(t, cl, "first", "me")
		delayDisks(c, 300*time.Millisecond)
		crowd(2*gatePlaces, func(i int) { _, _ = client.Hold(limit(t, 200*time.Millisecond), cl, fmt.Sprint(i)) })()
		if reads := unary.of("GetLockInfo"); reads != 0 {
			t.Errorf("%d reads", reads)
		}
	}, testcluster.WithGRPC())
}

func TestHotLockKeepsMoving(t *testing.T) {
	testsize.FullOnly(t)
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		const fsync, burst = 5 * time.Millisecond, time.Second
		hold(t, cl, "first", "me")
		delayDisks(c, fsync)
		var grants atomic.Int64
		end := time.Now().Add(burst)
		crowd(gatePlaces+50, func(i int) {
			for time.Now().Before(end) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration(200+i%200)*time.Millisecond)
				err := client.Do(ctx, cl, "hot", func(context.Context, int64) error { return nil })
				cancel()
				if err == nil {
					grants.Add(1)
				} else if !strings.Contains(err.Error(), "held by") && !errors.Is(err, client.ErrOverloaded) {
					t.Errorf("neither held nor overloaded: %v", err)
				}
			}
		})()
		if want := int64(burst / fsync / 5); grants.Load() < want {
			t.Errorf("%d grants, want at least %d", grants.Load(), want)
		}
		if _, err := client.Hold(limit(t, 10*fsync), cl, "hot"); err != nil {
			t.Errorf("afterwards: %v", err)
		}
	})
}

// servedOf starts calls for free locks at a fixed rate, and returns the percentage that succeeds.
func servedOf(t *testing.T, cl client.Client, perSecond int, deadline, duration time.Duration) int {
	var all sync.WaitGroup
	var served atomic.Int64
	calls := int(duration.Seconds() * float64(perSecond))
	for range calls {
		all.Go(func() {
			if client.Do(limit(t, deadline), cl, rand.Text(), func(context.Context, int64) error { return nil }) == nil {
				served.Add(1)
			}
		})
		time.Sleep(time.Second / time.Duration(perSecond))
	}
	all.Wait()
	return 100 * int(served.Load()) / calls
}

func TestHastyCallersDoNotShedPatientOnes(t *testing.T) {
	testsize.FullOnly(t)
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		hold(t, cl, "first", "me")
		delayDisks(c, 60*time.Millisecond)
		defer crowd(1, func(int) { servedOf(t, cl, 300, 50*time.Millisecond, 3*time.Second) })()
		if got := servedOf(t, cl, 100, time.Second, 3*time.Second); got < 99 {
			t.Errorf("%d %% of the patient callers are served", got)
		}
	})
}

func TestGateOpensAgainAfterASlowMoment(t *testing.T) {
	testsize.FullOnly(t)
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const ms = time.Millisecond
		cl := c.Node(c.Leader()).Client()
		delay := func(d time.Duration) { c.Delay(testcluster.Everyone, testcluster.Everyone, d, 0) }
		delay(20 * ms)
		time.AfterFunc(1000*ms, func() { delay(35 * ms) })
		time.AfterFunc(1500*ms, func() { delay(20 * ms) })
		defer crowd(1, func(int) { servedOf(t, cl, 400, 50*ms, 4*time.Second) })()
		time.Sleep(3 * time.Second)
		if got := servedOf(t, cl, 100, 50*ms, time.Second); got < 90 {
			t.Errorf("%d %% are served", got)
		}
	})
}

// One answer tells a client of the overload. So most of its next burst stays in its own process.
func TestLeaderTellsItsClientsOfAnOverload(t *testing.T) {
	for _, mode := range []client.StreamMode{client.StreamOn, client.StreamOff} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			const calls, fsync = 200, 200 * time.Millisecond
			leader := c.Node(c.Leader())
			cl := streaming(t, remoteBy(t, c, mode, nil, c.Leader()))
			hold(t, cl, "first", "me")
			delayDisks(c, fsync)
			defer takeFreeLocks(t, 2*gatePlaces, leader.Client())()
			wantShed(t, leader.Client(), "shed")
			// This call is too short to lower the limit by itself.
			_, _ = cl.Acquire(limit(t, 10*time.Millisecond), &client.AcquireRequest{LockID: "probe", ClientID: "me", TTL: longTTL})
			var sent atomic.Int64
			defer crowd(calls, func(i int) {
				ctx := callctx.Options{OnAdmitted: func(callctx.Load) { sent.Add(1) }}.In(limit(t, 20*time.Millisecond))
				_, _ = cl.Acquire(ctx, &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "me", TTL: longTTL})
			})()
			if n := sent.Load(); n == 0 || n > calls/2 {
				t.Errorf("stream mode %v: the client has sent %d of %d calls", mode, n, calls)
			}
		}, testcluster.WithGRPC())
	}
}
