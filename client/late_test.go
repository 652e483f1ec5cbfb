package client_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/clock"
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

// Renewals time out while the holder is cut off. A pause after each would use up the time that
// the last one needs for its commit.
func TestHoldOutlastsACutBesideSlowDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		for i := range 3 {
			c.DelayDisk(i, 30*time.Millisecond, 0)
		}
		holder := c.Client()
		err := client.Do(t.Context(), holder, "a", func(context.Context, int64) error {
			time.Sleep(330 * time.Millisecond) // just before the first renewal
			holder.Cut()
			time.Sleep(490 * time.Millisecond)
			holder.Mend()
			time.Sleep(time.Second)
			return nil
		}, client.WithTTL(time.Second))
		if err != nil {
			t.Error(err)
		}
	})
}

// A deposed leader learns that its renewal was committed, but cannot tell the new end.
func TestRenewalWithoutItsEndIsUnknown(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", time.Second)
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			res, err := m.RaftLockClient.Renew(ctx, req)
			res.Lock.ExpiresAt = time.Now() // as a member answers then
			return res, err
		})
		is(t, "the renewal", handle.Renew(t.Context(), time.Hour), client.ErrOutcomeUnknown)
		equal(t, "IsHeld", handle.IsHeld(), true)
		time.Sleep(time.Second)
		synctest.Wait()
		isFree(t, m, "a")
	})
}

// A member gives a call up after its RequestTimeout.
func TestWithWaitOutlastsTheTimeoutsOfItsCalls(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.ClientOn(c.Leader())
		cl.SetRetryPolicy(client.RetryPolicy{})
		c.HangDisk(0)
		time.AfterFunc(35*time.Second, func() { c.MendDisk(0) })
		err := client.Do(t.Context(), cl, "a", func(context.Context, int64) error { return nil }, client.WithWait(time.Minute))
		equal(t, "the error", err, nil)
	})
}

// The grant comes and goes while the answers are lost. The table then refuses its RequestID.
func TestWithWaitOutlastsAGrantThatItNeverHeardOf(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		cl.DropAnswers()
		time.AfterFunc(5*time.Second, cl.Mend)
		err := client.Do(t.Context(), cl, "a", func(context.Context, int64) error { return nil }, client.WithWait(time.Minute), client.WithTTL(3*time.Second))
		equal(t, "the error", err, nil)
	})
}

// The same without WithWait. Here the client's retries outlast the grant.
func TestWaitsOutlastAGrantThatTheyNeverHeardOf(t *testing.T) {
	const ttl = 200 * time.Millisecond
	work := func(context.Context, int64) error { return nil }
	for name, wait := range map[string]func(context.Context, client.Client) error{
		"Do": func(ctx context.Context, c client.Client) error {
			return client.Do(ctx, c, "a", work, client.WithTTL(ttl))
		},
		"Do with a deadline": func(ctx context.Context, c client.Client) error {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			return client.Do(ctx, c, "a", work, client.WithTTL(ttl))
		},
		"RunWithLock": func(ctx context.Context, c client.Client) error {
			return client.RunWithLock(ctx, c, "a", "me", ttl, ttl/3, func(context.Context) error { return nil })
		},
	} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			cl := c.Client()
			cl.DropAnswers()
			time.AfterFunc(500*time.Millisecond, cl.Mend)
			equal(t, "the error of "+name, wait(t.Context(), cl), nil)
		})
	}
}

// grantAtFollower returns a client in process at a follower, and releases the lock "l" in a
// second. A wait of that client gets the grant, and then reads its end. That is when then runs.
func (s *served) grantAtFollower(then func()) client.Client {
	time.Sleep(2 * time.Second) // a new cluster begins with the oldest format
	held, leader := s.holdLock(), s.Leader()
	follower := (leader + 1) % 3
	s.Delay(leader, follower, 20*time.Millisecond, 0)
	c, holder := s.Node(follower).Client(), s.Node(leader).Client()
	time.AfterFunc(time.Second, func() {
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
		_, err := c.Acquire(ctx, &client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: "r", Wait: true, TTL: time.Hour})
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
		req := &client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: "r", Wait: true, TTL: time.Hour}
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
	time.Sleep(2 * time.Second) // a new cluster begins with the oldest format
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

// The outage outlasts the retries of that renewal. It says nothing about the grant.
func TestWithWaitOutlastsAnOutageAtItsGrant(t *testing.T) {
	const ttl = 2 * time.Second
	serve(t, func(t *testing.T, s *served) {
		err := client.Do(t.Context(), s.leaderlessAtTheGrant(time.Minute), "l", workFor(ttl), client.WithTTL(ttl), client.WithWait(5*time.Minute))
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

// A grant has 3 s left, and its renewal fails. WithWait goes on, whenever and however it failed.
func TestWithWaitOutlastsAFailedRenewalOfItsGrant(t *testing.T) {
	for after, failure := range map[time.Duration]error{
		2950 * time.Millisecond: client.ErrUnavailable, // between the local end and the end
		4 * time.Second:         client.ErrTimeout,     // it found no connection, so its outcome is known
	} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(&lateOnce{RaftLockClient: c.Client(), then: func() { time.Sleep(7 * time.Second) }})
			m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
				m.onRenew(nil)
				time.Sleep(after)
				return nil, failure
			})
			err := client.Do(t.Context(), m, "l", workFor(0), client.WithTTL(10*time.Second), client.WithWait(time.Minute))
			equal(t, "the error after "+after.String(), err, nil)
		})
	}
}

// The outage pauses the TTL of the grant that was given up. The wait must not stand behind it.
func TestWithWaitDoesNotWaitForItsOwnGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.leaderlessAtTheGrant(time.Minute)
		err := client.Do(t.Context(), c, "l", workFor(0), client.WithTTL(9*time.Second), client.WithWait(77*time.Second))
		equal(t, "the error", err, nil)
	})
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

// The machine sleeps in the queue, and its deadline stands still. So the cluster ends the wait
// long before that deadline. The lock is free in between.
func TestWaitWithADeadlineQueuesAgainAfterASleep(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		acquired(t, c.Client(), "l", 90*time.Second)
		m := newMachine(c.Client())
		time.AfterFunc(time.Second, func() { m.sleep(55 * time.Second) })
		ctx, cancel := m.Clock().WithTimeout(t.Context(), time.Minute)
		defer cancel()
		equal(t, "the error", client.Do(ctx, m, "l", workFor(0)), nil)
	})
}

// A call finds no connection in its time, so its outcome is known. That is the renewal of a
// grant after a sleep, or the Acquire itself.
func TestWithWaitOutlastsATimeoutOfKnownOutcome(t *testing.T) {
	timeout := client.NewClientError("call", client.ErrTimeout, pb.ErrorCode_TIMEOUT, map[string]string{"outcome": "not_proposed"})
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		late := &lateOnce{RaftLockClient: c.Client()}
		m := newMachine(late)
		late.then = func() { m.sleep(time.Second) }
		m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
			m.mend()
			return nil, timeout
		})
		equal(t, "the error after a renewal", client.Do(t.Context(), m, "l", workFor(0), client.WithWait(time.Hour)), nil)
		m.onAcquire(func(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
			m.mend()
			return nil, timeout
		})
		equal(t, "the error after an Acquire", client.Do(t.Context(), m, "l", workFor(0), client.WithWait(time.Hour)), nil)
	})
}

// A grant whose answer was late has less left. Its first renewal must not wait for a third of that.
func TestHoldWhoseGrantCameLateOutlastsACut(t *testing.T) {
	const ttl = 2 * time.Second
	for cut := time.Duration(0); cut < ttl/4; cut += ttl / 20 {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			holder := c.Client()
			m := newMachine(holder)
			m.mu.acquire = func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				defer time.Sleep(ttl * 59 / 100)
				return holder.Acquire(ctx, req)
			}
			h := mustHold(t, m, "a", client.WithTTL(ttl))
			c.DelayDisk(0, ttl/21, 0)
			time.Sleep(cut)
			holder.Cut()
			time.Sleep(ttl / 4)
			holder.Mend()
			time.Sleep(ttl)
			if err := h.Release(t.Context()); err != nil {
				t.Errorf("cut off after %v: %v", cut, err)
			}
		})
	}
}

// A renewal that has waited for a leader counts from before that. If the next one counted from
// the answer, too little would be left for another election.
func TestHoldIsRenewedEveryThirdAlthoughAnswersAreLate(t *testing.T) {
	const ttl = 9 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			defer time.Sleep(ttl / 5)
			return m.RaftLockClient.Renew(ctx, req)
		})
		begun := time.Now()
		h := mustHold(t, m, "a", client.WithTTL(ttl))
		time.Sleep(2*ttl - time.Second)
		_, renewals, _ := m.calls()
		equal(t, "the number of renewals", len(renewals), 5)
		for i, at := range renewals {
			equal(t, "a renewal's time", at.Sub(begun), time.Duration(i+1)*ttl/3)
		}
		is(t, "Release", h.Release(t.Context()), nil)
		time.Sleep(ttl) // an answer may be on its way
	})
}

// renewingWays are the functions that renew a lock while they call work.
func renewingWays(ttl time.Duration) map[string]func(context.Context, client.RaftLockClient, func(context.Context, int64) error) error {
	return map[string]func(context.Context, client.RaftLockClient, func(context.Context, int64) error) error{
		"Do": func(ctx context.Context, c client.RaftLockClient, work func(context.Context, int64) error) error {
			return client.Do(ctx, c, "a", work, client.WithTTL(ttl))
		},
		"RunWithLock": func(ctx context.Context, c client.RaftLockClient, work func(context.Context, int64) error) error {
			return client.RunWithLock(ctx, c, "a", "me", ttl, ttl/3, func(ctx context.Context) error { return work(ctx, 0) })
		},
	}
}

// A follower and a client over the network both count from when they sent the call. So a grant
// lacks the time of its call up to three times. Two thirds must still be left at each renewal.
func TestRenewalsMakeUpForWhatASlowGrantLacks(t *testing.T) {
	const ttl, took = 9 * time.Second, 900 * time.Millisecond
	for name, hold := range renewingWays(ttl) {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			var end time.Time
			delay := func(lock *client.Lock) {
				lock.ExpiresAt = lock.ExpiresAt.Add(-2 * took)
				end = lock.ExpiresAt
				time.Sleep(took)
			}
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, err := m.RaftLockClient.Acquire(ctx, req)
				delay(res.Lock)
				return res, err
			})
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				if left := time.Until(end); left < ttl/3*2-ttl/100 {
					t.Errorf("%s renews with %v left", name, left)
				}
				res, err := m.RaftLockClient.Renew(ctx, req)
				if err == nil {
					delay(res.Lock)
				}
				return res, err
			})
			equal(t, "the error of "+name, hold(t.Context(), m, workFor(2*ttl)), nil)
			time.Sleep(ttl) // an answer may be on its way
		})
	}
}

// The interval counts from the call, not from its answer.
func TestAutoRenewerKeepsItsIntervalAlthoughAnswersAreLate(t *testing.T) {
	const ttl = 9 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			defer time.Sleep(ttl / 5)
			return m.RaftLockClient.Renew(ctx, req)
		})
		begun := time.Now()
		r := newRenewer(t, acquired(t, m, "a", ttl), ttl/3, ttl)
		r.Start(t.Context())
		time.Sleep(2*ttl - time.Second)
		equal(t, "Stop", r.Stop(t.Context()), nil)
		_, renewals, _ := m.calls()
		equal(t, "the number of renewals", len(renewals), 5)
		for i, at := range renewals {
			if due := time.Duration(i+1) * ttl / 3; at.Sub(begun) > due {
				t.Errorf("a renewal came after %v, and was due after %v", at.Sub(begun), due)
			}
		}
	})
}

// outageAtNextRenewal lets an outage of a quarter of the TTL begin with the next renewal.
// After it, writes are nearly as slow as WithTTL allows.
func outageAtNextRenewal(m *machine, ttl time.Duration) {
	over := sync.OnceValue(func() time.Time { return time.Now().Add(ttl / 4) })
	m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
		if time.Now().Before(over()) {
			return nil, client.ErrUnavailable
		}
		defer time.Sleep(ttl / 31)
		res, err := m.RaftLockClient.Renew(ctx, req)
		if err == nil {
			m.here(res.Lock)
		}
		return res, err
	})
}

// With WithWait, a swift call can return the grant of an earlier call whose answer was lost.
func TestRenewalMakesUpForALostAnswerOfAcquire(t *testing.T) {
	const ttl = 10 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			m.onAcquire(nil)
			_, err := m.RaftLockClient.Acquire(ctx, req)
			equal(t, "the first Acquire", err, nil)
			time.Sleep(ttl / 10 * 6)
			return nil, errors.Join(client.ErrUnavailable, client.ErrOutcomeUnknown)
		})
		outageAtNextRenewal(m, ttl)
		equal(t, "the error of Do", client.Do(t.Context(), m, "a", workFor(ttl), client.WithTTL(ttl), client.WithWait(time.Minute)), nil)
		time.Sleep(ttl) // an answer may be on its way
	})
}

// The monotonic clock does not show how long such a renewal took.
func TestRenewalMakesUpForASuspendDuringTheLastOne(t *testing.T) {
	const ttl = 10 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			outageAtNextRenewal(m, ttl)
			res, err := m.RaftLockClient.Renew(ctx, req)
			m.here(res.Lock)
			m.warp.Pause()
			time.Sleep(ttl / 10 * 6)
			m.warp.Wake()
			return res, err
		})
		equal(t, "the error of Do", client.Do(t.Context(), m, "a", workFor(2*ttl), client.WithTTL(ttl)), nil)
		time.Sleep(ttl) // an answer may be on its way
	})
}

// How long a handle has waited for an earlier grant says nothing about its next one.
func TestAutoRenewerIgnoresTheCallOfAnEarlierGrant(t *testing.T) {
	const ttl = 9 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		acquired(t, c.Client(), "a", ttl)
		h := newHandle(t, c.Client(), "a")
		equal(t, "the wait", h.Acquire(t.Context(), ttl, true), nil)
		equal(t, "Release", h.Release(t.Context()), nil)
		r := newRenewer(t, h, ttl/3, ttl)
		r.Start(t.Context())
		synctest.Wait()
		equal(t, "Acquire", h.Acquire(t.Context(), ttl, false), nil)
		time.Sleep(2 * ttl)
		equal(t, "IsHeld", h.IsHeld(), true)
		equal(t, "Stop", r.Stop(t.Context()), nil)
	})
}

// A renewal can wait for several writes. After an outage, each attempt has less time than
// that. A client in process has no endpoints whose timeouts would start a patient renewal.
func TestHolderInProcessWithSlowWritesOutlastsAnOutage(t *testing.T) {
	const ttl, write = 2 * time.Second, 2 * time.Second / 31
	for name, hold := range renewingWays(ttl) {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			from := time.Now().Add(ttl/3 + 3*write) // just before the first answer
			until := from.Add(ttl / 4)
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				took := 3*write + write/2
				if time.Now().Before(until) { // the call is made again after the outage
					took += time.Until(until) + client.DefaultRetryPolicy().InitialBackoff
				}
				select {
				case <-time.After(took):
					return m.RaftLockClient.Renew(ctx, req)
				case <-ctx.Done():
					return nil, errors.Join(client.ErrTimeout, client.ErrOutcomeUnknown, ctx.Err())
				}
			})
			equal(t, "the error of "+name, hold(t.Context(), m, workFor(2*ttl)), nil)
		})
	}
}

// A grant that comes after Start may have less left than the interval, too.
func TestAutoRenewerSeesAGrantThatComesAfterItsStart(t *testing.T) {
	const ttl = 9 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		h := newHandle(t, c.Client(), "a")
		r := newRenewer(t, h, ttl/3, ttl)
		r.Start(t.Context())
		for _, which := range []string{"first", "second"} {
			synctest.Wait()
			equal(t, "Acquire", h.Acquire(t.Context(), time.Second, false), nil)
			time.Sleep(2 * time.Second)
			equal(t, "IsHeld for the "+which+" grant", h.IsHeld(), true)
			equal(t, "Release", h.Release(t.Context()), nil)
		}
		equal(t, "Stop", r.Stop(t.Context()), nil)
	})
}

// A holder stops early by 1 % of its grant. A renewer that starts late must know that end.
func TestAutoRenewerThatStartsNearTheEndOfALongGrant(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		h := newHandle(t, c.Client(), "a")
		equal(t, "Acquire", h.Acquire(t.Context(), time.Hour, false), nil)
		time.Sleep(time.Hour - 45*time.Second) // the holder has 9 s left
		r := newRenewer(t, h, 10*time.Second, 30*time.Second)
		r.Start(t.Context())
		time.Sleep(time.Minute)
		equal(t, "Stop", r.Stop(t.Context()), nil)
	})
}

// A renewal that leaves ExpiresAt as it is still moves the holder's end: its margin shrinks.
func TestAutoRenewerKeepsItsIntervalUnderALongerGrant(t *testing.T) {
	const first, ttl, interval = 1000 * time.Second, 6 * time.Second, 2 * time.Second
	for name, wrap := range map[string]func(client.LockHandle) client.LockHandle{
		"a handle":         func(h client.LockHandle) client.LockHandle { return h },
		"a wrapped handle": func(h client.LockHandle) client.LockHandle { return struct{ client.LockHandle }{h} },
	} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			own := c.Client()
			m := newMachine(own)
			var renewals atomic.Int32
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				renewals.Add(1)
				time.Sleep(time.Millisecond)
				return m.RaftLockClient.Renew(ctx, req)
			})
			h := newHandle(t, m, "a")
			equal(t, "Acquire", h.Acquire(t.Context(), first, false), nil)
			r := newRenewer(t, wrap(h), interval, ttl)
			r.Start(t.Context())
			synctest.Wait()
			own.Pause() // saves hundreds of renewals
			time.Sleep(first - 4*ttl)
			own.Resume()
			time.Sleep(5 * ttl)
			equal(t, "Stop", r.Stop(t.Context()), nil)
			if got, most := renewals.Load(), int32(6*ttl/interval); got > most {
				t.Errorf("%s was renewed %d times, want at most %d", name, got, most)
			}
		})
	}
}

// A suspend leaves less time for a repeat than a quarter of the interval.
func TestHoldRepeatsAFailedRenewalAfterASuspend(t *testing.T) {
	const ttl = 30 * time.Second
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		own := c.Client()
		m := &failsOnce{Client: own}
		held := mustHold(t, m, "a", client.WithTTL(ttl))
		own.Pause()
		time.Sleep(ttl - time.Second)
		own.Wake()
		equal(t, "Err after the suspend", held.Err(), nil)
		time.Sleep(ttl)
		equal(t, "Release", held.Release(t.Context()), nil)
	})
}

// failsOnce is a client whose first renewal fails.
type failsOnce struct {
	*testcluster.Client
	failed atomic.Bool
}

func (c *failsOnce) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	if !c.failed.Swap(true) {
		return nil, client.ErrUnavailable
	}
	return c.Client.Renew(ctx, req)
}

// A grant may lack a little of the TTL for other reasons than a slow call. After a long
// interval, that little is all the time for the renewal.
func TestAutoRenewerMakesUpForWhatItsFirstGrantLacks(t *testing.T) {
	const ttl, interval, lack, call = 30 * time.Second, 27 * time.Second, 2500 * time.Millisecond, 300 * time.Millisecond
	for name, tc := range map[string]struct{ first, late time.Duration }{
		"a shorter grant": {ttl - lack, 0},
		"a late start":    {ttl, lack},
	} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				time.Sleep(call)
				return m.RaftLockClient.Renew(ctx, req)
			})
			h := acquired(t, m, "a", tc.first)
			time.Sleep(tc.late)
			r := newRenewer(t, h, interval, ttl)
			r.Start(t.Context())
			time.Sleep(2 * ttl)
			equal(t, "Stop after "+name, r.Stop(t.Context()), nil)
		})
	}
}

// A handle of the user's does not tell of its next grant, and may not tell when a grant ends.
// The bound of two thirds holds for it, too.
func TestAutoRenewerBoundsItsIntervalWithoutAKnownEnd(t *testing.T) {
	const ttl, interval = 30 * time.Second, 29900 * time.Millisecond
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		h := endless{newHandle(t, c.Client(), "a")}
		r := newRenewer(t, h, interval, ttl)
		r.Start(t.Context())
		synctest.Wait()
		equal(t, "Acquire", h.Acquire(t.Context(), ttl, false), nil)
		time.Sleep(2 * ttl)
		equal(t, "Stop", r.Stop(t.Context()), nil)
	})
}

// endless is a handle that does not tell when its grant ends.
type endless struct{ client.LockHandle }

func (h endless) Lock() *client.Lock {
	lock := h.LockHandle.Lock()
	if lock != nil {
		lock.ExpiresAt = time.Time{}
	}
	return lock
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

// A wrapped handle does not tell of its next grant. That may be for ttl, however long the last one was.
func TestAutoRenewerOfAWrappedHandleExpectsAShorterGrant(t *testing.T) {
	const ttl, interval = 30 * time.Second, 29900 * time.Millisecond
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		h := struct{ client.LockHandle }{acquired(t, c.Client(), "a", time.Hour)}
		r := newRenewer(t, h, interval, ttl)
		r.Start(t.Context())
		synctest.Wait()
		equal(t, "Release", h.Release(t.Context()), nil)
		equal(t, "Acquire", h.Acquire(t.Context(), ttl, false), nil)
		time.Sleep(2 * ttl)
		equal(t, "Stop", r.Stop(t.Context()), nil)
	})
}

// The usual pause of a second would last beyond the holder's end.
func TestAutoRenewerPausesLessNearTheEnd(t *testing.T) {
	const ttl, outage = 30 * time.Second, 29300 * time.Millisecond
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h, begun := acquired(t, m, "a", ttl), time.Now()
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			if time.Since(begun) < outage {
				return nil, client.ErrUnavailable
			}
			return m.RaftLockClient.Renew(ctx, req)
		})
		r := newRenewer(t, h, ttl/3, ttl)
		r.Start(t.Context())
		time.Sleep(2 * ttl)
		equal(t, "Stop", r.Stop(t.Context()), nil)
	})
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
	holds := func(t *testing.T, c *testcluster.Cluster, through client.RaftLockClient) {
		h := newHandle(t, through, "a")
		equal(t, "Acquire", h.Acquire(t.Context(), 0, true), nil)
		lock := h.Lock()
		left := lock != nil && lock.ExpiresAt.Sub(clock.Of(h).Now()) > 10*time.Second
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
			only := addressOf(hangsAtTheGrant(t, s.Cluster, time.Minute))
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
