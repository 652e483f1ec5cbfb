package blackbox_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/clientenv"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// A try waits at its member until there is a leader. The client counts the TTL from before
// that, so a new grant can seem to be over.
func TestTryThatWaitedForALeaderKeepsItsGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		remote := c.Dial(c.ClientConfig())
		work := func(context.Context, int64) error {
			time.Sleep(time.Second)
			return nil
		}
		if err := client.Do(t.Context(), remote, "to connect", work); err != nil {
			t.Fatal(err)
		}
		c.Partition()
		time.AfterFunc(1500*time.Millisecond, c.Heal)
		if err := client.Do(t.Context(), remote, "a", work, client.NoWait(), client.WithTTL(time.Second)); err != nil {
			t.Error(err)
		}
	})
}

// A grant for the default TTL can seem to be nearly over for the same reason.
func TestGrantForTheDefaultTTLThatWaitedForALeaderKeepsItsTime(t *testing.T) {
	const ttl = 3 * time.Second
	for _, outage := range []time.Duration{2 * time.Second, 2600 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl}))
			remote := c.Dial(c.ClientConfig())
			c.Partition()
			time.Sleep(time.Second) // the leader steps down
			time.AfterFunc(outage, c.Heal)
			err := client.DoWithLock(t.Context(), remote, "a", "me", 0, func(context.Context) error {
				time.Sleep(ttl / 3)
				return nil
			})
			if err != nil {
				t.Errorf("after an outage of %v: %v", outage, err)
			}
		})
	}
}

// waitThatNeedsARead is so long that the clocks' drift makes a follower ask for the end of any grant.
const waitThatNeedsARead = 260 * time.Second

// grantAtFollower returns a client in process at a follower, and releases the lock "l" after
// waitThatNeedsARead. A wait of that client gets the grant, and then reads its end. That is when then runs.
func (s *served) grantAtFollower(then func()) client.Client {
	held, leader := s.holdLock(), s.Leader()
	follower := (leader + 1) % 3
	c, holder := s.Node(follower).Client(), s.Node(leader).Client()
	time.AfterFunc(waitThatNeedsARead, func() {
		s.Delay(leader, follower, 20*time.Millisecond, 0)
		_, _ = holder.Release(s.t.Context(), &client.ReleaseRequest{LockID: "l", ClientID: "holder", Version: held.Version})
		time.AfterFunc(30*time.Millisecond, then)
	})
	return c
}

// The caller must not get a grant that seems to be over, and lasts for an hour.
func TestCallThatIsCancelledWhileItReadsItsEndIsWithdrawn(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c := s.grantAtFollower(cancel)
		_, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: "r", Wait: true, WaitTimeout: 2 * waitThatNeedsARead, TTL: time.Hour})
		is(t, "the error", err, context.Canceled, client.ErrOutcomeUnknown)
		time.Sleep(time.Second)
		isFree(t, c, "l")
	})
}

// A client in process lets its calls run on after Close. At a follower, that includes the read
// of the grant's end.
func TestWaitOfAClosedClientLearnsItsEnd(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.grantAtFollower(func() {})
		time.AfterFunc(time.Second/2, func() { _ = c.Close() })
		req := &client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: "r", Wait: true, WaitTimeout: 2 * waitThatNeedsARead, TTL: time.Hour}
		lock := must[*client.AcquireResult](t)(c.Acquire(t.Context(), req)).Lock
		equal(t, "what is left", time.Until(lock.ExpiresAt).Round(time.Minute), time.Hour)
	})
}

// A closed client refuses renewals. A long wait for the default TTL needs none.
func TestLongWaitOfAHandleRunsOnAfterItsClientIsClosed(t *testing.T) {
	for ttl, wait := range map[time.Duration]time.Duration{30 * time.Second: 10 * time.Minute, time.Second: 10 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			cluster := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl}))
			acquired(t, cluster.Client(), "l", wait)
			c := cluster.Node(0).Client()
			time.AfterFunc(time.Second, func() { _ = c.Close() })
			handle, _ := client.NewLockHandle(c, "l", "me")
			equal(t, "Acquire for "+ttl.String(), handle.Acquire(t.Context(), 0, true), nil)
		})
	}
}

// leaderlessAtTheGrant returns a client whose wait for the lock "l" is granted in ten seconds.
// Before it can read the grant's end, the leader dies. There is no other for the given time.
func (s *served) leaderlessAtTheGrant(outage time.Duration) client.Client {
	held, leader := s.holdLock(), s.Leader()
	time.AfterFunc(10*time.Second, func() {
		_, _ = s.Node(leader).Client().Release(s.t.Context(), &client.ReleaseRequest{LockID: "l", ClientID: "holder", Version: held.Version})
	})
	var once sync.Once
	fail := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method == pb.RaftLock_GetLockInfo_FullMethodName {
			once.Do(func() {
				s.Partition()
				s.crash(leader)
				time.AfterFunc(outage, s.Heal)
			})
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	c := must[client.Client](s.t)(client.Dial(client.Config{
		Endpoints:   []string{addressOf(0), addressOf(1), addressOf(2)},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(s.dialler), grpc.WithChainUnaryInterceptor(withoutWaited, fail)},
	}))
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

func workFor(d time.Duration) func(context.Context, int64) error {
	return func(context.Context, int64) error {
		time.Sleep(d)
		return nil
	}
}

// The renewal of a grant that seems to be over waits for a leader, too. Then the grant still
// seems to be over, although it has its whole TTL.
func TestRenewalThatWaitedForALeaderKeepsItsGrant(t *testing.T) {
	const ttl = 2 * time.Second
	serve(t, func(t *testing.T, s *served) {
		err := client.Do(t.Context(), s.leaderlessAtTheGrant(ttl*3/2), "l", workFor(ttl), client.WithTTL(ttl))
		equal(t, "the error", err, nil)
	})
}

// A handle gives back its last grant before it asks for a new one. That must not outlast ctx.
func TestAcquireOfAHandleWithAnEndedContextReleasesNothing(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.ClientOn(0)
		handle := acquired(t, cl, "a", time.Second)
		time.Sleep(2 * time.Second)
		c.HangDisk(0)
		defer c.MendDisk(0)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		begun := time.Now()
		is(t, "the error", handle.Acquire(ctx, time.Second, true), context.Canceled)
		equal(t, "the time that it took", time.Since(begun), time.Duration(0))
	})
}

// lateOnce is a client whose first Acquire returns after then has run.
type lateOnce struct {
	client.RaftLockClient
	once sync.Once
	then func()
}

func (c *lateOnce) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	defer c.once.Do(c.then)
	return c.RaftLockClient.Acquire(ctx, req)
}

// Once looks at the record again when it has the lock. The outage outlasts the retries of that.
func TestOnceWithWaitOutlastsAnOutageAtItsGrant(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		late := &lateOnce{RaftLockClient: cl, then: func() {
			cl.DropAnswers()
			time.AfterFunc(2*time.Second, cl.Mend)
		}}
		ran, err := client.Once(t.Context(), late, "job", time.Hour, workFor(0), client.WithWait(time.Minute))
		equal(t, "the error", err, nil)
		equal(t, "ran", ran, true)
	})
}

// The context ends just after the client has delivered the grant. Then the program shuts down.
func TestShutdownRightAfterTheGrantLeavesNoGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dial(0, 1, 2)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m := newMachine(&lateOnce{RaftLockClient: c, then: cancel})
		m.onRelease(lostRelease) // as if Close came first
		_, err := client.Hold(ctx, m, "l")
		is(t, "the error", err, context.Canceled)
		equal(t, "Close", c.Close(), nil)
		time.Sleep(5 * time.Second) // the release gives up
		isFree(t, s.Client(), "l")
	})
}

// A grant has 3 s left. A deposed leader commits its renewal, but cannot tell the new end.
// The end that was known still counts, whatever comes of the next renewals.
func TestRenewalWithoutItsEndKeepsANewGrant(t *testing.T) {
	for _, endless := range []int{1, 3} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(&lateOnce{RaftLockClient: c.Client(), then: func() { time.Sleep(7 * time.Second) }})
			left := endless
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				if left--; left < 0 {
					m.onRenew(nil)
					return brokenRenewal(ctx, req)
				}
				res, err := m.RaftLockClient.Renew(ctx, req)
				res.Lock.ExpiresAt = time.Now() // as a member answers then
				return res, err
			})
			equal(t, "the error", client.Do(t.Context(), m, "l", workFor(time.Minute), client.WithTTL(10*time.Second)), nil)
		})
	}
}

// A client in process is closed before the first renewal of a grant, and refuses that renewal.
func TestCloseBeforeTheFirstRenewalLeavesNoGrant(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Node(0).Client()
		late := &lateOnce{RaftLockClient: cl, then: func() {
			time.Sleep(7 * time.Second)
			_ = cl.Close()
		}}
		_, err := client.Hold(t.Context(), late, "l", client.WithTTL(10*time.Second))
		is(t, "the error", err, client.ErrClientClosed)
		time.Sleep(time.Second)
		isFree(t, c.Client(), "l")
	})
}

// A member whose disk hangs cannot read the end of a grant after a wait. It passes a renewal on.
func TestLongWaitForTheDefaultTTLAtAMemberThatCannotRead(t *testing.T) {
	for _, wait := range []time.Duration{90 * time.Minute, 5 * time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3)
			near := c.ClientOn(c.Leader())
			far, patient := c.Node(hangsAtTheGrant(t, c, wait)).Client(), client.DefaultRetryPolicy()
			patient.MaxRetries = 10
			far.SetRetryPolicy(patient)
			h := newHandle(t, far, "a")
			equal(t, "Acquire", h.Acquire(t.Context(), 0, true), nil)
			time.Sleep(20 * time.Second)
			equal(t, "held after a wait of "+wait.String(), h.IsHeld(), true)
			take(t, near, "a")
			equal(t, "held when another has the lock", h.IsHeld(), false)
		})
	}
}

// A long wait takes nothing from a short default TTL. A follower whose disk hangs cannot read its end.
// A cluster may refuse a renewal for less than its default.
func TestLongWaitForTheDefaultTTLNeedsNoRead(t *testing.T) {
	const ttl = 2 * time.Second
	for _, hangs := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			limits := raftlock.Limits{DefaultTTL: ttl}
			if !hangs {
				limits.MinTTL = ttl
			}
			c := testcluster.New(t, 3, testcluster.WithLimits(limits))
			leader := c.Leader()
			follower := (leader + 1) % 3
			near := c.ClientOn(leader)
			first := acquired(t, near, "a", time.Hour)
			next, _ := client.NewLockHandle(c.Node(follower).Client(), "a", "next")
			done := make(chan error, 1)
			go func() { done <- next.Acquire(t.Context(), 0, true) }()
			time.Sleep(20 * time.Minute)
			c.Delay(leader, follower, time.Millisecond, 0)
			if hangs {
				c.HangDisk(follower)
			}
			acquired(t, near, "b", time.Hour)
			time.Sleep(time.Second)
			succeeds(t, first.Release(t.Context()))
			equal(t, "Acquire", <-done, nil)
			time.Sleep(ttl * 3 / 4)
			equal(t, "held", next.IsHeld(), true)
			take(t, near, "a")
			equal(t, "held when another has the lock", next.IsHeld(), false)
		})
	}
}

// hangsAtTheGrant holds the lock "a" for wait. It returns a follower whose disk hangs shortly before that ends.
func hangsAtTheGrant(t *testing.T, c *testcluster.Cluster, wait time.Duration) (follower int) {
	near, follower := c.ClientOn(c.Leader()), (c.Leader()+1)%3
	acquired(t, near, "a", wait)
	time.AfterFunc(wait-time.Second, func() {
		c.HangDisk(follower)
		_ = newHandle(t, near, "b").Acquire(t.Context(), time.Minute, false) // the write that hangs
	})
	return follower
}

// A wait for the default TTL gets its grant at a member that cannot read. The renewal that
// tells the end instead cannot always ask for what seems to be left.
func TestRenewalTellsTheEndOfADefaultTTLWhateverSeemsLeft(t *testing.T) {
	testsize.FullOnly(t)
	holds := func(t *testing.T, c *testcluster.Cluster, through client.RaftLockClient) {
		h := newHandle(t, through, "a")
		equal(t, "Acquire", h.Acquire(t.Context(), 0, true), nil)
		lock := h.Lock()
		left := lock != nil && lock.ExpiresAt.Sub(clientenv.Clock(h).Now()) > 10*time.Second
		equal(t, "held for over 10 s", left, true)
		take(t, c.ClientOn(c.Leader()), "a")
		equal(t, "held when another has the lock", h.IsHeld(), false)
	}
	t.Run("less than MinTTL", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3, testcluster.WithLimits(raftlock.Limits{MinTTL: 30 * time.Second}))
			holds(t, c, c.Node(hangsAtTheGrant(t, c, 5*time.Hour)).Client())
		})
	})
	t.Run("nothing", func(t *testing.T) { // over the network, the end counts from before the wait
		serve(t, func(t *testing.T, s *served) {
			only := addressOf(hangsAtTheGrant(t, s.Cluster, waitThatNeedsARead))
			dial := func(ctx context.Context, address string) (net.Conn, error) {
				if address != only {
					return nil, errors.New("no route")
				}
				return s.dialler(ctx, address)
			}
			remote := must[client.Client](t)(client.Dial(client.Config{
				Endpoints: []string{only}, DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
			}))
			defer remote.Close()
			holds(t, s.Cluster, remote)
		})
	})
	t.Run("too much", func(t *testing.T) { // the machine has slept
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3)
			m := newMachine(c.Node(hangsAtTheGrant(t, c, time.Minute)).Client())
			time.AfterFunc(time.Second, func() { m.sleep(time.Second) })
			holds(t, c, m)
		})
	})
	t.Run("many retries", func(t *testing.T) { // repeats of the read must not use up the grant
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3)
			through, patient := c.Node(hangsAtTheGrant(t, c, time.Minute)).Client(), client.DefaultRetryPolicy()
			patient.MaxRetries = 20
			through.SetRetryPolicy(patient)
			m := newMachine(through)
			time.AfterFunc(time.Second, func() { m.sleep(time.Second) })
			holds(t, c, m)
		})
	})
}

// sleepsAtItsQuestion is a client whose machine is suspended at its first renewal.
// The answer comes from after the suspend, as that of a repeated call does.
type sleepsAtItsQuestion struct {
	*testcluster.Client
	suspend time.Duration
	once    sync.Once
}

func (c *sleepsAtItsQuestion) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	c.once.Do(func() {
		c.Pause() // the call stands until the machine wakes
		time.AfterFunc(c.suspend, c.Wake)
	})
	return c.Client.Renew(ctx, req)
}

// After a suspend in the queue, a grant for the default TTL is renewed. A second suspend during
// that renewal must not count twice.
func TestSuspendDuringTheQuestionForAnEndCostsNoLock(t *testing.T) {
	const ttl = 30 * time.Second
	for name, suspend := range map[string]time.Duration{"long": 16 * time.Second, "short": 9 * time.Second} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, c *testcluster.Cluster) {
				acquired(t, c.Client(), "a", 2*ttl)
				own := &sleepsAtItsQuestion{Client: c.Client(), suspend: suspend}
				time.AfterFunc(time.Second, own.Pause)
				time.AfterFunc(2*time.Second, own.Wake)
				h := newHandle(t, own, "a")
				succeeds(t, h.Acquire(t.Context(), 0, true))
				time.Sleep(ttl - time.Second)
				equal(t, "held", h.IsHeld(), true)
				take(t, c.Client(), "a")
				equal(t, "held when another has the lock", h.IsHeld(), false)
			})
		})
	}
}

// A new grant is renewed after a suspend. The cluster is down during a second, long suspend.
// So the TTL is paused, and the renewal succeeds.
func TestSuspendDuringTheFirstRenewalCostsNoLock(t *testing.T) {
	const ttl = 30 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		acquired(t, c.Client(), "a", ttl)
		own := &sleepsAtItsQuestion{Client: c.Client(), suspend: 2 * ttl}
		time.AfterFunc(time.Second, own.Pause)
		time.AfterFunc(2*time.Second, own.Wake)
		time.AfterFunc(ttl+time.Second, func() { c.Pause(0) })
		time.AfterFunc(3*ttl-time.Second, func() { c.Resume(0) })
		held := mustHold(t, own, "a", client.WithTTL(ttl))
		time.Sleep(2 * ttl)
		equal(t, "Release", held.Release(t.Context()), nil)
	})
}

// After a wait of 20 s, a grant for the default TTL seems to have 10 s left. All or most of them
// pass in a suspend, while the first renewal fails. Another renewal finds the grant.
func TestSuspendDuringAFailedQuestionCostsNoLock(t *testing.T) {
	const wait = 20 * time.Second
	for _, suspend := range []time.Duration{9 * time.Second, 12 * time.Second} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			acquired(t, c.Client(), "a", wait)
			m := newMachine(c.Client())
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, err := m.RaftLockClient.Acquire(ctx, req)
				if err == nil {
					res.Lock.ExpiresAt = res.Lock.ExpiresAt.Add(-wait) // it counts from the call
					m.here(res.Lock)
				}
				return res, err
			})
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				m.onRenew(nil)
				m.sleep(suspend)
				return brokenRenewal(ctx, req)
			})
			h := newHandle(t, m, "a")
			succeeds(t, h.Acquire(t.Context(), 0, true))
			time.Sleep(10 * time.Second)
			equal(t, "held", h.IsHeld(), true)
			take(t, c.Client(), "a")
			equal(t, "held when another has the lock", h.IsHeld(), false)
		})
	}
}

// A suspend in the queue takes nothing from a grant, but hides most of it here. A slow renewal
// must not leave the handle with the rest.
func TestSuspendInTheQueueDoesNotShortenADefaultTTL(t *testing.T) {
	const write = 1500 * time.Millisecond
	for _, suspend := range []time.Duration{20 * time.Second, 28 * time.Second} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			acquired(t, c.Client(), "a", time.Minute)
			own := c.Client()
			m := newMachine(own)
			time.AfterFunc(time.Second, func() { m.sleep(suspend) })
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				select {
				case <-ctx.Done():
				case <-time.After(write):
				}
				res, err := own.Renew(ctx, req)
				m.here(res.Lock)
				return res, err
			})
			h := newHandle(t, m, "a")
			succeeds(t, h.Acquire(t.Context(), 0, true))
			time.Sleep(25 * time.Second)
			equal(t, "held after a suspend of "+suspend.String(), h.IsHeld(), true)
			take(t, c.Client(), "a")
			equal(t, "held when another has the lock", h.IsHeld(), false)
		})
	}
}

// Hours in the queue must not widen the margin of a default TTL, also if the disk is slow.
func TestLongWaitForTheDefaultTTLWithASlowDisk(t *testing.T) {
	const wait = 232 * time.Minute
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		first := acquired(t, c.Client(), "a", 2*wait)
		time.AfterFunc(wait, func() {
			c.DelayDisk(0, 500*time.Millisecond, 0)
			_ = first.Release(t.Context())
		})
		h := newHandle(t, c.Client(), "a")
		succeeds(t, h.Acquire(t.Context(), 0, true))
		time.Sleep(20 * time.Second)
		equal(t, "held", h.IsHeld(), true)
		take(t, c.Client(), "a")
		equal(t, "held when another has the lock", h.IsHeld(), false)
	})
}

// A client over the network reads the end of a grant after a wait. If its process was stopped under
// the grant, that read tells little. The handle must renew for the TTL, and not for that rest.
func TestPauseUnderANewGrantDoesNotShortenADefaultTTL(t *testing.T) {
	const wait, pause = 5 * time.Second, 10 * time.Second
	for name, end := range map[string]func(*testcluster.Client){"stopped": (*testcluster.Client).Resume, "suspended": (*testcluster.Client).Wake} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultTTL: pause}))
			acquired(t, c.Client(), "a", wait)
			remote := c.Dial(c.ClientConfig())
			time.AfterFunc(wait-time.Second, remote.Pause)
			time.AfterFunc(wait+pause-time.Second, func() { end(remote) })
			h := newHandle(t, remote, "a")
			succeeds(t, h.Acquire(t.Context(), 0, true))
			time.Sleep(pause / 2)
			equal(t, "held after it was "+name, h.IsHeld(), true)
			take(t, c.Client(), "a")
			equal(t, "held when another has the lock", h.IsHeld(), false)
		})
	}
}

// A follower reads the end of a grant after a wait, too. Its client in process must keep what the
// leader said first.
func TestPauseOfAFollowerUnderANewGrantDoesNotShortenADefaultTTL(t *testing.T) {
	const wait, ttl = 5 * time.Second, 10 * time.Second
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl}))
		follower := (c.Leader() + 1) % 3
		acquired(t, c.Client(), "a", wait)
		time.AfterFunc(wait-50*time.Millisecond, func() { c.Pause(follower) })
		time.AfterFunc(wait+ttl-time.Second, func() { c.Resume(follower) })
		h := newHandle(t, c.ClientOn(follower), "a")
		succeeds(t, h.Acquire(t.Context(), 0, true))
		time.Sleep(ttl / 2)
		equal(t, "held", h.IsHeld(), true)
		take(t, c.Client(), "a")
		equal(t, "held when another has the lock", h.IsHeld(), false)
	})
}

// raisingTTL is a wrapper that asks for an hour at least.
type raisingTTL struct {
	*testcluster.Client
	dropsRemaining bool
}

func (w raisingTTL) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	own := *req
	own.TTL = max(own.TTL, time.Hour)
	res, err := w.Client.Acquire(ctx, &own)
	if w.dropsRemaining {
		res.Remaining = 0
	}
	return res, err
}

// Clocks drift for as long as a grant lasts, whatever TTL the holder has asked for.
func TestMarginOfAGrantThatIsLongerThanItsTTL(t *testing.T) {
	for name, drops := range map[string]bool{"with Remaining": false, "without Remaining": true} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			slow := c.Client()
			slow.SkewRate(-400)
			h := newHandle(t, raisingTTL{slow, drops}, "a")
			equal(t, "Acquire", h.Acquire(t.Context(), time.Second, false), nil)
			next := newHandle(t, c.Client(), "a")
			equal(t, "the next Acquire", next.Acquire(t.Context(), time.Second, true), nil)
			equal(t, name+", held when another has the lock", h.IsHeld(), false)
		})
	}
}

// Without Remaining, the holder cannot tell a late answer from a wait. Clocks may have drifted
// during all of the call.
func TestMarginOfALongerGrantWhoseAnswerIsLate(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		slow := c.Client()
		slow.SkewRate(-400)
		h := newHandle(t, lateAnswer{raisingTTL{slow, true}, func() { time.Sleep(59 * time.Minute) }}, "a")
		equal(t, "Acquire", h.Acquire(t.Context(), time.Second, false), nil)
		next := newHandle(t, c.Client(), "a")
		equal(t, "the next Acquire", next.Acquire(t.Context(), time.Second, true), nil)
		equal(t, "held when another has the lock", h.IsHeld(), false)
	})
}

// lateAnswer calls delay before it returns a grant.
type lateAnswer struct {
	raisingTTL
	delay func()
}

func (w lateAnswer) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	defer w.delay()
	return w.raisingTTL.Acquire(ctx, req)
}

// After a wait, the end of a grant could not be read, and little seems to be left. The renewal that
// would tell the end fails. A repeat that hangs must leave the handle most of what it has.
func TestFailedFirstRenewalIsRepeated(t *testing.T) {
	for hangs, least := range map[bool]time.Duration{false: 25 * time.Second, true: 3 * time.Second} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, err := m.RaftLockClient.Acquire(ctx, req)
				if err == nil {
					res.Lock.ExpiresAt = time.Now().Add(5 * time.Second)
				}
				return res, err
			})
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				if m.onRenew(nil); hangs {
					m.onRenew(lostRenewal)
				}
				return brokenRenewal(ctx, req)
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			h := newHandle(t, m, "a")
			equal(t, "Acquire", h.Acquire(ctx, 0, true), nil)
			time.Sleep(least)
			equal(t, "IsHeld", h.IsHeld(), true)
		})
	}
}

// Only the cluster knows its default TTL and its default wait.

// The answer to the first attempt is lost, and its repeat finds little of the grant left.
func TestLateAnswerDoesNotShortenADefaultTTL(t *testing.T) {
	const ttl = 10 * time.Second
	for _, remote := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl}))
			m := newMachine(c.Client())
			if remote {
				m = newMachine(c.Dial(c.ClientConfig()))
			}
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				_, _ = m.RaftLockClient.Acquire(ctx, req)
				time.Sleep(ttl - time.Second)
				req.Attempt = 2
				return m.RaftLockClient.Acquire(ctx, req)
			})
			h := newHandle(t, m, "a")
			succeeds(t, h.Acquire(t.Context(), 0, false))
			equal(t, "what is left of the grant", time.Until(h.Lock().ExpiresAt).Round(time.Second), ttl)
		})
	}
}

// The connection breaks, and stays down until the wait has lost its place.
func TestRepeatedWaitLastsTheDefaultOfItsCluster(t *testing.T) {
	for _, wait := range []time.Duration{10 * time.Second, 90 * time.Second} {
		serve(t, func(t *testing.T, s *served) {
			holdForAnHour(t, s.Cluster)
			leader := s.Leader()
			var outage sync.WaitGroup
			defer outage.Wait()
			outage.Go(func() {
				time.Sleep(time.Second)
				s.at[addressOf(leader)].shut()
				time.Sleep(4 * time.Second)
				s.open(leader)
			})
			cl, policy := s.dial(leader), client.DefaultRetryPolicy()
			policy.MaxRetries = 10
			cl.SetRetryPolicy(policy)
			begun := time.Now()
			_, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", Wait: true})
			is(t, "the error", err, client.ErrTimeout)
			equal(t, "the length of the wait", time.Since(begun).Round(time.Second), wait)
		}, testcluster.WithLimits(raftlock.Limits{DefaultWait: wait}))
	}
}

// A follower tells its own default, but the leader's counts. They differ while a new one is rolled out.
func TestLongerDefaultOfAFollowerDoesNotExtendAGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 10 * time.Second
		m := newMachine(testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{DefaultTTL: ttl})).Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			report := callctx.OptionsOf(ctx).Report
			defer func() { report.TellHost(longerDefault{report.Host()}) }()
			return m.RaftLockClient.Acquire(ctx, req)
		})
		h := newHandle(t, m, "a")
		succeeds(t, h.Acquire(t.Context(), 0, false))
		equal(t, "what is left of the grant", time.Until(h.Lock().ExpiresAt).Round(time.Second), ttl)
	})
}

type longerDefault struct{ callctx.Host }

func (longerDefault) DefaultTTL() time.Duration { return time.Hour }
