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

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/diagnostics"
	"github.com/raftlock/raftlock/internal/testutil/wrappers"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// key is of a value in a context.
type key struct{}

func mustHold(t *testing.T, c client.RaftLockClient, lock string, opts ...client.HoldOption) *client.Held {
	t.Helper()
	h, err := client.Hold(t.Context(), c, lock, opts...)
	if err != nil {
		t.Fatalf("hold %s: %v", lock, err)
	}
	return h
}

// A hold is renewed every third of its TTL, for as long as it lasts, and given
// back once.
func TestHold(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		begun := time.Now()
		h := mustHold(t, m, "a", client.WithMetadata(map[string]string{"job": "nightly"}), client.WithPriority(7))
		acquires, _, _ := m.calls()
		equal(t, "the TTL", acquires[0].TTL, 30*time.Second)
		equal(t, "the priority", acquires[0].Priority, int32(7))
		equal(t, "Wait", acquires[0].Wait, true)
		equal(t, "the longest wait", acquires[0].WaitTimeout, 24*time.Hour)
		if len(acquires[0].ClientID) == 0 || len(acquires[0].RequestID) == 0 {
			t.Errorf("the identity is (%q, %q)", acquires[0].ClientID, acquires[0].RequestID)
		}
		time.Sleep(5*time.Minute + time.Second)
		_, renewals, _ := m.calls()
		equal(t, "the number of renewals", len(renewals), 30)
		for i, at := range renewals {
			equal(t, "a renewal's time", at.Sub(begun), time.Duration(i+1)*10*time.Second)
		}
		if err := h.Err(); err != nil {
			t.Errorf("a hold that is kept says %v", err)
		}
		select {
		case <-h.Done():
			t.Error("a hold that is kept is done")
		default:
		}
		got := info(t, m, "a")
		equal(t, "the token", h.Token(), got.Version)
		equal(t, "the metadata", got.Metadata["job"], "nightly")
		lock := h.Lock()
		equal(t, "the lock's version", lock.Version, h.Token())
		equal(t, "the lock's end", time.Until(lock.ExpiresAt), 29*time.Second)
		lock.Metadata["job"] = "mine"
		equal(t, "the metadata of another copy", h.Lock().Metadata["job"], "nightly")

		for range 3 {
			if err := h.Release(t.Context()); err != nil {
				t.Errorf("release: %v", err)
			}
		}
		isFree(t, m, "a")
		_, renewals, releases := m.calls()
		equal(t, "the number of releases", releases, 1)
		<-h.Done()
		is(t, "after the release", h.Err(), client.ErrNotLockOwner)
		isNot(t, "after the release", h.Err(), client.ErrLockLost)
		is(t, "the context", h.Context().Err(), context.Canceled)
		isNot(t, "the cause", context.Cause(h.Context()), client.ErrLockLost)
		equal(t, "the token of old", h.Token(), h.Lock().Version)
		time.Sleep(time.Minute)
		_, later, _ := m.calls()
		equal(t, "renewals after the release", len(later)-len(renewals), 0)
	})
}

// Holds exclude each other, also in one name, and wait in the lock's queue.
func TestHoldsExcludeEachOther(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := mustHold(t, m, "a", client.WithClientID("me"))
		_, err := client.Hold(t.Context(), m, "a", client.WithClientID("me"), client.NoWait())
		is(t, "a second hold that does not wait", err, client.ErrLockHeld)

		begun := time.Now()
		_, err = client.Hold(t.Context(), m, "a", client.WithClientID("me"), client.WithWait(time.Minute))
		is(t, "a second hold that waits for a minute", err, client.ErrTimeout)
		if took := time.Since(begun); took > time.Minute || took < 59*time.Second {
			t.Errorf("the wait is %v", took)
		}

		got := make(chan *client.Held)
		go func() {
			h, err := client.Hold(t.Context(), m, "a", client.WithClientID("me"))
			equal(t, "the error of the hold that waits", err, nil)
			got <- h
		}()
		time.Sleep(3 * time.Minute) // as long as it takes
		equal(t, "the number of waiters", info(t, m, "a").WaiterCount, int32(1))
		if err := h.Release(t.Context()); err != nil {
			t.Error(err)
		}
		next := <-got
		if next == nil {
			return
		}
		if next.Token() <= h.Token() || next.Err() != nil {
			t.Errorf("token %d after %d, %v", next.Token(), h.Token(), next.Err())
		}
		acquires, _, _ := m.calls()
		ids := map[string]bool{}
		for _, a := range acquires {
			ids[a.RequestID] = true
		}
		equal(t, "the number of RequestIDs", len(ids), len(acquires))
		if err := next.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// Two holds without a ClientID have two.
func TestHoldNamesItself(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		for _, lock := range []string{"a", "b"} {
			defer mustHold(t, m, lock).Release(context.Background())
		}
		acquires, _, _ := m.calls()
		if acquires[0].ClientID == acquires[1].ClientID {
			t.Errorf("both are %q", acquires[0].ClientID)
		}
	})
}

// The context of Hold bounds the wait for the lock, not the hold.
func TestHoldOutlivesItsContext(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		take := func() (*client.Held, error) {
			ctx, cancel := context.WithTimeout(context.WithValue(t.Context(), key{}, "value"), 5*time.Second)
			defer cancel()
			return client.Hold(ctx, c.Client(), "a")
		}
		h, err := take()
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if h.Err() != nil || h.Context().Err() != nil {
			t.Errorf("the hold has ended with %v, its context with %v", h.Err(), h.Context().Err())
		}
		if _, limited := h.Context().Deadline(); limited {
			t.Error("the context of the hold has a deadline")
		}
		equal(t, "a value of the context", h.Context().Value(key{}), "value")
		equal(t, "the token in the cluster", info(t, c.Client(), "a").Version, h.Token())
		if err := h.Release(t.Context()); err != nil {
			t.Errorf("release: %v", err)
		}
		isFree(t, c.Client(), "a")
	})
}

// An error says which lock was not acquired, in what time, and who has it.
func TestTimeoutNamesTheHolder(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		h := mustHold(t, cl, "invoices", client.WithClientID("web-2"))
		short, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		for _, test := range []struct {
			ctx  context.Context
			opt  client.HoldOption
			text string
			want []error
		}{
			{t.Context(), client.WithWait(3 * time.Second), `did not get lock "invoices" within 3s: held by web-2`, []error{client.ErrTimeout, client.ErrLockHeld}},
			{short, client.WithPriority(0), `did not get lock "invoices" within 3s: held by web-2`, []error{client.ErrTimeout, client.ErrLockHeld, context.DeadlineExceeded}},
			{t.Context(), client.NoWait(), `did not get lock "invoices": held by web-2`, []error{client.ErrLockHeld}},
		} {
			if test.ctx == short {
				short, cancel = context.WithTimeout(t.Context(), 3*time.Second)
				defer cancel()
				test.ctx = short
			}
			_, err := client.Hold(test.ctx, cl, "invoices", test.opt)
			is(t, test.text, err, test.want...)
			isNot(t, test.text, err, client.ErrOutcomeUnknown)
			if err != nil {
				equal(t, "the text", err.Error(), test.text)
			}
			e, ok := errors.AsType[*client.ClientError](err)
			if !ok || e.Details["owner_id"] != "web-2" {
				t.Errorf("for programs it is %+v", e)
			}
		}
		if err := h.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// WithWait bounds the call, with a leader or without one.
func TestWaitWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		for name, cl := range map[string]client.RaftLockClient{"in process": c.ClientOn(0), "over the network": c.Dial(c.ClientConfig())} {
			mustHold(t, cl, name).Release(t.Context())
			for _, alone := range []time.Duration{time.Hour, 40 * time.Second} {
				c.Partition([]int{0}, []int{1}, []int{2})
				time.Sleep(time.Second) // until the leader knows
				heal := time.AfterFunc(alone, c.Heal)
				begun := time.Now()
				h, err := client.Hold(t.Context(), cl, name, client.WithWait(time.Minute))
				if alone == time.Hour {
					is(t, name, err, client.ErrTimeout)
					isNot(t, name, err, client.ErrLockHeld)
					equal(t, "the time that it took", time.Since(begun), time.Minute)
					heal.Stop()
					c.Heal()
					continue
				}
				if err != nil {
					t.Fatalf("%s: the leader was back in time, and the hold ends after %v with %v", name, time.Since(begun), err)
				}
				if err := h.Release(t.Context()); err != nil {
					t.Error(err)
				}
			}
		}
	})
}

// A grant that could not be confirmed is given back. The hold that goes on asking must
// not take that same grant: the release is still on its way.
func TestGrantThatIsGivenBackIsNotTakenAgain(t *testing.T) {
	t.Run("our client", func(t *testing.T) { checkGrantIsNotTakenAgain(t, false) })
	t.Run("a client that does not withdraw", func(t *testing.T) { checkGrantIsNotTakenAgain(t, true) })
}

func checkGrantIsNotTakenAgain(t *testing.T, foreign bool) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		var answered atomic.Bool
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if err := ctx.Err(); err != nil {
				return nil, err // so no withdrawal ends the grant sooner
			}
			if foreign {
				ctx = t.Context() // our clients find the request in the context
			}
			res, err := m.RaftLockClient.Acquire(ctx, req)
			if err == nil && !answered.Swap(true) {
				res.Lock.ExpiresAt = time.Now() // nothing seems to be left
			}
			return res, err
		})
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			m.onRenew(nil)
			return brokenRenewal(ctx, req)
		})
		m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
			time.Sleep(time.Second)
			return m.RaftLockClient.Release(ctx, req)
		})
		h, err := client.Hold(t.Context(), m, "a", client.WithWait(time.Minute))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		equal(t, "Err", h.Err(), nil)
		equal(t, "the holder", info(t, c.Client(), "a").OwnerID, h.Lock().OwnerID)
		if err := h.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A repeat whose context has ended withdraws what the call before it won.
func TestRepeatThatEndsWithdrawsTheGrant(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		member := c.Node(0).Client()
		req := &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", TTL: time.Hour}
		if _, err := member.Acquire(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		req.Attempt = 2
		ended, end := context.WithCancel(t.Context())
		end()
		_, err := member.Acquire(ended, req)
		is(t, "the repeat", err, context.Canceled)
		time.Sleep(time.Second)
		isFree(t, c.Client(), "a")
	})
}

// Release works with a context that is done, and takes 5 s at most then.
func TestReleaseWithAContextThatIsDone(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		done, cancel := context.WithCancel(t.Context())
		cancel()
		if err := mustHold(t, m, "a").Release(done); err != nil {
			t.Errorf("release: %v", err)
		}
		isFree(t, m, "a")

		h := mustHold(t, m, "b")
		m.cut()
		begun := time.Now()
		is(t, "release without a network", h.Release(done), client.ErrOutcomeUnknown)
		equal(t, "the time it took", time.Since(begun), 5*time.Second)
		is(t, "the hold", h.Err(), client.ErrNotLockOwner)
		m.mend()
		if err := h.Release(done); err != nil {
			t.Errorf("release again: %v", err)
		}
		isFree(t, m, "b")
	})
}

// A release that is repeated after an unknown outcome succeeds when the grant is
// over: the first one had come through.
func TestReleaseAfterAnUnknownOutcome(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		h := mustHold(t, m, "a")
		m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
			if _, err := m.RaftLockClient.Release(ctx, req); err != nil {
				t.Errorf("the release that came through: %v", err)
			}
			return &client.ReleaseResult{}, unknown(nil)
		})
		is(t, "the first release", h.Release(t.Context()), client.ErrOutcomeUnknown)
		take(t, m, "a")
		m.onRelease(nil)
		if err := h.Release(t.Context()); err != nil {
			t.Errorf("the second release: %v", err)
		}
		equal(t, "the owner", info(t, m, "a").OwnerID, "another")
	})
}

// A wait that is given up leaves neither a waiter nor a grant.
func TestCancelWhileWaiting(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		h := mustHold(t, cl, "a")
		for name, wait := range map[string]func(ctx context.Context) error{
			"Hold": func(ctx context.Context) error {
				_, err := client.Hold(ctx, cl, "a")
				return err
			},
			"Do": func(ctx context.Context) error {
				return client.Do(ctx, cl, "a", func(context.Context, int64) error { t.Error("called"); return nil })
			},
			"RunWithLock": func(ctx context.Context) error {
				return client.RunWithLock(ctx, cl, "a", "me", time.Minute, time.Second, func(context.Context) error { t.Error("called"); return nil })
			},
			"LockHandle": func(ctx context.Context) error {
				handle, err := client.NewLockHandle(cl, "a", "me")
				if err != nil {
					t.Fatal(err)
				}
				return handle.Acquire(ctx, time.Minute, true)
			},
		} {
			ctx, cancel := context.WithCancel(t.Context())
			ended := make(chan error)
			go func() { ended <- wait(ctx) }()
			synctest.Wait()
			equal(t, "the number of waiters with "+name, info(t, cl, "a").WaiterCount, int32(1))
			cancel()
			is(t, name, <-ended, context.Canceled)
			synctest.Wait()
			equal(t, "the number of waiters after "+name, info(t, cl, "a").WaiterCount, int32(0))
		}
		if err := h.Release(t.Context()); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
		isFree(t, cl, "a")
	})
}

// A client that grants although the context has ended, or that grants and fails,
// is given back what nobody will use.
func TestGrantForNobodyIsGivenBack(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		ctx, cancel := context.WithCancel(t.Context())
		broken := errors.New("broken")
		for _, late := range []struct {
			name string
			call func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error)
			want error
		}{
			{"granted and broken", func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, _ := m.RaftLockClient.Acquire(ctx, req)
				return res, broken
			}, broken},
			{"granted too late", func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, err := m.RaftLockClient.Acquire(context.WithoutCancel(ctx), req)
				cancel()
				return res, err
			}, context.Canceled},
		} {
			m.onAcquire(late.call)
			_, err := client.Hold(ctx, m, "a")
			is(t, late.name, err, late.want)
			synctest.Wait()
			isFree(t, m, "a")
		}
	})
}

// The first grant expires before its answer arrives. WithWait asks again.
func TestWithWaitOutlastsAGrantThatCameTooLate(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		late := &lateOnce{RaftLockClient: c.Client(), then: func() { time.Sleep(2 * time.Second) }}
		h := mustHold(t, late, "a", client.WithTTL(time.Second), client.WithWait(time.Minute))
		equal(t, "the token", h.Token(), info(t, late, "a").Version)
		equal(t, "the release", h.Release(t.Context()), nil)
	})
}

// A grant whose time is over when the answer comes is none, unless the cluster renews it.
func TestGrantThatCameTooLate(t *testing.T) {
	for _, delay := range []time.Duration{950 * time.Millisecond, 1001 * time.Millisecond} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				res, err := m.RaftLockClient.Acquire(ctx, req)
				time.Sleep(delay)
				return res, err
			})
			if delay < time.Second { // the cluster still has the grant
				m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
					return nil, client.ErrUnavailable
				})
			}
			_, err := client.Hold(t.Context(), m, "a", client.WithTTL(time.Second), client.NoWait())
			is(t, "a grant that came after its local end", err, client.ErrLockLost)
			synctest.Wait()
			isFree(t, m, "a")
		})
	}
}

// What a renewal gives counts from before it was sent, the sleep of the machine included.
func TestMachineSleepsDuringARenewal(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			m.onRenew(lostRenewal) // the next ones
			res, err := m.RaftLockClient.Renew(ctx, req)
			m.here(res.Lock)
			m.warp.Pause()
			time.Sleep(15 * time.Second) // less than was left
			m.warp.Wake()
			return res, err
		})
		h := mustHold(t, m, "a") // for 30 s, and renewed after 10
		time.Sleep(39 * time.Second)
		equal(t, "Err before the end", h.Err(), nil)
		time.Sleep(time.Second)
		is(t, "Err at the end", h.Err(), client.ErrLockLost)
	})
}

// A machine may sleep while it waits: what it is granted afterwards it holds. What
// it was granted before, and slept through, it does not.
func TestMachineSleepsWhileItWaits(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		holder := acquired(t, c.Client(), "a", time.Hour)
		got := make(chan *client.Held)
		go func() {
			h, err := client.Hold(t.Context(), m, "a")
			equal(t, "the error of the hold that waited", err, nil)
			got <- h
		}()
		m.sleep(5 * time.Minute)
		if err := holder.Release(t.Context()); err != nil {
			t.Error(err)
		}
		h := <-got
		if h == nil {
			return
		}
		equal(t, "Err", h.Err(), nil)
		equal(t, "the end", h.Lock().ExpiresAt.Sub(m.Clock().Now()), 30*time.Second)
		if err := h.Release(t.Context()); err != nil {
			t.Error(err)
		}

		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			res, err := m.RaftLockClient.Acquire(ctx, req)
			m.warp.Pause()
			time.Sleep(5 * time.Minute)
			m.warp.Wake()
			m.here(res.Lock)
			return res, err
		})
		_, err := client.Hold(t.Context(), m, "a")
		is(t, "a grant that was slept through", err, client.ErrLockLost)
		m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
			return &client.RenewResult{Error: &client.ErrorDetail{Code: pb.ErrorCode_NOT_LOCK_OWNER}}, nil
		})
		_, err = client.Hold(t.Context(), m, "b")
		is(t, "the same, of a client that has no error for it", err, client.ErrLockLost, client.ErrNotLockOwner)
	})
}

// A grant whose answer was long on its way is renewed in time.
func TestGrantWithLittleLeft(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			res, err := m.RaftLockClient.Acquire(ctx, req)
			m.here(res.Lock)
			time.Sleep(14 * time.Second)
			return res, err
		})
		h, err := client.Hold(t.Context(), m, "a", client.WithTTL(20*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		equal(t, "Err", h.Err(), nil)
		if err := h.Release(t.Context()); err != nil {
			t.Error(err)
		}
	})
}

// A cluster may allow shorter waits than a day; a hold waits as long as it may.
func TestHoldWaitsAsLongAsTheClusterAllows(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if req.WaitTimeout > time.Hour {
				err := client.NewClientError("Acquire", client.ErrInvalidArgument, pb.ErrorCode_INVALID_ARGUMENT,
					map[string]string{"field": "wait_timeout", "min": "0s", "max": "1h0m0s"})
				return &client.AcquireResult{}, err
			}
			return m.RaftLockClient.Acquire(ctx, req)
		})
		if err := mustHold(t, m, "a").Release(t.Context()); err != nil {
			t.Error(err)
		}
		acquires, _, _ := m.calls()
		equal(t, "the second try", acquires[1].WaitTimeout, time.Hour)
		_, err := client.Hold(t.Context(), m, "a", client.WithWait(2*time.Hour))
		is(t, "a wait that was asked for", err, client.ErrInvalidArgument)
	})
}

// What cannot be asked for is refused before anything is sent.
func TestHoldRefuses(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		for _, bad := range []struct {
			field string
			want  error
			opt   client.HoldOption
		}{
			{"ttl", client.ErrInvalidTTL, client.WithTTL(0)},
			{"ttl", client.ErrInvalidTTL, client.WithTTL(-time.Second)},
			{"wait", client.ErrInvalidArgument, client.WithWait(0)},
		} {
			_, err := client.Hold(t.Context(), m, "a", bad.opt)
			is(t, bad.field, err, bad.want)
			if v, ok := errors.AsType[*client.ValidationError](err); !ok || v.Field != bad.field {
				t.Errorf("%v does not name the field %s", err, bad.field)
			}
		}
		_, err := client.Hold(t.Context(), nil, "a")
		is(t, "no client", err, client.ErrInvalidArgument)
		if acquires, _, _ := m.calls(); len(acquires) != 0 {
			t.Error("something was sent")
		}
		_, err = client.Hold(t.Context(), m, "")
		is(t, "no name", err, client.ErrInvalidArgument)
	})
}

func TestErrorNamesTheDeadlineThatCameFirst(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		h := mustHold(t, c.Client(), "invoices", client.WithClientID("web-2"))
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		_, err := client.Hold(ctx, c.Client(), "invoices", client.WithWait(time.Hour))
		is(t, "the error", err, client.ErrLockHeld, context.DeadlineExceeded)
		equal(t, "the text", err.Error(), `did not get lock "invoices" within 3s: held by web-2`)
		equal(t, "the release", h.Release(t.Context()), nil)
	})
}

// The work's context ends with the call of Release. That must not keep the release from being sent.
func TestReleaseWithTheContextOfItsOwnHold(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		for _, others := range [][]string{nil, {"b", "c"}} {
			h := mustHold(t, cl, "a", client.And(others...))
			ctx, cancel := context.WithTimeout(h.Context(), time.Minute)
			equal(t, "Release", h.Release(ctx), nil)
			cancel()
			for _, lock := range append(others, "a") {
				isFree(t, cl, lock)
			}
		}
	})
}

func TestMaxHoldFreesTheLocksOfHungWork(t *testing.T) {
	const limit, ttl = time.Minute, 5 * time.Second
	type work = func(context.Context, int64) error
	opts := []client.HoldOption{client.WithMaxHold(limit), client.WithTTL(ttl), client.And("b")}
	for name, run := range map[string]func(context.Context, client.Client, work) error{
		"Do": func(ctx context.Context, c client.Client, fn work) error { return client.Do(ctx, c, "a", fn, opts...) },
		"Once": func(ctx context.Context, c client.Client, fn work) error {
			_, err := client.Once(ctx, c, "a", time.Hour, fn, opts...)
			return err
		},
		"Hold": func(ctx context.Context, c client.Client, fn work) error {
			h, err := client.Hold(ctx, c, "a", opts...)
			if err != nil {
				return err
			}
			return errors.Join(fn(h.Context(), h.Token()), h.Release(ctx))
		},
	} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			cl := c.Client()
			must[*client.AcquireResult](t)(cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "first", TTL: 2 * limit}))
			err := run(t.Context(), cl, func(ctx context.Context, _ int64) error {
				begun := time.Now()
				<-ctx.Done()
				equal(t, name+": the time of the work", time.Since(begun), limit)
				time.Sleep(ttl + time.Second)
				isFree(t, cl, "a")
				isFree(t, cl, "b")
				return nil
			})
			is(t, name, err, client.ErrMaxHold, client.ErrLockLost)
			is(t, "no time", client.Do(t.Context(), cl, "a", nothing, client.WithMaxHold(0)), client.ErrInvalidArgument)
		})
	}
}

func TestHoldsBehindAWrapperShareATimerAndCountLosses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const holds, ttl = 100, 24 * time.Second
		c := testcluster.New(t, 1, testcluster.WithGRPC())
		cfg := c.ClientConfig()
		cfg.EnableMetrics = true
		cl := must[client.Client](t)(client.Dial(cfg))
		defer cl.Close()
		for i := range holds {
			must[*client.Held](t)(client.Hold(t.Context(), struct{ client.Client }{cl}, fmt.Sprint(i), client.WithTTL(ttl)))
		}
		time.Sleep(ttl/3 - 400*time.Millisecond) // only holds on one timer renew so early
		equal(t, "the renewals", int(cl.GetMetrics().GetSuccessCount("Renew")), holds)
		c.Crash(0)
		time.Sleep(ttl)
		equal(t, "the losses", int(cl.GetMetrics().(metrics.ClientSource).Measured().LocksLost), holds)
	})
}

func TestHandOverNeedsNoRead(t *testing.T) {
	for _, mode := range []client.StreamMode{client.StreamOn, client.StreamOff} {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 1, testcluster.WithGRPC())
			cfg := c.ClientConfig()
			cfg.Stream = mode
			cfg.DialOptions = append(cfg.DialOptions, grpc.WithChainUnaryInterceptor(
				func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
					if method == pb.RaftLock_GetLockInfo_FullMethodName {
						t.Errorf("mode %v: the client reads the lock", mode)
					}
					return invoke(ctx, method, req, reply, conn, opts...)
				}))
			cl := c.Dial(cfg)
			must[*client.AcquireResult](t)(cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "first", TTL: 5 * time.Second}))
			time.Sleep(time.Second) // the stream opens
			h := must[*client.Held](t)(client.Hold(t.Context(), cl, "a"))
			if early := info(t, c.Client(), "a").ExpiresAt.Sub(h.Lock().ExpiresAt); early < 0 || early > 200*time.Millisecond {
				t.Errorf("mode %v: the grant ends %v early", mode, early)
			}
			succeeds(t, h.Release(t.Context()))
		})
	}
}

func TestCancelledCallDoesNotReadAsAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Client()
		if _, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "other"}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, waiting := client.Hold(ctx, locks, "a")
		_, late := client.Hold(ctx, locks, "b")
		_, read := locks.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})
		for _, err := range []error{waiting, late, read} {
			if !errors.Is(err, context.Canceled) || !errors.Is(err, client.ErrUnavailable) || strings.Contains(err.Error(), "service unavailable") {
				t.Errorf("the error is %v", err)
			}
		}
	})
}

func TestHoldBehindAWrapperHasTheNameAndClockOfItsClient(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		named := must[*client.Held](t)(client.Hold(t.Context(), wrappers.Plain{Client: c.Node(0).Client()}, "a"))
		equal(t, "the owner names an instance", diagnostics.InstanceIn(named.Lock().OwnerID) != "", true)
		succeeds(t, named.Release(t.Context()))

		ahead := c.Client()
		ahead.SkewRate(1e6)
		time.Sleep(time.Minute)
		ahead.SkewRate(0)
		held := must[*client.Held](t)(client.Hold(t.Context(), wrappers.Plain{Client: ahead}, "b", client.WithTTL(time.Second)))
		ahead.Cut()
		time.Sleep(time.Second)
		is(t, "the hold after its TTL", held.Err(), client.ErrLockLost)
	})
}

// lateTimer is a context whose deadline has passed, although it has not ended yet.
type lateTimer struct{ context.Context }

func (lateTimer) Deadline() (time.Time, bool) { return time.Now(), true }

func TestWaitThatIsUsedUpGivesTheErrorOfItsContext(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		overdue, cancel := context.WithTimeout(t.Context(), 0)
		defer cancel()
		for ctx, want := range map[context.Context]error{
			cancelled: context.Canceled, overdue: context.DeadlineExceeded, lateTimer{t.Context()}: context.DeadlineExceeded,
		} {
			_, err := client.Once(ctx, c.Client(), "a", time.Hour, nothing, client.WithWait(0))
			for _, err := range []error{err, client.Do(ctx, c.Client(), "a", nothing, client.WithWait(-time.Second))} {
				is(t, "the error", err, want)
				isNot(t, "the error", err, client.ErrInvalidArgument, client.ErrOutcomeUnknown)
			}
		}
		is(t, "a wait that is overdue", client.Do(overdue, c.Client(), "a", nothing, client.WithWait(0)), client.ErrTimeout)
		is(t, "another invalid option", client.Do(overdue, c.Client(), "a", nothing, client.WithWait(0), client.WithMaxHold(0)), client.ErrInvalidArgument)
	})
}
