package blackbox_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

func newHandle(t *testing.T, c client.RaftLockClient, lock string) client.LockHandle {
	t.Helper()
	h, err := client.NewLockHandle(c, lock, "me")
	if err != nil {
		t.Fatal(err)
	}
	return h
}

// acquired is a handle that holds its lock.
func acquired(t *testing.T, c client.RaftLockClient, lock string, ttl time.Duration) client.LockHandle {
	t.Helper()
	h := newHandle(t, c, lock)
	if err := h.Acquire(t.Context(), ttl, false); err != nil {
		t.Fatalf("acquire %s: %v", lock, err)
	}
	return h
}

// withHandle runs a test in a bubble, with a handle that holds lock "a" for a minute.
func withHandle(t *testing.T, test func(t *testing.T, m *machine, h client.LockHandle)) {
	t.Helper()
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		test(t, m, acquired(t, m, "a", time.Minute))
	})
}

func succeeds(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestHandleHoldsNothingAtFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHandle(t, newMachine(nil), "a")
		equal(t, "IsHeld", h.IsHeld(), false)
		equal(t, "Lock", h.Lock(), (*client.Lock)(nil))
		is(t, "Release", h.Release(t.Context()), client.ErrNotLockOwner)
		is(t, "Renew", h.Renew(t.Context(), time.Minute), client.ErrNotLockOwner)
	})
}

func TestHandleShowsACopyOfItsLock(t *testing.T) {
	withHandle(t, func(t *testing.T, _ *machine, h client.LockHandle) {
		lock := h.Lock()
		equal(t, "IsHeld", h.IsHeld(), true)
		equal(t, "the owner", lock.OwnerID, "me")
		equal(t, "the end", time.Until(lock.ExpiresAt), time.Minute)
		lock.Version = 0
		if h.Lock().Version == 0 {
			t.Error("Lock is not a copy")
		}
	})
}

func TestHandleRefusesASecondAcquire(t *testing.T) {
	withHandle(t, func(t *testing.T, m *machine, h client.LockHandle) {
		is(t, "Acquire", h.Acquire(t.Context(), time.Minute, true), client.ErrLockHeld)
		acquires, _, _ := m.calls()
		equal(t, "the acquires that were sent", len(acquires), 1)
	})
}

func TestHandleRenewalNeverShortens(t *testing.T) {
	withHandle(t, func(t *testing.T, m *machine, h client.LockHandle) {
		time.Sleep(50 * time.Second)
		succeeds(t, h.Renew(t.Context(), time.Hour))
		equal(t, "the end, renewed", time.Until(h.Lock().ExpiresAt), time.Hour)
		succeeds(t, h.Renew(t.Context(), time.Second))
		equal(t, "the end, renewed for less", time.Until(h.Lock().ExpiresAt), time.Hour)
		m.onRenew(func(_ context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			late := &client.Lock{LockID: "a", OwnerID: "me", Version: req.Version, ExpiresAt: m.Clock().Now().Add(time.Second)}
			return &client.RenewResult{Renewed: true, Lock: late}, nil // overtaken by the longer one
		})
		succeeds(t, h.Renew(t.Context(), time.Second))
		equal(t, "the end after a late answer", time.Until(h.Lock().ExpiresAt), time.Hour)
		time.Sleep(5 * time.Minute)
		equal(t, "IsHeld after five minutes", h.IsHeld(), true)
	})
}

func TestHandleReleasesOnce(t *testing.T) {
	withHandle(t, func(t *testing.T, m *machine, h client.LockHandle) {
		succeeds(t, h.Release(t.Context()))
		succeeds(t, h.Release(t.Context()))
		equal(t, "IsHeld", h.IsHeld(), false)
		is(t, "Renew", h.Renew(t.Context(), time.Minute), client.ErrNotLockOwner)
		isFree(t, m, "a")
		_, _, releases := m.calls()
		equal(t, "the releases that were sent", releases, 1)
	})
}

func TestHandleAcquiresAgainWithTheDefaultTTL(t *testing.T) {
	withHandle(t, func(t *testing.T, _ *machine, h client.LockHandle) {
		succeeds(t, h.Release(t.Context()))
		succeeds(t, h.Acquire(t.Context(), 0, true))
		equal(t, "the end", time.Until(h.Lock().ExpiresAt), 30*time.Second)
	})
}

func TestHandleCloseReleasesAndIsFinal(t *testing.T) {
	withHandle(t, func(t *testing.T, m *machine, h client.LockHandle) {
		succeeds(t, h.Close(t.Context()))
		isFree(t, m, "a")
		is(t, "Acquire", h.Acquire(t.Context(), time.Minute, false), client.ErrClientClosed)
		is(t, "Renew", h.Renew(t.Context(), time.Minute), client.ErrClientClosed)
		is(t, "Release", h.Release(t.Context()), client.ErrClientClosed)
		succeeds(t, h.Close(t.Context()))
		_, _, releases := m.calls()
		equal(t, "the releases that were sent", releases, 1)
	})
}

func TestNewLockHandleRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMachine(nil)
		for name, args := range map[string]struct {
			c          client.RaftLockClient
			lock, name string
		}{
			"client": {nil, "a", "me"}, "lock_id": {m, "", "me"}, "client_id": {m, "a", ""},
		} {
			_, err := client.NewLockHandle(args.c, args.lock, args.name)
			is(t, name, err, client.ErrInvalidArgument)
			if v, ok := errors.AsType[*client.ValidationError](err); !ok || v.Field != name {
				t.Errorf("%v does not name %s", err, name)
			}
		}
		h := newHandle(t, m, "a")
		is(t, "a negative TTL", h.Acquire(t.Context(), -1, false), client.ErrInvalidTTL)
		is(t, "a renewal for nothing", h.Renew(t.Context(), 0), client.ErrInvalidTTL)
	})
}

// Handles of one ClientID exclude each other; each acquire is a new contender.
func TestHandlesExcludeEachOther(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		one, two := acquired(t, m, "a", time.Minute), newHandle(t, m, "a")
		is(t, "the other handle", two.Acquire(t.Context(), time.Minute, false), client.ErrLockHeld)
		waited := make(chan error)
		go func() { waited <- two.Acquire(t.Context(), time.Minute, true) }()
		synctest.Wait()
		if err := one.Release(t.Context()); err != nil {
			t.Error(err)
		}
		if err := <-waited; err != nil {
			t.Error(err)
		}
		if err := two.Close(t.Context()); err != nil {
			t.Error(err)
		}
		acquires, _, _ := m.calls()
		equal(t, "the longest wait", acquires[2].WaitTimeout, 24*time.Hour)
		ids := map[string]bool{}
		for _, a := range acquires {
			ids[a.RequestID] = a.RequestID != ""
		}
		equal(t, "the number of RequestIDs", len(ids), len(acquires))
	})
}

// IsHeld and Lock answer at once beside calls that hang, and turn by themselves
// at the local end.
func TestHandleAnswersBesideACallThatHangs(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", 10*time.Second)
		m.cut()
		renewed := make(chan error, 2)
		for range 2 {
			go func() { renewed <- h.Renew(t.Context(), 10*time.Second) }()
		}
		time.Sleep(9899 * time.Millisecond)
		equal(t, "IsHeld beside the call", h.IsHeld(), true)
		if h.Lock() == nil {
			t.Error("Lock is nil beside the call")
		}
		time.Sleep(time.Millisecond)
		equal(t, "IsHeld at the end", h.IsHeld(), false)
		for range 2 {
			is(t, "the renewal", <-renewed, client.ErrLockLost)
		}

		h = newHandle(t, m, "a")
		ctx, cancel := context.WithCancel(t.Context())
		acquiring := make(chan error, 1)
		go func() { acquiring <- h.Acquire(ctx, time.Second, true) }()
		synctest.Wait()
		equal(t, "IsHeld beside Acquire", h.IsHeld(), false)
		is(t, "a second Acquire that does not wait", h.Acquire(t.Context(), time.Second, false), client.ErrLockHeld)
		short, cancelShort := context.WithTimeout(t.Context(), time.Second)
		defer cancelShort()
		is(t, "a second Acquire that waits", h.Acquire(short, time.Second, true), context.DeadlineExceeded, client.ErrTimeout)
		cancel()
		is(t, "the Acquire", <-acquiring, context.Canceled)
		m.mend()
		time.Sleep(10 * time.Second) // what is done behind the callers' backs ends
	})
}

// A renewal whose outcome is unknown leaves the lock held until its local end,
// and a refused one ends it.
func TestHandleAfterAFailedRenewal(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", 10*time.Second)
		m.onRenew(brokenRenewal)
		is(t, "the renewal", h.Renew(t.Context(), 10*time.Second), client.ErrOutcomeUnknown)
		isNot(t, "the renewal", h.Renew(t.Context(), 10*time.Second), client.ErrLockLost)
		equal(t, "IsHeld", h.IsHeld(), true)
		time.Sleep(9 * time.Second)
		equal(t, "IsHeld before the end", h.IsHeld(), true)
		time.Sleep(time.Second)
		equal(t, "IsHeld after the end", h.IsHeld(), false)
		m.onRenew(nil)
		is(t, "a renewal after the end", h.Renew(t.Context(), time.Minute), client.ErrNotLockOwner, client.ErrLockLost)
		_, renewals, _ := m.calls()
		equal(t, "the renewals that were sent", len(renewals), 2)

		h = acquired(t, m, "b", 10*time.Second)
		lock := h.Lock()
		_, err := m.RaftLockClient.Release(t.Context(), &client.ReleaseRequest{LockID: "b", ClientID: "me", Version: lock.Version})
		if err != nil {
			t.Fatal(err)
		}
		is(t, "a renewal that is refused", h.Renew(t.Context(), time.Minute), client.ErrNotLockOwner, client.ErrLockLost)
		equal(t, "IsHeld after the refusal", h.IsHeld(), false)
	})
}

// From the call of Release on the lock is not held, whatever comes of it, and
// the token is kept for another try.
func TestHandleReleaseWithoutANetwork(t *testing.T) {
	for _, closing := range []bool{false, true} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			h := acquired(t, m, "a", time.Hour)
			end := h.Release
			if closing {
				end = h.Close
			}
			m.cut()
			ctx, cancel := context.WithCancel(t.Context())
			released := make(chan error)
			go func() { released <- end(ctx) }()
			synctest.Wait()
			equal(t, "IsHeld beside the call", h.IsHeld(), false)
			equal(t, "Lock beside the call", h.Lock(), (*client.Lock)(nil))
			cancel()
			is(t, "the release", <-released, client.ErrOutcomeUnknown)
			equal(t, "IsHeld after the failure", h.IsHeld(), false)
			begun := time.Now()
			is(t, "the release again", end(ctx), client.ErrOutcomeUnknown)
			equal(t, "its own time", time.Since(begun), 5*time.Second)
			equal(t, "the owner", info(t, m, "a").OwnerID, "me")
			m.mend()
			if err := end(ctx); err != nil { // with a context that is done
				t.Errorf("the release at last: %v", err)
			}
			isFree(t, m, "a")
		})
	}
}

// A handle whose release failed gives that grant back before it acquires, or it
// would wait for itself.
func TestHandleAcquiresAfterAFailedRelease(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", time.Hour)
		m.onRelease(func(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
			return &client.ReleaseResult{}, client.ErrUnavailable
		})
		is(t, "the release", h.Release(t.Context()), client.ErrUnavailable)
		m.onRelease(nil)
		if err := h.Acquire(t.Context(), time.Minute, false); err != nil {
			t.Error(err)
		}
	})
}

// Close ends an Acquire that waits, and leaves neither a waiter nor a grant.
func TestCloseEndsAcquire(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		holder, h := acquired(t, cl, "a", time.Hour), newHandle(t, cl, "a")
		ended := make(chan error, 2)
		for range 2 { // the second one waits for its turn
			go func() { ended <- h.Acquire(t.Context(), time.Minute, true) }()
		}
		synctest.Wait()
		if err := h.Close(t.Context()); err != nil {
			t.Error(err)
		}
		for range 2 {
			is(t, "Acquire", <-ended, client.ErrClientClosed)
		}
		synctest.Wait()
		equal(t, "the number of waiters", info(t, cl, "a").WaiterCount, int32(0))
		if err := holder.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// The caller would take context.Canceled for the end of its own context.
func TestAcquireThatCloseEndsIsNotCancelled(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		acquired(t, s.Client(), "a", time.Hour)
		for _, c := range []client.Client{s.Client(), s.dial(0, 1, 2)} {
			h := newHandle(t, c, "a")
			time.AfterFunc(time.Second, func() { _ = h.Close(t.Context()) })
			err := h.Acquire(t.Context(), time.Minute, true)
			is(t, "Acquire", err, client.ErrClientClosed, client.ErrOutcomeUnknown)
			isNot(t, "Acquire", err, context.Canceled)
		}
	})
}

// A grant that comes while the handle is being closed is given back.
func TestCloseDuringAGrant(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := newHandle(t, m, "a")
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			res, err := m.RaftLockClient.Acquire(ctx, req)
			if err := h.Close(ctx); err != nil {
				t.Error(err)
			}
			return res, err
		})
		is(t, "Acquire", h.Acquire(t.Context(), time.Minute, false), client.ErrClientClosed)
		equal(t, "IsHeld", h.IsHeld(), false)
		synctest.Wait()
		isFree(t, m, "a")
	})
}

// A handle may be used by many goroutines: never do two of them hold the lock by
// one grant, and none blocks for ever.
func TestHandleIsUsedByMany(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		handles := make([]client.LockHandle, 3)
		for i := range handles {
			handles[i] = newHandle(t, c.Client(), "a")
		}
		var tokens sync.Map // and the handle that has had each
		var acquires atomic.Int64
		base := lastToken(t, c.Client())
		var all sync.WaitGroup
		for i := range 24 {
			all.Go(func() {
				h := handles[i%len(handles)]
				for range 20 {
					err := h.Acquire(t.Context(), time.Second, i%2 == 0)
					if err == nil {
						acquires.Add(1)
						if lock := h.Lock(); lock != nil { // another goroutine may have released it, and acquired it again
							if first, _ := tokens.LoadOrStore(lock.Version, i%len(handles)); first != i%len(handles) {
								t.Errorf("two handles have token %d", lock.Version)
							}
						}
						_ = h.Renew(t.Context(), time.Second) // it may be lost or released by now
					} else if !errors.Is(err, client.ErrLockHeld) {
						t.Errorf("acquire: %v", err)
					}
					h.IsHeld()
					time.Sleep(time.Millisecond)
					_ = h.Release(t.Context()) // another goroutine may have
				}
			})
		}
		all.Wait()
		for _, h := range handles {
			if err := h.Close(t.Context()); err != nil {
				t.Error(err)
			}
		}
		isFree(t, c.Client(), "a")
		if grants := lastToken(t, c.Client()) - base - 1; acquires.Load() > grants {
			t.Errorf("%d acquires have succeeded with %d grants", acquires.Load(), grants)
		}
	})
}

// lastToken makes one more grant, and returns its token.
func lastToken(t *testing.T, c client.Client) (last int64) {
	if err := client.Do(t.Context(), c, "counter", func(_ context.Context, token int64) error { last = token; return nil }); err != nil {
		t.Fatal(err)
	}
	return last
}

// A TTL of zero is the cluster's default, also if the machine sleeps during the call.
func TestDefaultTTLAfterASleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{DefaultTTL: 5 * time.Second, MaxTTL: 10 * time.Second}))
		m, sleep := newMachine(c.Client()), time.Second
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			res, err := m.RaftLockClient.Acquire(ctx, req)
			m.here(res.Lock)
			m.warp.Pause()
			time.Sleep(sleep)
			m.warp.Wake()
			return res, err
		})
		h := acquired(t, m, "a", 0)
		equal(t, "what is left", h.Lock().ExpiresAt.Sub(m.Clock().Now()), 5*time.Second) // it was renewed
		sleep = 6 * time.Second
		err := newHandle(t, m, "b").Acquire(t.Context(), 0, false)
		is(t, "a grant that was slept through", err, client.ErrLockLost)
		if e, ok := errors.AsType[*client.ClientError](err); !ok || e.Op != "Acquire" {
			t.Errorf("Acquire: %v, want a ClientError", err)
		}
	})
}

func TestRenewAfterReleaseIsAClientError(t *testing.T) {
	withHandle(t, func(t *testing.T, _ *machine, h client.LockHandle) {
		succeeds(t, h.Release(t.Context()))
		err := h.Renew(t.Context(), time.Minute)
		isNot(t, "Renew", err, client.ErrLockLost)
		if e, ok := errors.AsType[*client.ClientError](err); !ok || e.Op != "Renew" || e.Code != pb.ErrorCode_LOCK_NOT_HELD {
			t.Errorf("Renew: %v, want a ClientError with LOCK_NOT_HELD", err)
		}
	})
}

// A caller may test for ErrNotLockOwner alone, whichever refusal has told of the loss.
func TestHandleThatWasRefusedDoesNotOwnTheLock(t *testing.T) {
	for _, code := range []pb.ErrorCode{pb.ErrorCode_VERSION_MISMATCH, pb.ErrorCode_LOCK_NOT_FOUND} {
		withHandle(t, func(t *testing.T, m *machine, h client.LockHandle) {
			refusal := client.ErrorFromCode(code)
			m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
				return nil, client.NewClientError("Renew", refusal, code, nil)
			})
			for _, call := range []string{"the refused renewal", "the next one"} {
				err := h.Renew(t.Context(), time.Minute)
				is(t, call, err, client.ErrNotLockOwner, client.ErrLockLost, refusal)
				if e, ok := errors.AsType[*client.ClientError](err); !ok || e.Code != code {
					t.Errorf("%s has lost the code %v: %v", call, code, err)
				}
			}
		})
	}
}

// A release that was never sent cannot explain why the grant is over.
func TestReleaseOfALostLockSaysSoAfterOneThatWasNotSent(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		h := acquired(t, cl, "a", time.Second)
		cl.Cut()
		time.Sleep(10 * time.Second) // the connection breaks
		take(t, c.Client(), "a")
		is(t, "the first release", h.Release(t.Context()), client.ErrUnavailable)
		cl.Mend()
		is(t, "the second release", h.Release(t.Context()), client.ErrNotLockOwner)
		equal(t, "Close", h.Close(t.Context()), nil)
	})
}

// The lock expires while a renewal waits for its answer. Nobody has cancelled that call.
func TestRenewalThatOutlastsItsLockIsNotCancelled(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", time.Second)
		m.onRenew(func(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
			<-ctx.Done()
			return nil, unknown(ctx.Err())
		})
		err := h.Renew(t.Context(), time.Second)
		is(t, "the error", err, client.ErrLockLost, client.ErrNotLockOwner, client.ErrUnavailable, client.ErrOutcomeUnknown)
		equal(t, "cancelled", errors.Is(err, context.Canceled), false)
	})
}

// A sleep of under 5 ms cannot be noticed. So a grant that has less left is of no use as it is.
func TestGrantWithLessLeftThanAnUnnoticedSleepIsRenewed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 1, testcluster.WithLimits(raftlock.Limits{DefaultTTL: 5 * time.Second}))
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			res, err := m.RaftLockClient.Acquire(ctx, req)
			res.Remaining = 4 * time.Millisecond // as in the answer to a late repeat
			res.Lock.ExpiresAt = m.Clock().Now().Add(res.Remaining)
			return res, err
		})
		h := acquired(t, m, "a", 0)
		equal(t, "what is left", h.Lock().ExpiresAt.Sub(m.Clock().Now()), 5*time.Second)
	})
}

// The same if the caller's deadline passes just after the lock's end.
func TestRenewalThatOutlastsItsLockAndDeadlineIsNotCancelled(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := acquired(t, m, "a", time.Second)
		caller, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		m.onRenew(func(ctx context.Context, _ *client.RenewRequest) (*client.RenewResult, error) {
			<-caller.Done()
			return nil, unknown(ctx.Err())
		})
		err := h.Renew(caller, time.Second)
		is(t, "the error", err, client.ErrLockLost)
		isNot(t, "the error", err, context.Canceled)
	})
}

func TestOnlyAHandleThatWaitsOutlastsARecoveryPause(t *testing.T) {
	testsize.FullOnly(t)
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{})
		instance := d.Start("")
		equal(t, "Init", d.InitExpect(90*time.Second, 1), nil)
		var calls sync.WaitGroup
		for name, locks := range map[string]client.Client{"embedded": instance.Client(), "remote": d.Dial()} {
			waits, tries := newHandle(t, locks, name), newHandle(t, locks, name)
			calls.Go(func() {
				if err := errors.Join(waits.Acquire(t.Context(), 0, true), waits.Close(t.Context())); err != nil {
					t.Errorf("%s: a wait: %v", name, err)
				}
			})
			calls.Go(func() {
				if err := tries.Acquire(t.Context(), 0, false); !errors.Is(err, client.ErrUnavailable) {
					t.Errorf("%s: a try: %v", name, err)
				}
			})
		}
		calls.Wait()
	})
}
