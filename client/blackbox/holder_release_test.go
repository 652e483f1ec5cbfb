package blackbox_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

// A program closes its client when Hold has failed. That ends a release in the background.
// The cluster is healthy, and must not keep a grant that the program never got.

// closedAtOnce returns a machine with a client over the network. Its releases lose the race with Close.
func (s *served) closedAtOnce(wrap func(client.Client) client.RaftLockClient) (m *machine, closeAndWait func()) {
	c := s.dial(0, 1, 2)
	m = newMachine(wrap(c))
	m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
		time.Sleep(time.Millisecond)
		return c.Release(ctx, req)
	})
	return m, func() {
		equal(s.t, "Close", c.Close(), nil)
		time.Sleep(3 * time.Second) // a grant that no call has learned of ends, too
	}
}

// The grant seems to be over. Its renewal is applied, but the answer is lost.
func TestGrantWithALostFirstRenewalIsWithdrawn(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		m, closeAndWait := s.closedAtOnce(func(c client.Client) client.RaftLockClient {
			return &lateOnce{RaftLockClient: c, then: func() { time.Sleep(7 * time.Second) }}
		})
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			_, _ = m.RaftLockClient.Renew(ctx, req)
			time.Sleep(3 * time.Second)
			return brokenRenewal(ctx, req)
		})
		_, err := client.Hold(t.Context(), m, "l", client.WithTTL(10*time.Second))
		is(t, "the error", err, client.ErrOutcomeUnknown)
		closeAndWait()
		isFree(t, s.Client(), "l")
	})
}

// The time of WithWait ends while the third lock is being written.
func TestSetThatRunsOutOfTimeLeavesNoGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		m, closeAndWait := s.closedAtOnce(func(c client.Client) client.RaftLockClient { return c })
		for i := range 3 {
			s.DelayDisk(i, 50*time.Millisecond, 0)
		}
		_, err := client.Hold(t.Context(), m, "a", client.And("b", "c"), client.WithWait(230*time.Millisecond))
		is(t, "the error", err, client.ErrTimeout)
		closeAndWait()
		isFree(t, s.Client(), "a")
		isFree(t, s.Client(), "b")
	})
}

// The client is closed while the set waits for its second lock.
func TestCloseWhileASetWaitsLeavesNoGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		take(t, s.Client(), "b")
		for _, c := range []client.Client{s.dial(0, 1, 2), s.Node(0).Client()} {
			time.AfterFunc(time.Second, func() { _ = c.Close() })
			is(t, "the error", client.Lead(t.Context(), c, "a", workFor(0), client.And("b")), client.ErrClientClosed)
			time.Sleep(time.Second)
			isFree(t, s.Client(), "a")
		}
	})
}

// The handle is closed just as the grant arrives.
func TestGrantThatMeetsAClosedHandleIsWithdrawn(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		m, closeAndWait := s.closedAtOnce(func(c client.Client) client.RaftLockClient { return c })
		h, err := client.NewLockHandle(m, "l", "me")
		equal(t, "NewLockHandle", err, nil)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			res, err := m.RaftLockClient.Acquire(ctx, req)
			equal(t, "the handle's Close", h.Close(t.Context()), nil)
			return res, err
		})
		is(t, "the error", h.Acquire(t.Context(), time.Minute, true), client.ErrClientClosed)
		closeAndWait()
		isFree(t, s.Client(), "l")
	})
}

// A program with a member of its own closes that member when Hold has failed.
func TestMemberThatIsClosedAfterAFailedSetLeavesNoGrant(t *testing.T) {
	for after := range 3 { // the leader, and each follower
		serve(t, func(t *testing.T, s *served) {
			own := (s.Leader() + after) % 3
			for i := range 3 {
				s.DelayDisk(i, 50*time.Millisecond, 0)
			}
			_, err := client.Hold(t.Context(), s.Node(own).Client(), "a", client.And("b", "c"), client.WithWait(115*time.Millisecond))
			is(t, "the error", err, client.ErrTimeout)
			equal(t, "Close", s.Node(own).Close(), nil)
			s.crash(own) // it only takes the closed member away
			time.Sleep(5 * time.Second)
			isFree(t, s.Node((own+1)%3).Client(), "a")
		})
	}
}

// Close waits only briefly for a withdrawal that cannot be committed.
func TestMemberThatCannotWithdrawIsClosedInTime(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		own := (s.Leader() + 1) % 3
		s.HangDisk((own + 1) % 3)
		s.HangDisk((own + 2) % 3)
		_, err := client.Hold(t.Context(), s.Node(own).Client(), "l", client.WithWait(10*time.Millisecond))
		is(t, "the error", err, client.ErrOutcomeUnknown)
		begun := time.Now()
		equal(t, "Close", s.Node(own).Close(), nil)
		if took := time.Since(begun); took > time.Second {
			t.Errorf("Close took %v", took)
		}
		s.crash(own)
		s.MendDisk((own + 1) % 3)
		s.MendDisk((own + 2) % 3)
	})
}

// Once has its lock, and looks at the record again. The client is closed before the answer
// comes. The other instances must not wait for the TTL.
func TestCloseBeforeOnceRunsItsJobLeavesNoGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		var c client.Client
		looks := 0
		closeAtSecondLook := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if read, ok := req.(*pb.GetLockInfoRequest); ok && read.GetLockId() == "job:done" {
				if looks++; looks == 2 {
					go func() { _ = c.Close() }()
					<-ctx.Done()
				}
			}
			return invoke(ctx, method, req, reply, conn, opts...)
		}
		c = s.dialThrough(closeAtSecondLook)
		ran, err := client.Once(t.Context(), c, "job", time.Hour, workFor(0))
		is(t, "the error", err, client.ErrClientClosed)
		equal(t, "ran", ran, false)
		time.Sleep(time.Second)
		isFree(t, s.Client(), "job")
	})
}

// A wrapper, as for traces, hides which client it has. Close must still withdraw what a set has got.
func TestCloseOfAWrappedClientLeavesNoPartOfASet(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		take(t, s.Client(), "b")
		c := struct{ client.Client }{s.dial(0, 1, 2)}
		time.AfterFunc(time.Second, func() { _ = c.Close() })
		_, err := client.Hold(t.Context(), c, "a", client.And("b"))
		is(t, "the error", err, client.ErrClientClosed)
		time.Sleep(time.Second)
		isFree(t, s.Client(), "a")
	})
}

// tenant is a wrapper that changes what it passes on: it adds credentials, and a prefix to the names of locks.
type tenant struct {
	client.Client
	prefix string
}

type tenantKey struct{}

func (c tenant) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	own := *req
	own.LockID = c.prefix + req.LockID
	return c.Client.Acquire(context.WithValue(ctx, tenantKey{}, true), &own)
}

func (c tenant) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	own := *req
	own.LockID = c.prefix + req.LockID
	synctest.Wait() // it loses the race with Close
	return c.Client.Release(context.WithValue(ctx, tenantKey{}, true), &own)
}

// A withdrawal needs the lock's name and the credentials as the wrapper has passed them on.
func TestWithdrawalIsOfWhatAWrapperHasSent(t *testing.T) {
	onlyTenants := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if ctx.Value(tenantKey{}) == nil {
			return status.Error(codes.PermissionDenied, "no credentials")
		}
		return invoke(ctx, method, req, reply, conn, opts...)
	}
	for _, prefix := range []string{"", "tenant/"} {
		serve(t, func(t *testing.T, s *served) {
			take(t, s.Client(), prefix+"b")
			c := tenant{s.dialThrough(onlyTenants), prefix}
			time.AfterFunc(time.Second, func() { _ = c.Close() })
			_, err := client.Hold(t.Context(), c, "a", client.And("b"))
			is(t, "the error", err, client.ErrClientClosed)
			time.Sleep(time.Second)
			isFree(t, s.Client(), prefix+"a")
		})
	}
}

// Another instance has done the job while Once waited. The client is closed during the release.
func TestCloseAfterOnceFoundItsJobDoneLeavesNoGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		go func() { _, _ = client.Once(t.Context(), s.Client(), "job", time.Hour, workFor(time.Second)) }()
		time.Sleep(500 * time.Millisecond)
		m, closeAndWait := s.closedAtOnce(func(c client.Client) client.RaftLockClient { return c })
		m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
			time.Sleep(2 * time.Second) // longer than Once waits for it
			return m.RaftLockClient.Release(ctx, req)
		})
		ran, err := client.Once(t.Context(), m, "job", time.Hour, workFor(0), client.WithWait(time.Second))
		equal(t, "the error", err, nil)
		equal(t, "ran", ran, false)
		closeAndWait()
		isFree(t, s.Client(), "job")
	})
}
