package blackbox_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func startSet(t *testing.T, c client.RaftLockClient, opts ...client.HoldOption) *instance {
	return start(t, func(ctx context.Context, in *instance) error {
		return client.Do(ctx, c, "c", in.work, append(opts, client.And("b", "a"), client.WithTTL(shortTTL))...)
	})
}

func TestSetLeavesNothingBehind(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		take(t, cl, "c")
		gaveUp := func(what string, err, want error) {
			t.Helper()
			is(t, what, err, want)
			if !strings.Contains(fmt.Sprint(err), `lock "c"`) {
				t.Errorf("%s: the error does not name the lock: %v", what, err)
			}
			isFree(t, cl, "a")
			isFree(t, cl, "b")
			synctest.Wait()
			equal(t, what+": the number of waiters", info(t, cl, "c").WaiterCount, int32(0))
		}
		gaveUp("a refusal", startSet(t, cl, client.NoWait()).returns(), client.ErrLockHeld)
		gaveUp("a timeout", startSet(t, cl, client.WithWait(time.Second)).returns(), client.ErrTimeout)
		in := startSet(t, cl)
		in.waits(3 * shortTTL)
		if info(t, cl, "a").OwnerID == "" || info(t, cl, "b").OwnerID == "" {
			t.Error("it does not keep the locks before the one that it waits for")
		}
		in.cancel()
		gaveUp("a cancel", in.returns(), context.Canceled)
	})
}

func TestWaitIsForTheWholeSet(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		take(t, cl, "a")
		begun := take(t, cl, "c")
		in := startSet(t, cl, client.WithWait(4*time.Second))
		in.waits(3 * time.Second)
		force(t, cl, "a")
		equal(t, "the error", fmt.Sprint(in.returns()), `did not get lock "c" within 4s: held by another`)
		if took := time.Since(begun); took > 4*time.Second {
			t.Errorf("it took %v", took)
		}

		begun = time.Now()
		in = startSet(t, cl, client.WithWait(time.Second))
		cl.Cut()
		is(t, "without a cluster", in.returns(), client.ErrTimeout)
		equal(t, "the time that it took", time.Since(begun), time.Second)
		cl.Mend()
		time.Sleep(time.Second)
		isFree(t, cl, "a")
	})
}

func TestLossOfOneOfASet(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		for _, lost := range []string{"a", "b", "c"} {
			in := startSet(t, cl)
			term := in.works()
			force(t, cl, lost)
			in.waits(3 * shortTTL)
			is(t, "the cause", context.Cause(term.ctx), client.ErrLockLost)
			for _, lock := range []string{"a", "b", "c"} {
				equal(t, "whether "+lock+" is held", info(t, cl, lock).OwnerID != "", lock != lost)
			}
			term.result <- nil
			is(t, "the result", in.returns(), client.ErrLockLost)
			for _, lock := range []string{"a", "b", "c"} {
				isFree(t, cl, lock)
			}
		}
	})
}

func TestSetThatLosesALockWhileItWaits(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		begun := take(t, cl, "c")
		in := startSet(t, cl)
		force(t, cl, "a")
		is(t, "the result", in.returns(), client.ErrLockLost)
		equal(t, "the time until it noticed", time.Since(begun), shortTTL/3)
		isFree(t, cl, "b")
	})
}

func TestTokenOfASet(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		h := mustHold(t, cl, "a", client.And("b"))
		equal(t, "the token", h.Token(), info(t, cl, "b").Version)
		equal(t, "the token of its own grant", h.Lock().Version, info(t, cl, "a").Version)
		equal(t, "the floor", h.Lock().Floor, h.Token())
		equal(t, "the release", h.Release(t.Context()), nil)

		// The set has "a" and waits for "c". Before it could notice, "a" goes to another
		// client, with a token below the one that "c" will get.
		take(t, cl, "c")
		in := startSet(t, cl)
		force(t, cl, "a")
		take(t, cl, "a")
		force(t, cl, "c")
		is(t, "the result", in.returns(), client.ErrLockLost)
		isFree(t, cl, "b")
		isFree(t, cl, "c")
	})
}

func TestSetRefuses(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		c.RequireReleased()
		m := newMachine(c.Client())
		h := mustHold(t, m, "b", client.NoWait(), client.And("a", "b"), client.And(), client.And("a"))
		acquires, _, _ := m.calls()
		equal(t, "the number of calls for two names", len(acquires), 2)
		equal(t, "the release", h.Release(t.Context()), nil)
		_, err := client.Hold(t.Context(), m, "a", client.And("b\n"))
		is(t, "a bad name", err, client.ErrInvalidArgument)
	})
}

func TestHoldWithoutACluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithGRPC())
		clients := []client.Client{c.Client(), c.Dial(c.ClientConfig())}
		c.Crash(0)
		for _, cl := range clients {
			is(t, "the result", startSet(t, cl).returns(), client.ErrUnavailable)
			_, err := client.Hold(t.Context(), cl, "a")
			is(t, "the result", err, client.ErrUnavailable)
		}
	})
}

func TestHoldWaitsLongerThanOneCallMay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cl := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{MaxWait: time.Second, DefaultWait: time.Second})).Client()
		limited, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, ctx := range []context.Context{t.Context(), limited} {
			first := mustHold(t, cl, "a")
			time.AfterFunc(5*time.Second, func() { _ = first.Release(ctx) })
			second, err := client.Hold(ctx, cl, "a")
			if err != nil {
				t.Fatal(err)
			}
			equal(t, "the release", second.Release(ctx), nil)
		}
	})
}

// The set fails early, and not by a timeout. Then the release of its other locks gets no answer.
func TestRefusedSetIsGivenUpInTime(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRelease(lostRelease)
		begun := take(t, m, "c")
		in := startSet(t, m, client.WithWait(shortTTL/2))
		force(t, c.Client(), "a")
		is(t, "the result", in.returns(), client.ErrLockLost)
		if took := time.Since(begun); took > shortTTL/2+500*time.Millisecond {
			t.Errorf("it took %v", took)
		}
		m.mendAndDrain()
	})
}

// The set has "a" and "b", and waits for "c". Both expire in an outage. Without a leader their
// TTLs are paused, so Hold must also release them: the wait ends before they would expire.
func TestSetWithWaitOutlastsAnOutage(t *testing.T) {
	for within, want := range map[time.Duration]error{50 * time.Second: nil, 40 * time.Second: client.ErrTimeout} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3)
			cl := c.Client()
			other := mustHold(t, cl, "c", client.WithTTL(time.Hour))
			time.AfterFunc(time.Second, func() { c.Partition() })
			time.AfterFunc(42*time.Second, func() {
				c.Heal()
				_ = other.Release(t.Context())
			})
			begun := time.Now()
			h, err := client.Hold(t.Context(), cl, "c", client.And("a", "b"), client.WithTTL(20*time.Second), client.WithWait(within))
			if took := time.Since(begun); !errors.Is(err, want) || took > within {
				t.Fatalf("with a wait of %v: %v after %v", within, err, took)
			}
			if err == nil {
				equal(t, "the token", h.Token(), info(t, cl, "c").Version)
				equal(t, "the release", h.Release(t.Context()), nil)
			}
		})
	}
}

// Each attempt loses its first lock at once. Hold pauses between them, and stops with ctx.
func TestSetThatStartsOverPausesAndEndsWithItsContext(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		take(t, c.Client(), "b")
		m.onRenew(brokenRenewal)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		begun := time.Now()
		_, err := client.Hold(ctx, m, "a", client.And("b"), client.WithTTL(100*time.Millisecond), client.WithWait(time.Hour))
		is(t, "the error", err, context.Canceled)
		equal(t, "the time that it took", time.Since(begun), time.Second)
		if acquires, _, _ := m.calls(); len(acquires) > 30 {
			t.Errorf("%d calls of Acquire in a second", len(acquires))
		}
		isFree(t, m, "a")
	})
}

// The pause before a set starts over ends together with WithWait. The order of the two timers
// varies, so the test has several rounds.
func TestSetThatStartsOverAtItsDeadlineReturnsInTime(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		const within = 1050 * time.Millisecond // "a" ends here after 950 ms, and the pause takes 100 ms
		m := newMachine(c.Client())
		must[*client.AcquireResult](t)(c.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "another", TTL: time.Hour}))
		for range 20 {
			m.onRenew(brokenRenewal)
			m.onRelease(lostRelease)
			begun := time.Now()
			_, err := client.Hold(t.Context(), m, "a", client.And("b"), client.WithTTL(time.Second), client.WithWait(within))
			is(t, "the error", err, client.ErrTimeout)
			if took := time.Since(begun); took > within+500*time.Millisecond {
				t.Errorf("it took %v", took)
			}
			m.mendAndDrain()
		}
	})
}

// The grant of the last lock comes late. The machine then sleeps while the set confirms the
// first lock, and only that one outlasts the sleep.
func TestSetWhoseLastLockExpiresInASleepIsNotHandedOver(t *testing.T) {
	const ttl = 30 * time.Second
	for _, within := range []time.Duration{0, time.Minute} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			var late, granted atomic.Bool
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, err := m.RaftLockClient.Acquire(ctx, req)
				if req.LockID == "b" && !late.Swap(true) {
					time.Sleep(ttl / 2)
					granted.Store(true)
				}
				return res, err
			})
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				if req.LockID == "b" {
					return brokenRenewal(ctx, req)
				}
				res, err := m.RaftLockClient.Renew(ctx, req)
				if granted.Swap(false) {
					m.sleep(ttl * 6 / 10)
				}
				return res, err
			})
			opts, want := []client.HoldOption{client.And("b")}, client.ErrLockLost
			if within != 0 {
				opts, want = append(opts, client.WithWait(within)), nil
			}
			err := client.Do(t.Context(), m, "a", func(ctx context.Context, _ int64) error {
				equal(t, "the cause at the start of the work", context.Cause(ctx), nil)
				return nil
			}, opts...)
			if !errors.Is(err, want) {
				t.Errorf("with a wait of %v: %v", within, err)
			}
		})
	}
}
