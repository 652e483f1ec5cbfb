package blackbox_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func newRenewer(t *testing.T, h client.LockHandle, interval, ttl time.Duration, opts ...client.AutoRenewerOption) client.AutoRenewer {
	t.Helper()
	r, err := client.NewAutoRenewer(h, interval, ttl, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// A renewer renews every interval until it is stopped, and has no error then.
func TestAutoRenewer(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", 10*time.Second)
		begun := time.Now()
		r := newRenewer(t, h, 3*time.Second, 10*time.Second)
		time.Sleep(time.Second)
		for range 3 { // the others start nothing
			r.Start(t.Context())
		}
		time.Sleep(61 * time.Second)
		_, renewals, _ := m.calls()
		equal(t, "the number of renewals", len(renewals), 20)
		for i, at := range renewals {
			equal(t, "a renewal's time", at.Sub(begun), time.Second+time.Duration(i+1)*3*time.Second)
		}
		equal(t, "Err while it runs", r.Err(), nil)
		equal(t, "Done while it runs", isClosed(r.Done()), false)
		for range 2 {
			equal(t, "Stop", r.Stop(t.Context()), nil)
		}
		equal(t, "Err", r.Err(), nil)
		equal(t, "Done", isClosed(r.Done()), true)
		equal(t, "the handle after Stop", h.IsHeld(), true)
		time.Sleep(5 * time.Second)
		_, later, _ := m.calls()
		equal(t, "the number of renewals later", len(later), len(renewals))
	})
}

// The end of the run context ends a renewer, without an error, also beside a
// call that hangs.
func TestAutoRenewerEndsWithItsContext(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			h := acquired(t, m, "a", 10*time.Second)
			r := newRenewer(t, h, 3*time.Second, 10*time.Second)
			ctx, cancel := context.WithCancel(t.Context())
			r.Start(ctx)
			if hangs {
				m.cut()
			}
			time.Sleep(4 * time.Second)
			cancel()
			<-r.Done()
			equal(t, "Err", r.Err(), nil)
			equal(t, "Stop", r.Stop(ctx), nil)
			equal(t, "the handle", h.IsHeld(), true)
		})
	}
}

// Stop comes before Start, and then there is nothing to start.
func TestAutoRenewerStoppedBeforeStart(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		r := newRenewer(t, acquired(t, m, "a", 10*time.Second), time.Second, 10*time.Second)
		equal(t, "Stop", r.Stop(t.Context()), nil)
		<-r.Done()
		r.Start(t.Context())
		time.Sleep(5 * time.Second)
		if _, renewals, _ := m.calls(); len(renewals) != 0 {
			t.Error("it renews")
		}
	})
}

// Stop waits for the renewer's end, or for its own context.
func TestStopIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		r := newRenewer(t, acquired(t, m, "a", time.Minute), time.Second, time.Minute)
		stuck := make(chan struct{})
		m.onRenew(func(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
			<-stuck // a client that ignores its context
			return &client.RenewResult{}, unknown(ctx.Err())
		})
		r.Start(t.Context())
		time.Sleep(2 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		is(t, "Stop", r.Stop(ctx), context.DeadlineExceeded)
		close(stuck)
		<-r.Done()
		equal(t, "Stop later", r.Stop(ctx), nil)
	})
}

// A renewal that fails is tried again for as long as the grant lasts, and then
// the lock is lost.
func TestAutoRenewerRetries(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", 10*time.Second)
		begun := time.Now()
		r := newRenewer(t, h, 3*time.Second, 10*time.Second)
		r.Start(t.Context())
		m.onRenew(brokenRenewal)
		time.Sleep(9 * time.Second)
		m.onRenew(nil)
		time.Sleep(9 * time.Second)
		equal(t, "the handle after an outage", h.IsHeld(), true)
		equal(t, "Err after an outage", r.Err(), nil)

		m.cut()
		cut := time.Now()
		<-r.Done()
		within := time.Since(cut)
		if within < 6900*time.Millisecond || within > 9900*time.Millisecond {
			t.Errorf("lost %v after the cut", within)
		}
		is(t, "Err", r.Err(), client.ErrLockLost)
		is(t, "Stop", r.Stop(t.Context()), client.ErrLockLost)
		equal(t, "the handle", h.IsHeld(), false)
		_, renewals, _ := m.calls()
		if len(renewals) < 10 {
			t.Errorf("%d renewals in %v", len(renewals), time.Since(begun))
		}
		m.mend()
		time.Sleep(10 * time.Second)
	})
}

// A lock that is lost shows at its local end, not at the next renewal.
func TestAutoRenewerNoticesTheEnd(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		begun := time.Now()
		r := newRenewer(t, acquired(t, m, "a", 10*time.Second), time.Hour, 2*time.Hour)
		m.onRenew(lostRenewal)
		r.Start(t.Context())
		<-r.Done()
		equal(t, "the end", time.Since(begun), 9900*time.Millisecond)
		is(t, "Err", r.Err(), client.ErrLockLost)
	})
}

// A lock that its holder gives back is not lost.
func TestAutoRenewerOfAReleasedLock(t *testing.T) {
	for name, end := range map[string]func(client.LockHandle, context.Context) error{
		"Release": client.LockHandle.Release, "Close": client.LockHandle.Close,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T, c *testcluster.Cluster) {
				h := acquired(t, c.Client(), "a", 10*time.Second)
				r := newRenewer(t, h, 3*time.Second, 10*time.Second)
				r.Start(t.Context())
				if err := end(h, t.Context()); err != nil {
					t.Error(err)
				}
				<-r.Done()
				equal(t, "Err", r.Err(), nil)
			})
		})
	}
}

// A clock of the test's own says when to renew; the lock ends by the client's.
func TestAutoRenewerWithAFakeClock(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", 10*time.Second)
		fake := clockwork.NewFakeClock()
		r := newRenewer(t, h, 3*time.Second, 10*time.Second, client.WithClock(fake), client.WithClock(nil))
		r.Start(t.Context())
		for i := range 5 {
			if err := fake.BlockUntilContext(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			fake.Advance(3*time.Second - 1)
			synctest.Wait()
			_, renewals, _ := m.calls()
			equal(t, "the renewals before the interval", len(renewals), i)
			fake.Advance(1)
			synctest.Wait()
			_, renewals, _ = m.calls()
			equal(t, "the renewals", len(renewals), i+1)
			time.Sleep(9 * time.Second) // no reason to renew
		}
		<-r.Done()
		is(t, "Err", r.Err(), client.ErrLockLost)
	})
}

// mock is a handle that somebody wrote for a test.
type mock struct {
	client.LockHandle // nil: nothing else is called
	renew             func() error
	held              bool
}

func (h *mock) Renew(context.Context, time.Duration) error { return h.renew() }
func (h *mock) IsHeld() bool                               { return h.held }
func (h *mock) Lock() *client.Lock                         { return &client.Lock{} }

// A renewer works on any handle.
func TestAutoRenewerOfAMock(t *testing.T) {
	for _, c := range []struct {
		name string
		err  error // of every renewal
		held bool
		want []error
	}{
		{"lost", errors.New("broken"), false, []error{client.ErrLockLost}},
		{"refused", client.ErrVersionMismatch, true, []error{client.ErrLockLost, client.ErrVersionMismatch}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls := 0
				h := &mock{held: c.held, renew: func() error {
					if calls++; calls <= 3 {
						return nil
					}
					return c.err
				}}
				begun := time.Now()
				r := newRenewer(t, h, time.Second, time.Minute)
				r.Start(t.Context())
				<-r.Done()
				is(t, "Err", r.Err(), c.want...)
				equal(t, "the end", time.Since(begun), 4*time.Second)
			})
		})
	}
}

func TestNewAutoRenewerRefuses(t *testing.T) {
	h := &mock{}
	for _, c := range []struct {
		field         string
		handle        client.LockHandle
		interval, ttl time.Duration
		want          error
	}{
		{"handle", nil, time.Second, time.Minute, client.ErrInvalidArgument},
		{"interval", h, 0, time.Minute, client.ErrInvalidArgument},
		{"interval", h, -1, time.Minute, client.ErrInvalidArgument},
		{"interval", h, time.Minute, time.Minute, client.ErrInvalidArgument},
		{"ttl", h, time.Second, 0, client.ErrInvalidTTL},
	} {
		_, err := client.NewAutoRenewer(c.handle, c.interval, c.ttl)
		is(t, c.field, err, c.want)
		if v, ok := errors.AsType[*client.ValidationError](err); !ok || v.Field != c.field {
			t.Errorf("%v does not name %s", err, c.field)
		}
	}
}

// late has a machine's grants, and its renewals, come with little of their time
// left: for so long they were on their way.
func late(m *machine, by time.Duration) {
	m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
		res, err := m.RaftLockClient.Acquire(ctx, req)
		m.here(res.Lock)
		time.Sleep(by)
		return res, err
	})
	m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
		short := *req
		short.NewTTL -= by
		res, err := m.RaftLockClient.Renew(ctx, &short)
		m.here(res.Lock)
		return res, err
	})
}

// A grant that has less left than the interval is renewed in time all the same,
// the first time and later, and with time to try again.
func TestGrantsWithLittleLeftAreRenewedInTime(t *testing.T) {
	const ttl, by, interval = 20 * time.Second, 17 * time.Second, 8 * time.Second
	check := func(t *testing.T, m *machine, begun time.Time) {
		t.Helper()
		_, renewals, _ := m.calls()
		if len(renewals) < 20 {
			t.Errorf("%d renewals", len(renewals))
		}
		for _, at := range renewals {
			within := (ttl - by) / 3
			if gap := at.Sub(begun); gap > within {
				t.Errorf("a renewal comes after %v, and must within %v", gap, within)
			}
			begun = at
		}
	}
	t.Run("RunWithLock", func(t *testing.T) {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			late(m, by)
			err := client.RunWithLock(t.Context(), m, "a", "me", ttl, interval, func(ctx context.Context) error {
				begun := time.Now()
				time.Sleep(20 * time.Second)
				check(t, m, begun)
				return ctx.Err()
			})
			equal(t, "the error", err, nil)
		})
	})
	t.Run("Do", func(t *testing.T) {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			late(m, by)
			err := client.Do(t.Context(), m, "a", func(ctx context.Context, _ int64) error {
				begun := time.Now()
				time.Sleep(20 * time.Second)
				check(t, m, begun)
				return ctx.Err()
			}, client.WithTTL(ttl))
			equal(t, "the error", err, nil)
		})
	})
}

// A holder stops before its grant ends. Its renewal must be answered before that, also if
// the interval is nearly as long.
func TestRenewalComesBeforeTheLocalEnd(t *testing.T) {
	const ms = time.Millisecond
	work := func(ctx context.Context) error {
		select {
		case <-time.After(3 * time.Second):
		case <-ctx.Done():
		}
		return context.Cause(ctx)
	}
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		ctx, locks := t.Context(), c.Client()
		equal(t, "every 50 ms for 100 ms", client.RunWithLock(ctx, locks, "a", "me", 100*ms, 50*ms, work), nil)
		equal(t, "every 960 ms for 1 s", client.RunWithLock(ctx, locks, "b", "me", time.Second, 960*ms, work), nil)
		c.DelayDisk(0, 10*ms, 0)
		err := client.Do(ctx, locks, "c", func(ctx context.Context, _ int64) error { return work(ctx) }, client.WithTTL(100*ms))
		equal(t, "Do for 100 ms, with a disk that takes 10 ms", err, nil)
	})
}

// releasing is a handle whose holder releases the lock just as a renewal has returned.
type releasing struct{ client.LockHandle }

func (h releasing) Renew(ctx context.Context, ttl time.Duration) error {
	err := h.LockHandle.Renew(ctx, ttl)
	return errors.Join(err, h.Release(ctx))
}

// A program ends the renewer's context during a renewal, and releases at once. That is no loss.
func TestAutoRenewerEndsJustBeforeARelease(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRenew(lostRenewal)
		r := newRenewer(t, releasing{acquired(t, m, "a", 10*time.Second)}, 3*time.Second, 10*time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		r.Start(ctx)
		time.Sleep(4 * time.Second)
		cancel()
		<-r.Done()
		equal(t, "Err", r.Err(), nil)
	})
}

// A renewal fails, and the holder releases the lock before the renewer looks at it.
func TestReleaseJustAfterAFailedRenewalIsNoLoss(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRenew(lostRenewal)
		r := newRenewer(t, releasing{acquired(t, m, "a", 10*time.Second)}, 3*time.Second, 10*time.Second)
		r.Start(t.Context())
		<-r.Done()
		equal(t, "Err", r.Err(), nil)
	})
}

// The last renewal runs into a timeout of the renewer. No deadline of the caller has passed.
func TestLossOfARenewerIsNoDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		r := newRenewer(t, acquired(t, m, "a", 3*time.Second), time.Second, 3*time.Second)
		m.onRenew(func(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
			<-ctx.Done() // the timeout and the lock's end come at the same instant
			return nil, unknown(context.DeadlineExceeded)
		})
		r.Start(t.Context())
		<-r.Done()
		is(t, "Err", r.Err(), client.ErrLockLost)
		isNot(t, "Err", r.Err(), context.DeadlineExceeded, context.Canceled)
	})
}

// muteHandle is a handle of the program whose renewals get no answer.
type muteHandle struct{ client.LockHandle }

func (muteHandle) Renew(ctx context.Context, _ time.Duration) error {
	<-ctx.Done()
	return ctx.Err()
}

// The same with a handle that returns the error of the renewer's context as it is.
func TestLossOfAnotherHandleIsNoDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		r := newRenewer(t, muteHandle{acquired(t, newMachine(c.Client()), "a", 3*time.Second)}, time.Second, 3*time.Second)
		r.Start(t.Context())
		<-r.Done()
		err := r.Stop(t.Context())
		is(t, "Stop", err, client.ErrLockLost)
		isNot(t, "Stop", err, context.DeadlineExceeded)
	})
}

// countingMock counts the calls of Lock. As most mocks, it has no mutex.
type countingMock struct {
	mock
	locks int
}

func (h *countingMock) Lock() *client.Lock {
	h.locks++
	return &client.Lock{Version: 1}
}

// A strict mock fails its test at a call that it does not expect. And a test may change
// its mock while the renewer waits for the test's clock.
func TestWaitingAutoRenewerDoesNotCallAMock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &countingMock{mock: mock{held: true}}
		r := newRenewer(t, h, time.Second, time.Minute, client.WithClock(clockwork.NewFakeClock()))
		r.Start(t.Context())
		time.Sleep(10 * time.Second)
		equal(t, "Stop", r.Stop(t.Context()), nil)
		equal(t, "the calls of Lock", h.locks, 3) // all before the wait
	})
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

// endless is a handle that does not tell when its grant ends.
type endless struct{ client.LockHandle }

func (h endless) Lock() *client.Lock {
	lock := h.LockHandle.Lock()
	if lock != nil {
		lock.ExpiresAt = time.Time{}
	}
	return lock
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
