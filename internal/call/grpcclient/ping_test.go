package grpcclient_test

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync"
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
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// silencing has the connections to some addresses fall silent once stop is closed.
func silencing(f *fleet, stop chan struct{}, addresses ...string) func(*Config) {
	return f.wrapping(func(conn net.Conn, to string) net.Conn {
		if !slices.Contains(addresses, to) {
			return conn
		}
		return &frozen{Conn: conn, stop: stop, end: make(chan struct{})}
	})
}

// wrapping has a client pass each new connection through wrap.
func (f *fleet) wrapping(wrap func(conn net.Conn, to string) net.Conn) func(*Config) {
	return func(cfg *Config) {
		cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
			conn, err := f.dial(ctx, to)
			if err != nil {
				return nil, err
			}
			return wrap(conn, to), nil
		})}
	}
}

// unreachable has the dials of an address get no answer while down is set.
func (f *fleet) unreachable(address string, down *atomic.Bool) func(*Config) {
	return func(cfg *Config) {
		cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, to string) (net.Conn, error) {
			if to == address && down.Load() {
				to = blackhole
			}
			return f.dial(ctx, to)
		})}
	}
}

// waits is a script that grants nothing before its caller goes.
func waits(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
	if method != "Acquire" {
		return yes(ctx, method, req)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// Whoever waits at a member that falls silent goes on at another, within the time
// for which the place is kept: at one that answers. One check serves all who wait.
func TestWaitsLeaveASilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		silent, other := f.member(n1, waits), f.member(n3, waits)
		f.member(n2, waits) // falls silent together with the first
		stop := make(chan struct{})
		c := f.client(silencing(f, stop, n1, n2), n1, n2, n3)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		const calls = 100
		c.Connect(ctx)
		synctest.Wait() // all are connected, and the first comes first
		for range calls {
			go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
		}
		time.Sleep(10*time.Second + time.Millisecond)
		if n := silent.pinged(); n < 5 || n > 11 {
			t.Errorf("%d pings in 10 s for %d waits", n, calls)
		}
		close(stop)
		time.Sleep(2 * time.Second)
		got := other.acquires()
		if len(got) != calls {
			t.Fatalf("after 2 s %d of %d wait at the other member", len(got), calls)
		}
		if got[0].Attempt != 2 || got[0].RequestId != "r1" {
			t.Errorf("the place is claimed with %v", got[0])
		}
	})
}

// A slow network, an overloaded cluster, a client that was stopped: the wait stays
// where it is unless another member is better.
func TestWaitsStayWhereOthersAreNoBetter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, waits)
		stop := make(chan struct{})
		c := f.client(silencing(f, stop, n1), n1, n2)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
		time.Sleep(5 * time.Second)
		close(stop)
		time.Sleep(10 * time.Second)
		if n := c.GetMetrics().GetRetryCount("Acquire"); n != 0 {
			t.Errorf("%d attempts more", n)
		}
		late := f.member(n2, waits)
		time.Sleep(maxReconnect + 4*time.Second)
		if len(late.acquires()) != 1 {
			t.Errorf("a member that came back got %d attempts", len(late.acquires()))
		}
	})
}

// A member refuses the pings of an identity that is over its limit. The headers of the
// refusal still say whether the member has a leader.
func TestWaitsLeaveACutOffMemberThatRefusesPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		first, other := f.member(n1, waits), f.member(n2, waits)
		refuse := func(m *fakeMember, leader string) {
			m.mu.Lock()
			defer m.mu.Unlock()
			m.onPing = func(ctx context.Context) (any, error) {
				_ = grpc.SetHeader(ctx, metadata.Pairs(leaderHeader, leader)) // it fails when the caller is gone
				return nil, status.Error(codes.ResourceExhausted, "the identity has reached its limit")
			}
		}
		refuse(first, n1)
		refuse(other, n1)
		c := f.client(nil, n1, n2)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c.Connect(ctx)
		synctest.Wait() // both are connected, and the first comes first
		go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
		time.Sleep(5*time.Second + time.Millisecond)
		if len(other.acquires()) != 0 {
			t.Fatal("the wait has left a member that has a leader")
		}
		refuse(first, "")
		refuse(other, n2)
		time.Sleep(2 * time.Second)
		if len(other.acquires()) != 1 {
			t.Error("the wait stays at a member without a leader")
		}
	})
}

// leaderFrom has a member say that it has no leader until an instant.
func leaderFrom(m *fakeMember, at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.onPing = func(context.Context) (any, error) { return &pb.PingResponse{HasLeader: !time.Now().Before(at)}, nil }
}

// A member notices only after a while that it is cut off. By then, the others may have a new
// leader, which keeps a waiter's turn for 2 s. The pings must leave time for the claim.
func TestWaitLeavesACutOffMemberInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		first, other := f.member(n1, waits), f.member(n2, waits)
		c := f.client(nil, n1, n2)
		c.Connect(t.Context())
		synctest.Wait() // both are connected, and the first comes first
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(pingInterval + time.Millisecond) // just after a ping
		leaderFrom(first, time.Now().Add(time.Hour))
		time.Sleep(retry.PlaceKept * 3 / 4)
		if len(other.acquires()) != 1 {
			t.Error("the wait is still at the member without a leader")
		}
	})
}

// A new leader keeps a waiter's turn for 2 s. The wait must come by then, however long the
// election has taken.
func TestWaitsFindTheLeaderOfALongElection(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		for election := 1100 * time.Millisecond; election < 6*time.Second; election += 500 * time.Millisecond {
			synctest.Test(t, func(t *testing.T) {
				f, stop := newFleet(t), make(chan struct{})
				old, other := f.member(n1, waits), f.member(n2, waits)
				c := f.client(silencing(f, stop, n1), n1, n2)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				c.Connect(ctx)
				synctest.Wait() // both are connected, and the first comes first
				go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
				time.Sleep(2900 * time.Millisecond)
				leaderFrom(old, time.Now().Add(time.Hour))
				leaderFrom(other, time.Now().Add(election))
				if hangs {
					close(stop)
				}
				time.Sleep(election + 1600*time.Millisecond)
				if len(other.acquires()) != 1 {
					t.Errorf("hangs %v, election of %v: the wait has not come in time", hangs, election)
				}
			})
		}
	}
}

// The member takes part in the election, and hears of the new leader as soon as the others.
func TestWaitsStayThroughALongElection(t *testing.T) {
	for election := 1100 * time.Millisecond; election < 6*time.Second; election += 500 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			leaderFrom(f.member(n1, waits), time.Now().Add(election))
			other := f.member(n2, waits)
			leaderFrom(other, time.Now().Add(election))
			c := f.client(nil, n1, n2)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c.Connect(ctx)
			synctest.Wait() // both are connected, and the first comes first
			go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
			time.Sleep(election + 5*time.Second)
			if len(other.acquires()) != 0 {
				t.Errorf("election of %v: the wait has left", election)
			}
		})
	}
}

// A wait that ends before its member is pinged must still lead to that ping.
func TestShortPlainWaitsLeaveASilentMember(t *testing.T) {
	for _, d := range []time.Duration{100 * time.Millisecond, 1500 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			f.member(n1, nil)
			f.member(n2, nil)
			stop := make(chan struct{})
			c := f.client(silencing(f, stop, n1), n1, n2)
			c.Connect(t.Context())
			synctest.Wait() // both are connected, and the first comes first
			close(stop)
			begun := time.Now()
			for err := ErrTimeout; err != nil; {
				ctx, cancel := context.WithTimeout(t.Context(), d)
				_, err = c.Acquire(ctx, &AcquireRequest{LockID: "l", ClientID: "me", Wait: true})
				cancel()
			}
			if took := time.Since(begun); took > 2*time.Second+d {
				t.Errorf("waits of %v stayed for %v", d, took)
			}
		})
	}
}

// The pings that follow a wait without an answer end by themselves, and do not delay Close.
func TestPingsAfterAWaitEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		m := f.member(n1, waits)
		c := f.client(nil, n1)
		wait := func() {
			ctx, cancel := context.WithTimeout(t.Context(), 1100*time.Millisecond)
			defer cancel()
			_, _ = c.Acquire(ctx, &AcquireRequest{LockID: "l", ClientID: "me", Wait: true}) // it times out
		}
		wait()
		time.Sleep(time.Minute)
		if n := m.pinged(); n > 2 {
			t.Errorf("%d pings", n)
		}
		wait()
		begun := time.Now()
		if err := c.Close(); err != nil || time.Since(begun) > 0 {
			t.Errorf("Close took %v: %v", time.Since(begun), err)
		}
	})
}

// hung returns a client whose first member has fallen silent, and the member that serves.
func hung(t *testing.T, edit func(*RetryPolicy)) (*remote, *fakeMember) {
	f, stop := newFleet(t), make(chan struct{})
	f.member(n1, nil)
	other := f.member(n2, nil)
	c := f.client(silencing(f, stop, n1), n1, n2)
	policy := DefaultRetryPolicy()
	edit(&policy)
	c.SetRetryPolicy(policy)
	c.Connect(t.Context())
	synctest.Wait() // both are connected, and the first comes first
	close(stop)
	return c, other
}

// A call without a deadline leaves a silent member as soon as a wait does. Some calls stay
// for half of the request timeout, as they do at a member that is only slow.
func TestCallsLeaveASilentMember(t *testing.T) {
	const soon, half = pingInterval + pingTimeout, defaultRequestTimeout / 2
	ctx := context.Background()
	for name, test := range map[string]struct {
		call func(*remote) (any, error)
		want time.Duration
	}{
		"Acquire":     {func(c *remote) (any, error) { return c.Acquire(ctx, acquireReq()) }, soon},
		"Release":     {func(c *remote) (any, error) { return c.Release(ctx, &ReleaseRequest{LockID: "l", ClientID: "me"}) }, soon},
		"Renew":       {func(c *remote) (any, error) { return c.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me"}) }, soon},
		"GetLockInfo": {func(c *remote) (any, error) { return c.GetLockInfo(ctx, &GetLockInfoRequest{LockID: "l"}) }, soon},
		"Health":      {func(c *remote) (any, error) { return c.Health(ctx, &HealthRequest{}) }, half},
		"CancelWait": {func(c *remote) (any, error) {
			return c.CancelWait(ctx, &CancelWaitRequest{LockID: "l", ClientID: "me"})
		}, half},
		"CancelWait with a RequestID": {func(c *remote) (any, error) {
			return c.CancelWait(ctx, &CancelWaitRequest{LockID: "l", ClientID: "me", RequestID: "r1"})
		}, soon},
	} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := hung(t, func(*RetryPolicy) {})
			begun := time.Now()
			if _, err := test.call(c); err != nil || time.Since(begun) != test.want {
				t.Errorf("%s took %v, want %v: %v", name, time.Since(begun), test.want, err)
			}
		})
	}
}

// A call that cannot be repeated stays: its member may still answer.
func TestCallsWithoutRepeatsStayAtASilentMember(t *testing.T) {
	for name, edit := range map[string]func(*RetryPolicy){
		"no retries":         func(p *RetryPolicy) { p.MaxRetries = 0 },
		"no retryable codes": func(p *RetryPolicy) { p.RetryableErrors = nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			c, other := hung(t, edit)
			begun := time.Now()
			_, err := c.Acquire(t.Context(), acquireReq())
			if !is(err, ErrTimeout, ErrOutcomeUnknown) || time.Since(begun) != defaultRequestTimeout || len(other.acquires()) != 0 {
				t.Errorf("%s: after %v, and %d repeats: %v", name, time.Since(begun), len(other.acquires()), err)
			}
		})
	}
}

// A release that leaves a member before it was connected has not been applied. So a
// refusal by the next member is the answer.
func TestCallThatLeavesUnsentIsNoRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, begun := newFleet(t), time.Now()
		f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if time.Since(begun) == 0 {
				return nil, notLeader(blackhole)
			}
			return refusing(detailOf(pb.ErrorCode_LOCK_NOT_FOUND))(ctx, method, req)
		})
		_, err := f.client(nil, n1).Release(t.Context(), &ReleaseRequest{LockID: "l", ClientID: "me", Version: 5})
		if !is(err, ErrLockNotFound) || time.Since(begun) != pingInterval+pingTimeout {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
	})
}

// A large answer fills a slow link, and the pings queue behind it. So whichever member has
// the call seems silent, and the others seem better. The call must stay somewhere.
func TestCallThatSilencesEachMemberIsAnswered(t *testing.T) {
	listOverSlowLinks(t, &GetLocksRequest{Limit: 1})
}

// So must a listing that waits for changes. It has no place in a queue to keep.
func TestLookThatSilencesEachMemberIsAnswered(t *testing.T) {
	listOverSlowLinks(t, &GetLocksRequest{Limit: 1, After: 1, Wait: time.Second})
}

func listOverSlowLinks(t *testing.T, req *GetLocksRequest) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f, links := newFleet(t), map[string]*slowLink{n1: {}, n2: {}}
		page := &pb.GetLocksResponse{Locks: []*pb.LockInfo{{LockId: strings.Repeat("x", 3<<20)}}}
		for address := range links {
			f.member(address, func(context.Context, string, proto.Message) (proto.Message, error) { return page, nil })
		}
		c := f.client(f.wrapping(func(conn net.Conn, to string) net.Conn { return links[to].carry(conn) }), n1, n2)
		begun := time.Now()
		if _, err := c.GetLocks(t.Context(), req); err != nil {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
	})
}

// Each connection has its own queue, as with a socket's send buffer. A ping must not stand
// behind a large answer: the member would seem silent, and all calls would leave it.
func TestCallsStayBesideALargeAnswer(t *testing.T) {
	for _, begins := range []time.Duration{0, 2*pingInterval - time.Millisecond} { // then a ping is on its way
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			page := &pb.GetLocksResponse{Locks: []*pb.LockInfo{{LockId: strings.Repeat("x", 3<<20)}}}
			lists := func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				if method != "GetLocks" {
					return waits(ctx, method, req)
				}
				time.Sleep(begins)
				return page, nil
			}
			f.member(n1, lists)
			other := f.member(n2, lists)
			c := f.client(f.wrapping(func(conn net.Conn, _ string) net.Conn {
				return (&slowLink{delay: 20 * time.Millisecond}).carry(conn)
			}), n1, n2)
			c.Connect(t.Context())
			time.Sleep(time.Second) // all are connected, and the first comes first
			go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
			if _, err := c.GetLocks(t.Context(), &GetLocksRequest{Limit: 1}); err != nil {
				t.Fatal(err)
			}
			if lists, waits := len(other.heardOf("GetLocks")), len(other.acquires()); lists+waits > 0 {
				t.Errorf("the answer began after %v: %d listings and %d waits have left", begins, lists, waits)
			}
		})
	}
}

// slowLink is the way from a member to the client. It carries 500 kB a second, in one queue
// for all connections.
type slowLink struct {
	delay time.Duration // after the queue

	mu   sync.Mutex
	free time.Time // when the queue is empty
}

// arrival queues n bytes, and returns when they arrive.
func (l *slowLink) arrival(n int) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.free = time.Now().Add(max(time.Until(l.free), 0) + time.Duration(n)*2*time.Microsecond)
	return l.free.Add(l.delay)
}

// carry returns a connection that reads over the link.
func (l *slowLink) carry(conn net.Conn) net.Conn {
	c := &slowConn{Conn: conn, queue: make(chan packet, 1024), closed: make(chan struct{})}
	go func() {
		defer close(c.closed)
		for {
			data := make([]byte, 16<<10)
			n, err := conn.Read(data)
			if err != nil {
				return
			}
			c.queue <- packet{data[:n], l.arrival(n)}
		}
	}()
	return c
}

type packet struct {
	data    []byte
	arrives time.Time
}

type slowConn struct {
	net.Conn
	queue  chan packet
	closed chan struct{}
	head   packet
}

func (c *slowConn) Read(p []byte) (int, error) {
	if len(c.head.data) == 0 {
		select {
		case c.head = <-c.queue:
		case <-c.closed:
			return 0, net.ErrClosed
		}
	}
	select {
	case <-time.After(time.Until(c.head.arrives)):
	case <-c.closed:
		return 0, net.ErrClosed
	}
	n := copy(p, c.head.data)
	c.head.data = c.head.data[n:]
	return n, nil
}

// A member has lost its power during a long wait. When the wait's own connection breaks, it
// must not spend the time for its claim there.
func TestInterruptedWaitPassesAMemberThatHasDiedSince(t *testing.T) {
	for _, addresses := range [][]string{{n1, n2, n3}, {n1, n2}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			first, dead, other := f.member(n1, waits), f.member(n2, waits), f.member(n3, waits)
			var down atomic.Bool
			c := f.client(f.unreachable(n2, &down), addresses...)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			c.Connect(ctx)
			synctest.Wait() // all are connected, and the first comes first
			go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
			synctest.Wait()
			down.Store(true)
			dead.stop()
			time.Sleep(time.Minute)
			first.cut()
			time.Sleep(retry.ClaimWithin)
			if n := len(first.acquires()) + len(other.acquires()); n != 2 {
				t.Errorf("%d endpoints: %d attempts have arrived, want 2", len(addresses), n)
			}
		})
	}
}

// The same holds for a short wait. The client may not know yet that the member is down.
func TestShortWaitPassesAMemberThatIsNotConnected(t *testing.T) {
	for name, wasUp := range map[string]bool{"being dialled": false, "just lost": true} {
		for _, age := range []time.Duration{settled / 2, retry.ClaimWithin / 2} {
			t.Run(name+"/"+age.String(), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					f := newFleet(t)
					first, dead := f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
						<-ctx.Done()
						return nil, ctx.Err()
					}), f.member(n2, nil)
					var down atomic.Bool
					down.Store(!wasUp)
					c := f.client(f.unreachable(n2, &down), n1, n2)
					c.Connect(t.Context())
					synctest.Wait() // the first comes first
					go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
					synctest.Wait()
					down.Store(true)
					dead.stop()
					time.Sleep(age)
					first.cut()
					time.Sleep(retry.ClaimWithin)
					if n := len(first.acquires()); n != 2 {
						t.Errorf("%d attempts have arrived, want 2", n)
					}
				})
			})
		}
	}
}

// A member without power looks connected until the keepalive ends that. Once it was found silent,
// a member that is being dialled is the better choice.
func TestShortWaitPrefersANewConnectionToASilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, stop := newFleet(t), make(chan struct{})
		f.member(n1, waits)
		second, third := f.member(n2, waits), f.member(n3, waits)
		c := f.client(silencing(f, stop, n1), n1, n2, n3)
		c.Connect(t.Context())
		synctest.Wait() // all are connected, and the first comes first
		close(stop)
		if _, err := c.GetLockInfo(t.Context(), &GetLockInfoRequest{LockID: "l"}); err != nil { // it finds the silence
			t.Fatal(err)
		}
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(retry.ClaimWithin / 2)
		third.cut()
		synctest.Wait()
		second.cut()
		time.Sleep(retry.ClaimWithin)
		if n := len(second.acquires()) + len(third.acquires()); n != 2 {
			t.Errorf("%d attempts have arrived, want 2", n)
		}
	})
}

// No call has gone to a member since it lost its power, so it looks as good as any other.
// An interrupted wait that goes there must leave it in time to claim its place.
func TestInterruptedWaitLeavesASilentMemberInTime(t *testing.T) {
	for _, tc := range []struct {
		age        time.Duration
		behindRead bool // a read gets to the silent member first; its pings are not due for a second
	}{{retry.ClaimWithin / 2, false}, {steady + time.Millisecond, false}, {steady + time.Millisecond, true}} {
		synctest.Test(t, func(t *testing.T) {
			f, stop := newFleet(t), make(chan struct{})
			first, other := f.member(n1, waits), f.member(n3, waits)
			f.member(n2, waits)
			c := f.client(silencing(f, stop, n2), n1, n2, n3)
			c.Connect(t.Context())
			synctest.Wait() // all are connected, and the first comes first
			close(stop)
			go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
			time.Sleep(tc.age)
			if tc.behindRead {
				c.Suspect(c.Endpoints()[0]) // so the read goes to the silent member
				go func() { _, _ = c.GetLockInfo(t.Context(), &GetLockInfoRequest{LockID: "l"}) }()
				synctest.Wait()
			}
			first.cut()
			time.Sleep(retry.PlaceKept - time.Millisecond)
			if n := len(first.acquires()) + len(other.acquires()); n != 2 {
				t.Errorf("a wait of %v (behind a read: %t) has lost its place: %d attempts have arrived, want 2", tc.age, tc.behindRead, n)
			}
		})
	}
}

// A member is also a suspect if it had no leader a moment ago. It is better than one that is down.
func TestShortWaitPrefersASuspectToAMemberThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		first, other := f.member(n1, waits), f.member(n3, waits)
		c := f.client(nil, n1, blackhole, n3)
		c.Connect(t.Context())
		synctest.Wait() // the first comes first
		c.Suspect(c.Endpoints()[2])
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(retry.ClaimWithin / 2)
		first.cut()
		time.Sleep(retry.ClaimWithin)
		if n := len(first.acquires()) + len(other.acquires()); n != 2 {
			t.Errorf("%d attempts have arrived, want 2", n)
		}
	})
}

// A long wait makes no other call, and gRPC does not replace a lost connection by itself.
// So the pings must, or the wait's own member looks best even when it is down.
func TestLongWaitReconnectsToTheOtherMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		first, other := f.member(n1, waits), f.member(n2, waits)
		var down atomic.Bool
		c := f.client(f.unreachable(n1, &down), n1, n2)
		c.Connect(t.Context())
		synctest.Wait() // the first comes first
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(5 * pingInterval)
		other.cut()
		time.Sleep(5*pingInterval + pingInterval/2)
		if !c.Endpoints()[1].Ready(laneCalls) {
			t.Error("the other member is not connected")
		}
		down.Store(true)
		first.cut()
		time.Sleep(retry.ClaimWithin)
		if n := len(other.acquires()); n != 1 {
			t.Errorf("%d attempts have arrived at the other member, want 1", n)
		}
	})
}

// In a rolling restart, each member may come back at a new address. A long wait makes no call
// that fails, so only its pings can find those addresses before its own member stops.
func TestLongWaitFindsAMemberThatHasMoved(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		first, other := f.member(n1, waits), f.member(n2, waits)
		var lookUps atomic.Int32
		lookUp := func(context.Context, string) ([]string, error) {
			if lookUps.Add(1) == 1 {
				return []string{"10.0.0.1", "10.0.0.2"}, nil
			}
			return []string{"10.0.0.1", "10.0.0.3"}, nil
		}
		dial := func(ctx context.Context, to string) (net.Conn, error) {
			conn, err := f.dial(ctx, to)
			if err != nil { // an old address does not even refuse
				return f.dial(ctx, blackhole)
			}
			return conn, nil
		}
		c := f.resolving(lookUp, func(cfg *Config) { cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)} }, "locks.example:7001")
		c.Connect(t.Context())
		synctest.Wait() // the first comes first
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(2 * lookupInterval)
		if n := lookUps.Load(); n != 1 {
			t.Errorf("%d look-ups while all members were connected, want 1", n)
		}
		other.stop()
		moved := f.member(n3, waits)
		time.Sleep(2*lookupInterval + pingInterval/2)
		first.stop()
		time.Sleep(retry.ClaimWithin)
		if n := len(moved.acquires()); n != 1 {
			t.Errorf("%d attempts have arrived at the new address, want 1", n)
		}
	})
}

// mute accepts a stream, and answers none of its calls.
type mute struct{ pb.UnimplementedCallsServer }

func (mute) Open(wire pb.Calls_OpenServer) error {
	if err := wire.Send(&pb.Replies{}); err != nil {
		return err
	}
	<-wire.Context().Done()
	return nil
}

// gRPC does not replace a lost connection by itself. Unless calls on a stream reconnect,
// the client cannot tell a member that is down from one that has restarted.
func TestWaitOfABrokenStreamPassesAMemberThatIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		leader := &fakeMember{script: yes, cluster: "c1", leader: n1}
		server := grpc.NewServer(grpc.UnaryInterceptor(leader.answer))
		pb.RegisterRaftLockServer(server, pb.UnimplementedRaftLockServer{})
		pb.RegisterCallsServer(server, mute{})
		f.serve(n1, server)
		other := f.member(n2, nil)
		c := f.client(func(cfg *Config) { cfg.Stream = StreamOn }, n1, blackhole, n2)
		c.Connect(t.Context())
		synctest.Wait()                                                 // the first comes first
		if _, err := c.Acquire(t.Context(), acquireReq()); err != nil { // its answer opens the stream
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		other.cut()
		synctest.Wait()
		go func() { _, _ = c.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(retry.ClaimWithin / 2)
		other.mu.Lock()
		if len(other.conns) == 0 {
			t.Error("the call on the stream has not replaced the lost connections")
		}
		other.mu.Unlock()
		server.Stop()
		time.Sleep(retry.ClaimWithin)
		if n := len(other.acquires()); n != 1 {
			t.Errorf("%d attempts have reached the member that runs, want 1", n)
		}
	})
}

// A caller may send its credentials as gRPC headers of its context. The calls that the
// client makes for that caller need them, too.

func withToken(ctx context.Context) context.Context {
	return metadata.AppendToOutgoingContext(ctx, "token", "secret")
}

func hasToken(ctx context.Context) bool {
	return len(metadata.ValueFromIncomingContext(ctx, "token")) > 0
}

// guarded refuses calls without the token, and counts the others of one method.
func guarded(counted string, admitted *atomic.Int32, next script) script {
	return func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
		if !hasToken(ctx) {
			return nil, status.Error(codes.Unauthenticated, "no token")
		}
		if method == counted {
			admitted.Add(1)
		}
		return next(ctx, method, req)
	}
}

func TestAWithdrawalHasTheHeadersOfItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, admitted := newFleet(t), new(atomic.Int32)
		f.member(n1, guarded("CancelWait", admitted, waits))
		ctx, cancel := cancelAfter(time.Second/2, nil)(withToken(t.Context()))
		defer cancel()
		_, err := Hold(ctx, f.client(nil, n1), "l")
		synctest.Wait()
		if admitted.Load() != 1 {
			t.Errorf("after %v, the member has admitted %d such calls", err, admitted.Load())
		}
	})
}

func TestALateGrantIsReleasedWithTheHeadersOfItsCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, admitted := newFleet(t), new(atomic.Int32)
		f.member(n1, guarded("Release", admitted, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			switch req.(type) {
			case *pb.AcquireRequest:
				time.Sleep(grantedTTL)
			case *pb.RenewRequest: // it would save the grant
				return nil, status.Error(codes.Unavailable, "not now")
			}
			return yes(ctx, method, req)
		}))
		c := f.client(func(cfg *Config) { cfg.RequestTimeout = time.Hour }, n1)
		_, err := Hold(withToken(t.Context()), c, "l", NoWait())
		synctest.Wait()
		if !is(err, ErrLockLost) || admitted.Load() != 1 {
			t.Errorf("after %v, the member has admitted %d such calls", err, admitted.Load())
		}
	})
}

func TestPingsHaveTheHeadersOfAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		cutOff, other := f.member(n1, waits), f.member(n2, waits)
		for _, m := range []*fakeMember{cutOff, other} {
			m.onPing = func(ctx context.Context) (any, error) {
				if !hasToken(ctx) {
					return nil, status.Error(codes.Unauthenticated, "no token")
				}
				return &pb.PingResponse{HasLeader: m == other}, nil
			}
		}
		c := f.client(nil, n1, n2)
		ctx, cancel := context.WithCancel(withToken(t.Context()))
		defer cancel()
		c.Connect(ctx)
		synctest.Wait() // both are connected, and the first comes first
		go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
		time.Sleep(3 * time.Second)
		if len(other.acquires()) != 1 {
			t.Error("the wait stays at a member without a leader")
		}
	})
}

type tokenKey struct{}

// tokenOfContext is gRPC credentials that take the token from a value of the call's context.
type tokenOfContext struct{}

func (tokenOfContext) RequireTransportSecurity() bool { return false }

func (tokenOfContext) GetRequestMetadata(ctx context.Context, _ ...string) (map[string]string, error) {
	token, ok := ctx.Value(tokenKey{}).(string)
	if !ok {
		return nil, status.Error(codes.Unauthenticated, "no token")
	}
	return map[string]string{"token": token}, nil
}

// A ping needs the values of a wait's context, too. One that fails in this process is no answer.
func TestPingsHaveTheValuesOfAWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, stop := newFleet(t), make(chan struct{})
		f.member(n1, waits)
		other := f.member(n2, waits)
		c := f.client(func(cfg *Config) {
			silencing(f, stop, n1)(cfg)
			cfg.DialOptions = append(cfg.DialOptions, grpc.WithPerRPCCredentials(tokenOfContext{}))
		}, n1, n2)
		ctx, cancel := context.WithCancel(context.WithValue(t.Context(), tokenKey{}, "secret"))
		defer cancel()
		c.Connect(ctx)
		synctest.Wait() // both are connected, and the first comes first
		go func() { _, _ = c.Acquire(ctx, waitReq(time.Hour)) }()
		synctest.Wait()
		_, _ = c.GetLockInfo(t.Context(), &GetLockInfoRequest{LockID: "l"}) // it has no token, and is over at once
		close(stop)
		time.Sleep(pingInterval + pingTimeout + time.Millisecond)
		if len(other.acquires()) != 1 {
			t.Error("the wait stays at a silent member")
		}
	})
}
