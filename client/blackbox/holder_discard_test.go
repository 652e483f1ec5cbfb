package blackbox_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// dialWithOutage makes a client whose calls are lost while down is set.
func (s *served) dialWithOutage(down *atomic.Bool) client.Client {
	return s.dialWithCredentials(down, new(atomic.Bool))
}

// An outage ends after Acquire has given up the release of the last grant, and before its own last retry.
func TestHandleDoesNotWaitForItsOwnGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		var down atomic.Bool
		handle := acquired(t, s.dialWithOutage(&down), "a", time.Hour)
		down.Store(true)
		is(t, "Release", handle.Release(t.Context()), client.ErrUnavailable)
		time.AfterFunc(time.Second, func() { down.Store(false) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		equal(t, "Acquire", handle.Acquire(ctx, time.Hour, true), nil)
	})
}

// The TTL is paused during an outage. So the lost grant is still there when the cluster is back.
func TestLeadDoesNotWaitForItsOwnGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		const ttl, outage = time.Minute, 90 * time.Second
		ctx, cancel := context.WithTimeout(t.Context(), outage+ttl/3)
		defer cancel()
		first := true
		err := client.Lead(ctx, s.dial(0, 1, 2), "a", func(ctx context.Context, _ int64) error {
			if first {
				first = false
				s.Partition()
				time.AfterFunc(outage, s.Heal)
				<-ctx.Done()
			}
			return nil
		}, client.WithTTL(ttl))
		equal(t, "Lead", err, nil)
	})
}

// An outage begins while a set waits for its second lock. The first one is lost, and cannot be released.
func TestLeadDoesNotWaitForAPartOfItsOwnSet(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		const ttl, outage = time.Minute, 90 * time.Second
		acquired(t, s.Client(), "b", 3*time.Second)
		time.AfterFunc(time.Second, func() { s.Partition() })
		time.AfterFunc(outage, s.Heal)
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(outage+ttl/3, cancel).Stop()
		equal(t, "Lead", client.Lead(ctx, s.dial(0, 1, 2), "a", workFor(0), client.WithTTL(ttl), client.And("b")), nil)
	})
}

// An outage begins before the first renewal of a new grant. That grant is given up, and cannot be released.
func TestRepeatDoesNotWaitForAGrantThatWasGivenUp(t *testing.T) {
	testsize.FullOnly(t)
	const outage = 90 * time.Second
	ttl := client.WithTTL(15 * time.Second)
	for _, isSet := range []bool{false, true} {
		serve(t, func(t *testing.T, s *served) {
			c := s.leaderlessAtTheGrant(outage)
			ctx, cancel := context.WithCancel(t.Context())
			defer time.AfterFunc(outage+22*time.Second, cancel).Stop() // 12 s after the outage
			if isSet {
				equal(t, "Do with a set", client.Do(ctx, c, "l", workFor(0), ttl, client.And("a"), client.WithWait(time.Hour)), nil)
			} else {
				equal(t, "Lead", client.Lead(ctx, c, "l", workFor(0), ttl), nil)
			}
		})
	}
}

// The same for a handle, whose caller repeats Acquire.
func TestHandleDoesNotWaitForAGrantThatWasGivenUp(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		const ttl, outage = 15 * time.Second, 90 * time.Second
		handle := must[client.LockHandle](t)(client.NewLockHandle(s.leaderlessAtTheGrant(outage), "l", "me"))
		ctx, cancel := context.WithCancel(t.Context())
		defer time.AfterFunc(outage+22*time.Second, cancel).Stop() // 12 s after the outage
		err := handle.Acquire(ctx, ttl, true)
		is(t, "the first Acquire", err, client.ErrLockLost)
		for err != nil && ctx.Err() == nil {
			err = handle.Acquire(ctx, ttl, true)
		}
		equal(t, "the last Acquire", err, nil)
		equal(t, "Close", handle.Close(t.Context()), nil)
	})
}

// An outage makes Hold give up a share. Afterwards the next share fits beside it, and ends the wait.
func TestShareThatWasGivenUpIsReleasedAfterTheWait(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.Client()
		m := newMachine(c)
		m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
			return nil, client.ErrUnavailable
		})
		m.onRelease(func(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
			return nil, client.ErrUnavailable
		})
		first := true
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if ctx.Err() != nil {
				return nil, ctx.Err() // the withdrawal is lost, too
			}
			res, err := c.Acquire(ctx, req)
			if first {
				first, res.Lock.ExpiresAt = false, time.Now() // as after a long wait
				return res, err
			}
			time.Sleep(50 * time.Millisecond) // between two releases
			m.mend()
			return res, err
		})
		held := mustHold(t, m, "a", client.Shared(), client.WithTTL(time.Hour), client.WithWait(time.Minute))
		equal(t, "Release", held.Release(t.Context()), nil)
		time.Sleep(10 * time.Second)
		isFree(t, c, "a")
	})
}

// errBreakerOpen is the error of a wrapper that does not pass a call on.
var errBreakerOpen = errors.New("the circuit breaker is open")

func refusedRelease(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
	return nil, errBreakerOpen
}

// A wrapper fails the release of the last grant with an error of its own.
func TestHandleBehindAWrapperDoesNotWaitForItsOwnGrant(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", time.Hour)
		m.onRelease(refusedRelease)
		is(t, "Release", handle.Release(t.Context()), errBreakerOpen)
		time.AfterFunc(time.Second, m.mend)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		equal(t, "Acquire", handle.Acquire(ctx, time.Hour, true), nil)
	})
}

// A handle plans to release a late renewal at the grant's known end. A failed Release must not wait for that.
func TestFailedReleaseDoesNotWaitForAPlannedOne(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", 24*time.Hour)
		m.cut()
		is(t, "Renew", handle.Renew(t.Context(), time.Hour), client.ErrLockLost) // 14 min before that end
		is(t, "Close", handle.Close(t.Context()), client.ErrOutcomeUnknown)
		m.mendAndDrain()
		isFree(t, m, "a")
	})
}

// The network is back, but a release in the background still waits for its lost answer.
func TestReleaseDoesNotWaitForOneInTheBackground(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		held := mustHold(t, m, "a", client.WithTTL(time.Hour))
		release := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return held.Release(ctx)
		}
		m.cut()
		is(t, "the first Release", release(), client.ErrOutcomeUnknown)
		time.Sleep(time.Second)
		m.mend()
		equal(t, "the second Release", release(), nil)
		isFree(t, m, "a")
	})
}

// dialWithCredentials is dialWithOutage. Once rotated is set, it denies calls without tenantKey.
func (s *served) dialWithCredentials(down, rotated *atomic.Bool) client.Client {
	return s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		switch {
		case down.Load():
			return status.Error(codes.Unavailable, "the network is down")
		case rotated.Load() && ctx.Value(tenantKey{}) == nil:
			return status.Error(codes.Unauthenticated, "the credentials have expired")
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	})
}

// A handle can outlive the credentials of its Acquire. Each of its calls brings new ones.
func TestFailedReleaseIsRepeatedWithItsOwnCredentials(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		var down, rotated atomic.Bool
		c := s.dialWithCredentials(&down, &rotated)
		handle := acquired(t, c, "a", time.Hour)
		rotated.Store(true)
		for _, ctx := range []context.Context{t.Context(), context.WithValue(t.Context(), tenantKey{}, true)} { // the first is denied
			down.Store(true)
			is(t, "Release", handle.Release(ctx), client.ErrUnavailable)
			down.Store(false)
			time.Sleep(10 * time.Second)
		}
		isFree(t, s.Client(), "a")
	})
}

// Two releases fail in one outage. Only one of them has credentials that are still valid afterwards.
func TestReleasesOfOneOutageAreRepeatedWithValidCredentials(t *testing.T) {
	for _, valid := range [][]bool{{false, true}, {true, false}} {
		serve(t, func(t *testing.T, s *served) {
			var down, rotated atomic.Bool
			handle := acquired(t, s.dialWithCredentials(&down, &rotated), "a", time.Hour)
			down.Store(true)
			for _, isValid := range valid {
				ctx := t.Context()
				if isValid {
					ctx = context.WithValue(ctx, tenantKey{}, true)
				}
				is(t, "Release", handle.Release(ctx), client.ErrUnavailable)
			}
			rotated.Store(true)
			down.Store(false)
			time.Sleep(10 * time.Second)
			isFree(t, s.Client(), "a")
		})
	}
}

// The handle has lost its lock, and its holder has 36 s to stop. A call that does nothing must not take those.
func TestAcquireWithAnEndedContextLeavesTheLastGrant(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		handle := acquired(t, c.Client(), "a", time.Hour)
		time.Sleep(time.Hour - 30*time.Second)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		is(t, "Acquire", handle.Acquire(ctx, time.Hour, true), context.Canceled)
		time.Sleep(10 * time.Second)
		equal(t, "the holder", info(t, c.Client(), "a").OwnerID, "me")
	})
}

// Only the identity that took a lock can release it. A refusal of another one does not end the grant.
func TestReleaseOfAnotherIdentitySettlesNothing(t *testing.T) {
	for _, outage := range []bool{true, false} {
		bubble(t, func(t *testing.T, cluster *testcluster.Cluster) {
			var down atomic.Bool
			c := cluster.Client()
			m := newMachine(c)
			m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
				if ctx.Value(tenantKey{}) != nil { // as a member passes it on
					return c.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "another::me", Version: req.Version})
				}
				if down.Load() {
					return nil, client.NewClientError("Release", unknown(nil), pb.ErrorCode_UNAVAILABLE, nil)
				}
				return c.Release(ctx, req)
			})
			handle := acquired(t, m, "a", time.Hour)
			if down.Store(outage); outage {
				is(t, "Release in the outage", handle.Release(t.Context()), client.ErrOutcomeUnknown)
			}
			another := context.WithValue(t.Context(), tenantKey{}, true)
			is(t, "Release of another identity", handle.Release(another), client.ErrNotLockOwner)
			is(t, "Close of another identity", handle.Close(another), client.ErrNotLockOwner)
			if down.Store(false); !outage {
				equal(t, "Release of the owner", handle.Release(t.Context()), nil)
			}
			time.Sleep(10 * time.Second)
			isFree(t, c, "a")
		})
	}
}

// heldBack makes a client whose releases take 3 s longer, before or after the member has them. It counts them.
func (s *served) heldBack(before bool, releases *atomic.Int32) client.Client {
	return s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method != pb.RaftLock_Release_FullMethodName {
			return invoke(ctx, method, req, reply, conn, opts...)
		}
		releases.Add(1)
		var err error
		if !before {
			err = invoke(ctx, method, req, reply, conn, opts...)
		}
		select {
		case <-time.After(3 * time.Second):
		case <-ctx.Done():
			return status.FromContextError(ctx.Err()).Err()
		}
		if before {
			err = invoke(ctx, method, req, reply, conn, opts...)
		}
		return err
	})
}

// The client divides the 5 s of a release among the members. Each part is too short for a slow proxy or link.
func TestSlowReleaseComesToAnEnd(t *testing.T) {
	for _, before := range []bool{true, false} {
		serve(t, func(t *testing.T, s *served) {
			var releases atomic.Int32
			equal(t, "Do", client.Do(t.Context(), s.heldBack(before, &releases), "a", workFor(0), client.WithTTL(time.Hour)), nil)
			time.Sleep(20 * time.Second)
			isFree(t, s.Client(), "a")
			releases.Store(0)
			time.Sleep(time.Minute)
			equal(t, "the further releases", releases.Load(), int32(0))
		})
	}
}

// The last member gets the rest of the 5 s, and may not use it. With few retries, a slow release
// then fails before its time is up.
func TestSlowReleaseBesideAMemberWithoutALeader(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		noLeader := must[*status.Status](t)(status.New(codes.Unavailable, "no leader").WithDetails(&pb.ErrorDetail{Code: pb.ErrorCode_NO_LEADER}))
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if method != pb.RaftLock_Release_FullMethodName {
				return invoke(ctx, method, req, reply, conn, opts...)
			}
			if strings.HasSuffix(conn.Target(), addressOf(2)) {
				return noLeader.Err()
			}
			select {
			case <-time.After(3 * time.Second):
				return invoke(ctx, method, req, reply, conn, opts...)
			case <-ctx.Done():
				return status.FromContextError(ctx.Err()).Err()
			}
		})
		policy := client.DefaultRetryPolicy()
		policy.MaxRetries = 1
		c.SetRetryPolicy(policy)
		equal(t, "Do", client.Do(t.Context(), c, "a", workFor(0), client.WithTTL(time.Hour)), nil)
		time.Sleep(time.Minute)
		isFree(t, s.Client(), "a")
	})
}

// The second release takes over when the first gives up. It does not get another day.
func TestTwoFailedReleasesAreRepeatedForOneDay(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		hold := must[*client.Held](t)(client.Hold(t.Context(), m, "a"))
		m.onRelease(lostRelease)
		for range 2 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			is(t, "Release", hold.Release(ctx), client.ErrOutcomeUnknown)
			cancel()
		}
		time.Sleep(24*time.Hour + time.Minute)
		_, _, before := m.calls()
		time.Sleep(time.Minute)
		_, _, after := m.calls()
		equal(t, "the releases after a day", after-before, 0)
	})
}

// The answer of a renewal is lost. The handle releases what that has won, at the end that it knows.
func TestLateRenewalIsReleasedWithValidCredentials(t *testing.T) {
	for _, acquireIsValid := range []bool{false, true} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(c.Client())
			handle := acquired(t, m, "a", time.Minute)
			m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
				must[*client.RenewResult](t)(m.RaftLockClient.Renew(ctx, req))
				return brokenRenewal(ctx, req)
			})
			m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
				if ofAcquire := ctx.Value(tenantKey{}) == nil; ofAcquire != acquireIsValid {
					return nil, client.ErrPermissionDenied
				}
				return m.RaftLockClient.Release(ctx, req)
			})
			is(t, "Renew", handle.Renew(context.WithValue(t.Context(), tenantKey{}, true), time.Hour), client.ErrOutcomeUnknown)
			time.Sleep(time.Minute + time.Second)
			isFree(t, m, "a")
		})
	}
}

// Nobody calls the handle of DoWithLock again.
func TestReleaseThatAWrapperFailsIsRepeated(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		for _, c := range []client.Client{s.Node(0).Client(), s.dial(0, 1, 2)} {
			m := newMachine(c)
			m.onRelease(refusedRelease)
			equal(t, "DoWithLock", client.DoWithLock(t.Context(), m, "a", "me", time.Hour, func(context.Context) error { return nil }), nil)
			m.mendAndDrain()
			isFree(t, c, "a")
		}
	})
}

func TestReleaseBehindAWrapperThatRenamesTheRequestIsRepeated(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		for _, c := range []client.Client{s.Node(0).Client(), s.dial(0, 1, 2)} {
			m := newMachine(c)
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				req.RequestID = "shop/" + req.RequestID
				return c.Acquire(ctx, req)
			})
			m.onRelease(refusedRelease)
			equal(t, "DoWithLock", client.DoWithLock(t.Context(), m, "a", "me", time.Hour, func(context.Context) error { return nil }), nil)
			m.mendAndDrain()
			isFree(t, c, "a")
		}
	})
}
