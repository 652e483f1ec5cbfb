package grpcclient_test

import (
	"context"
	"net"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/pb"
)

// One connection is silently dead, and the other is refused for a moment. A withdrawal must not
// spend its whole time on the dead one.
func TestWithdrawalsLeaveADeadBorrowedConnection(t *testing.T) {
	for _, c := range []struct {
		name          string
		dead, refused lane
		calls         int
	}{
		{"one", laneCalls, laneUrgent, 1},
		{"crowd", laneUrgent, laneCalls, 3 * urgentWithdrawals},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				member := f.member(n1, nil)
				w := newTwoWires(f)
				w.conns[c.dead].dead.Store(true)
				w.refuseFor(c.refused, 50*time.Millisecond)
				startWithdrawals(t, w.client, c.calls)
				_ = w.client.Close()
				// The first of a crowd borrow nothing: the dead connection is their own.
				want := max(1, c.calls-urgentWithdrawals)
				if got := len(member.heardOf("CancelWait")); got < want {
					t.Errorf("%d calls were withdrawn, want at least %d", got, want)
				}
			})
		})
	}
}

// The connection for withdrawals is silently dead, and Close does not wait for a repeat.
func TestCloseWithdrawsOverTheOtherConnection(t *testing.T) {
	for _, cancelled := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			member := f.member(n1, silent)
			w := newTwoWires(f)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			go func() { _, _ = w.client.Acquire(ctx, acquireReq()) }()
			synctest.Wait()
			w.conns[laneUrgent].dead.Store(true)
			if cancelled {
				cancel()
				// A ping finds the dead connection after two seconds, and the withdrawal is then
				// repeated. The copy must be due before that, not at the same instant.
				time.Sleep(closeGrace / 4)
			}
			begun := time.Now()
			_ = w.client.Close()
			if got, took := len(member.heardOf("CancelWait")), time.Since(begun); got != 1 || took != closeGrace/2 {
				t.Errorf("cancelled before: %v; Close took %v, and the member heard %d withdrawals", cancelled, took, got)
			}
		})
	}
}

func TestReleaseLeavesADeadBorrowedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		w := newTwoWires(f)
		w.conns[laneCalls].dead.Store(true)
		w.refuseFor(laneUrgent, 50*time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), releaseLimit)
		defer cancel()
		if _, err := w.client.Release(ctx, &ReleaseRequest{LockID: "l", ClientID: "me", Version: 7}); err != nil {
			t.Errorf("the member takes connections again: %v", err)
		}
	})
}

// The member has granted a lock over the stream. The other connection is closed, and a new one
// gets no answer.
func TestEndOfAGrantIsReadWhileTheFirstConnectionStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		w := newTwoWires(f)
		w.stalls.Store(true)
		_ = w.conns[laneCalls].Close()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		sent := time.Now().Add(-time.Hour)
		end := w.client.Transport().ExpiryOf(ctx, new(grpcclient.ResultOf(granted(&pb.AcquireRequest{LockId: "l"}, 7)).Grant), true, grpcclient.Timing{Sent: sent, Took: time.Hour})
		if ctx.Err() != nil || !end.At.After(time.Now()) {
			t.Errorf("the grant has %v left, and the caller's context says %v", time.Until(end.At), ctx.Err())
		}
	})
}

// Both connections were lost, but only one has noticed. Its successor is up after a round trip.
func TestRenewalPrefersANewConnectionToADeadSpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		w := newTwoWires(f)
		w.conns[laneCalls].dead.Store(true)
		_ = w.conns[laneUrgent].Close()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer cancel()
		if _, err := w.client.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7}); err != nil {
			t.Error(err)
		}
	})
}

// The connection for renewals is closed, and a new one gets no answer.
// The attempts of a holder with a short TTL have less time than spareAfter.
func TestShortRenewalBorrowsInTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		w := newTwoWires(f)
		w.stalls.Store(true)
		_ = w.conns[laneUrgent].Close()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), spareAfter/2)
		defer cancel()
		if _, err := w.client.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7}); err != nil {
			t.Errorf("the first connection works: %v", err)
		}
	})
}

// A CancelWait without a RequestID does not leave a silent connection. So it must not take a spare too soon.
func TestCancelWaitPrefersASlowNewConnectionToADeadSpare(t *testing.T) {
	for _, request := range []string{"", "r"} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			f.member(n1, nil)
			w := newTwoWires(f)
			w.slow.Store(true)
			w.conns[laneCalls].dead.Store(true)
			_ = w.conns[laneUrgent].Close()
			synctest.Wait()
			if _, err := w.client.CancelWait(t.Context(), &CancelWaitRequest{LockID: "l", ClientID: "me", RequestID: request}); err != nil {
				t.Error(err)
			}
		})
	}
}

// Otherwise waits would leave a member that serves, or stay at another one that hangs.
func TestPingBorrowsWhileItsOwnConnectionStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		w := newTwoWires(f)
		w.stalls.Store(true)
		_ = w.conns[laneUrgent].Close()
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), pingTimeout)
		defer cancel()
		if !w.client.Serves(ctx, w.client.Endpoints()[0], laneUrgent) {
			t.Error("the first connection works, but the member counts as silent")
		}
	})
}

// A patient renewal has its endpoint, and begins while both connections are down.
func TestRenewalTakesASpareThatComesUpLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		w := newTwoWires(f)
		e := w.client.Endpoints()[0]
		w.stalls.Store(true)
		_, _ = w.conns[laneCalls].Close(), w.conns[laneUrgent].Close()
		synctest.Wait()
		e.Conns()[laneUrgent].Connect()
		synctest.Wait()
		w.stalls.Store(false)
		w.slow.Store(true)
		ctx, cancel := context.WithTimeout(callctx.Options{Only: e}.In(t.Context()), 3*time.Second)
		defer cancel()
		if _, err := w.client.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7}); err != nil {
			t.Error(err)
		}
	})
}

func TestRenewalWaitsAtAFullSpareWhileItsOwnConnectionStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			time.Sleep(500 * time.Millisecond)
			return yes(ctx, method, req)
		}).start(grpc.MaxConcurrentStreams(1))
		w := newTwoWires(f)
		w.stalls.Store(true)
		_ = w.conns[laneUrgent].Close()
		go func() { _, _ = w.client.Acquire(t.Context(), acquireReq()) }() // it takes the only place
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		if _, err := w.client.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7}); err != nil {
			t.Error(err)
		}
	})
}

// No repeat would follow it.
func TestLastAttemptStaysOnASlowSpare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var calls atomic.Int32
		f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if int(calls.Add(1)) <= DefaultRetryPolicy().MaxRetries {
				return nil, noLeader()
			}
			time.Sleep(5 * time.Second)
			return yes(ctx, method, req)
		})
		w := newTwoWires(f)
		w.refuseFor(laneUrgent, 1200*time.Millisecond)
		if _, err := w.client.Release(t.Context(), &ReleaseRequest{LockID: "l", ClientID: "me", Version: 7}); err != nil {
			t.Error(err)
		}
	})
}

// A client that uses the stream may never need its other connection again.
func TestIsConnectedWithoutTheFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		w := newTwoWires(f)
		_ = w.conns[laneCalls].Close()
		synctest.Wait()
		if !w.client.IsConnected() {
			t.Error("a connection stands, but IsConnected is false")
		}
	})
}

// Calls leave a connection that is silently dead. The calls on the other one stay.
func TestCallsLeaveADeadFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			time.Sleep(5 * time.Second)
			return yes(ctx, method, req)
		})
		other := f.member(n2, nil)
		w := newTwoWires(f, n2)
		w.conns[laneCalls].dead.Store(true)
		var calls sync.WaitGroup
		calls.Go(func() { _, _ = w.client.Renew(t.Context(), &RenewRequest{LockID: "l", ClientID: "me", Version: 7}) })
		ctx, cancel := context.WithTimeout(t.Context(), 2*(pingInterval+pingTimeout))
		defer cancel()
		if _, err := w.client.Acquire(ctx, waitReq(time.Hour)); err != nil {
			t.Error(err)
		}
		calls.Wait()
		if len(other.heardOf("Renew")) > 0 {
			t.Error("the renewal has left a connection that works")
		}
	})
}

// A call that the stream declines goes on over the first connection. Its pings must follow it.
func TestDeclinedCallLeavesADeadFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		member := &fakeMember{script: yes, cluster: "c1"}
		server := grpc.NewServer(grpc.UnaryInterceptor(member.answer))
		pb.RegisterRaftLockServer(server, pb.UnimplementedRaftLockServer{})
		pb.RegisterCallsServer(server, declining{})
		f.serve(n1, server)
		f.member(n2, nil)
		w := newTwoWires(f, n2)
		w.client.UseStream()
		if _, err := w.client.Acquire(t.Context(), acquireReq()); err != nil { // the answer opens the stream
			t.Fatal(err)
		}
		synctest.Wait()
		w.conns[laneCalls].dead.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), 2*(pingInterval+pingTimeout))
		defer cancel()
		if _, err := w.client.Acquire(ctx, waitReq(time.Hour)); err != nil {
			t.Error(err)
		}
	})
}

// declining accepts a stream, and declines its first call.
type declining struct{ pb.UnimplementedCallsServer }

func (declining) Open(wire pb.Calls_OpenServer) error {
	if err := wire.Send(&pb.Replies{}); err != nil {
		return err
	}
	if _, err := wire.Recv(); err != nil {
		return err
	}
	return wire.Send(&pb.Replies{Last: true, Number: 2})
}

// A crowd's connection may be only slow. It would be as slow to the next member, and the
// waits would lose their places on the way. So only the keepalive ends it.
func TestCrowdStaysOnASlowFirstConnection(t *testing.T) {
	large := map[string]string{}
	for i := range 32 {
		large[strconv.Itoa(i)] = strings.Repeat("x", 256)
	}
	for calls, metadata := range map[int]map[string]string{maxAhead + 1: nil, maxAhead / 4: large} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			f.member(n1, waits)
			other := f.member(n2, waits)
			w := newTwoWires(f, n2)
			w.conns[laneCalls].dead.Store(true)
			req := waitReq(time.Hour)
			req.Metadata = metadata
			for range calls {
				go func() { _, _ = w.client.Acquire(t.Context(), req) }()
			}
			time.Sleep(defaultKeepAliveTime)
			if n := len(other.acquires()); n > 0 {
				t.Errorf("%d of %d waits have left", n, calls)
			}
		})
	}
}

// A member takes only so many calls on a connection, and waits can keep all places for hours.
func TestCallsAvoidAMemberThatIsFullOfWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const places = 2
		f := newFleet(t)
		leader, other := f.member(n1, grantsAllButHeld(0)), f.member(n2, nil)
		leader.server.Stop()
		leader.start(grpc.MaxConcurrentStreams(places))
		c := f.client(nil, n1, n2)
		c.Connect(t.Context())
		synctest.Wait() // both are connected, and the first comes first
		c.Endpoints()[0].Waits().Add(maxWaits - places)
		waiting, leave := context.WithCancel(t.Context())
		for range places {
			go func() { _, _ = Hold(waiting, c, "held") }()
		}
		for _, then := range []func(){leave, synctest.Wait} {
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			if _, err := c.Acquire(ctx, waitReq(time.Hour)); err != nil {
				t.Error(err)
			}
			cancel()
			then()
		}
		if n := len(other.acquires()); n != 1 {
			t.Errorf("the other member got %d calls, want only the one while the first was full", n)
		}
	})
}

// The member that answers a ping first may have no room for the waits of a silent one.
func TestWaitsLeaveASilentMemberForOneWithRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, waits)
		f.member(n2, waits)
		roomy := f.member(n3, waits)
		var list []*grpcclient.Endpoint
		c := f.client(latePings(func(conn *grpc.ClientConn) bool { return conn != list[1].Conns()[laneCalls] }), n1, n2, n3)
		list = c.Endpoints()
		c.Connect(t.Context())
		synctest.Wait() // all are connected, and the first comes first
		list[1].Waits().Add(maxWaits)
		go func() { _, _ = Hold(t.Context(), c, "held") }() // until the test ends
		time.Sleep(pingInterval + pingTimeout + spareAfter)
		if n := len(roomy.acquires()); n != 1 {
			t.Errorf("the member with room got %d calls, want 1", n)
		}
	})
}

// A busy member declines calls on the stream. They would then stand behind its waits.
func TestStreamOfAFullLeaderIsPassedOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		leader := &fakeMember{script: yes, cluster: "c1", leader: n1}
		server := grpc.NewServer(grpc.UnaryInterceptor(leader.answer))
		pb.RegisterRaftLockServer(server, pb.UnimplementedRaftLockServer{})
		pb.RegisterCallsServer(server, declining{})
		f.serve(n1, server)
		roomy := f.member(n2, nil)
		c := f.client(func(cfg *Config) { cfg.Stream = StreamOn }, n1, n2)
		c.Connect(t.Context())
		for range 2 { // the first answer opens the stream
			synctest.Wait()
			if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
				t.Fatal(err)
			}
			c.Endpoints()[0].Waits().Store(maxWaits)
		}
		if n := len(roomy.acquires()); n != 1 {
			t.Errorf("the member with room got %d calls, want 1", n)
		}
	})
}

// A new client's first member may fill up before its other connections stand.
func TestCallsPreferAConnectingMemberToAFullOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		roomy := f.member(n2, nil)
		c := f.client(f.wrapping(func(conn net.Conn, to string) net.Conn {
			if to == n2 {
				time.Sleep(time.Millisecond)
			}
			return conn
		}), n1, n2)
		c.Endpoints()[0].Waits().Add(maxWaits)
		_, err := c.Acquire(t.Context(), acquireReq())
		if n := len(roomy.acquires()); err != nil || n != 1 {
			t.Errorf("the member with room got %d calls, want 1: %v", n, err)
		}
		time.Sleep(time.Millisecond) // for the dials
	})
}

// The calls of a burst queue at a mutex of the member that they have chosen. They must count there already.
func TestBurstOfWaitsDoesNotOverfillAMember(t *testing.T) {
	f := newFleet(t)
	f.member(n1, waits)
	c := f.client(nil, n1)
	e := c.Endpoints()[0]
	e.PingMu().Lock()
	defer e.PingMu().Unlock()
	go func() { _, _ = Hold(t.Context(), c, "held") }() // until the test ends
	for begun := time.Now(); e.Waits().Load() == 0; runtime.Gosched() {
		if time.Since(begun) > 30*time.Second {
			t.Fatal("the wait is not counted")
		}
	}
}

// latePings leaves a client's pings unanswered on some connections.
func latePings(on func(*grpc.ClientConn) bool) func(*Config) {
	late := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method == pb.RaftLock_Ping_FullMethodName && on(conn) {
			ctx.Value(grpcclient.SentKey{}).(*atomic.Bool).Store(true) // or it would take the other connection
			<-ctx.Done()
		}
		return call(ctx, method, req, reply, conn, opts...)
	}
	return func(cfg *Config) { cfg.DialOptions = append(cfg.DialOptions, grpc.WithUnaryInterceptor(late)) }
}

// twoWires is a client of n1 whose connections a test can break one by one.
type twoWires struct {
	client  *remote
	conns   [connsPerEndpoint]*mortalConn // the first ones
	refuses atomic.Bool
	stalls  atomic.Bool // a dial gets no answer
	slow    atomic.Bool // a dial takes longer than spareAfter
}

func newTwoWires(f *fleet, others ...string) *twoWires {
	w := new(twoWires)
	var latest atomic.Pointer[mortalConn]
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if w.refuses.Load() {
			return nil, errRefused
		}
		if w.slow.Load() {
			clock.Clock{}.Sleep(ctx, 3*spareAfter)
		}
		if w.stalls.Load() {
			address = blackhole
		}
		conn, err := f.dial(ctx, address)
		if err != nil {
			return nil, err
		}
		mortal := &mortalConn{Conn: conn}
		latest.Store(mortal)
		return mortal, nil
	}
	w.client = f.client(func(cfg *Config) { cfg.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)} }, append([]string{n1}, others...)...)
	for l, conn := range w.client.Endpoints()[0].Conns() {
		conn.Connect()
		synctest.Wait()
		w.conns[l] = latest.Load()
	}
	return w
}

// refuseFor closes a connection, and refuses new ones for a while.
func (w *twoWires) refuseFor(l lane, d time.Duration) {
	w.refuses.Store(true)
	time.AfterFunc(d, func() { w.refuses.Store(false) })
	_ = w.conns[l].Close()
	synctest.Wait()
}

// mortalConn drops what is written to it once it is dead.
type mortalConn struct {
	net.Conn
	dead atomic.Bool
}

func (c *mortalConn) Write(b []byte) (int, error) {
	if c.dead.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// No other member can be reached. The calls must not wait for the keepalive.
func TestCallsLeaveADeadConnectionOfTheOnlyMember(t *testing.T) {
	calls := map[lane]func(context.Context, *remote) (any, error){
		laneCalls: func(ctx context.Context, c *remote) (any, error) { return c.Acquire(ctx, waitReq(time.Hour)) },
		laneUrgent: func(ctx context.Context, c *remote) (any, error) {
			return c.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7})
		},
	}
	for dead, call := range calls {
		for _, others := range [][]string{nil, {n2}} {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				f.member(n1, nil)
				w := newTwoWires(f, others...)
				old := w.client.Endpoints()[0]
				w.conns[dead].dead.Store(true)
				for _, within := range []time.Duration{pingInterval + 2*pingTimeout, time.Millisecond} {
					ctx, cancel := context.WithTimeout(t.Context(), within)
					if _, err := call(ctx, w.client); err != nil {
						t.Errorf("lane %d, others %v, within %v: %v", dead, others, within, err)
					}
					cancel()
				}
				synctest.Wait()
				if state := old.Conns()[dead].GetState(); state != connectivity.Shutdown {
					t.Errorf("lane %d: the dead connection is %v", dead, state)
				}
			})
		}
	}
}

// A member that is out of files takes no new connection. The one that works must stay.
func TestDeadConnectionCostsNoWorkingOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, nil)
		w := newTwoWires(f)
		w.conns[laneCalls].dead.Store(true)
		w.refuses.Store(true)
		go func() { _, _ = w.client.Acquire(t.Context(), waitReq(time.Hour)) }()
		time.Sleep(10 * time.Second)
		if _, err := w.client.Renew(t.Context(), &RenewRequest{LockID: "l", ClientID: "me", Version: 7}); err != nil {
			t.Error(err)
		}
	})
}

// A waiter is on the connection that works. It keeps its call while the renewals move.
func TestHolderOutlastsADeadConnectionOfTheOnlyMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 6 * time.Second
		f := newFleet(t)
		m := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if acquire, ok := req.(*pb.AcquireRequest); ok && acquire.GetLockId() == "l" {
				return waits(ctx, method, req)
			}
			return grantsAsAsked(ctx, method, req)
		})
		w := newTwoWires(f)
		go func() { _, _ = w.client.Acquire(t.Context(), waitReq(time.Hour)) }()
		err := Do(t.Context(), w.client, "held", func(context.Context, int64) error {
			w.conns[laneUrgent].dead.Store(true)
			time.Sleep(2 * ttl)
			return nil
		}, WithTTL(ttl))
		if n := len(m.acquires()); err != nil || n != 2 {
			t.Errorf("after %d acquires: %v", n, err)
		}
	})
}
