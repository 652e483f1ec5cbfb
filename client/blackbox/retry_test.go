package blackbox_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// What a real cluster makes of a call's second attempt.

// failingOnce makes a client whose first attempt fails with err. If applied is set, the cluster gets that attempt.
func (s *served) failingOnce(applied bool, err error) client.Client {
	failed := false
	fail := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		if method == pb.RaftLock_Ping_FullMethodName || failed {
			return invoke(ctx, method, req, reply, conn, opts...)
		}
		failed = true
		if !applied {
			method += "Nowhere"
		}
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_ = invoke(ctx, method, req, reply, conn, opts...) // its answer is lost
		return err
	}
	c := must[client.Client](s.t)(client.Dial(client.Config{
		Endpoints:   []string{addressOf(0)},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(s.dialler), grpc.WithUnaryInterceptor(fail)},
	}))
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

var errAnswerLost = status.Error(codes.Unavailable, "the connection broke")

// holdLock has another client take the lock "l" for an hour.
func (s *served) holdLock() *client.Lock {
	req := &client.AcquireRequest{LockID: "l", ClientID: "holder", TTL: time.Hour}
	return must[*client.AcquireResult](s.t)(s.Client().Acquire(s.t.Context(), req)).Lock
}

// wantTimeout fails unless a wait for the lock "l" times out after about d.
func wantTimeout(t *testing.T, c client.Client, timeout, d time.Duration) {
	t.Helper()
	begun := time.Now()
	_, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: "me", Wait: true, WaitTimeout: timeout})
	if took := time.Since(begun); !errors.Is(err, client.ErrTimeout) || (took-d).Abs() > time.Second {
		t.Errorf("a wait of %v ends after %v: %v", d, took, err)
	}
}

// The client does not know the cluster's default wait. It may be below the usual minute.
func TestRepeatedWaitOfTheClustersDefault(t *testing.T) {
	noLeader := must[*status.Status](t)(status.New(codes.Unavailable, "no leader").WithDetails(&pb.ErrorDetail{Code: pb.ErrorCode_NO_LEADER})).Err()
	for _, longest := range []time.Duration{10 * time.Second, time.Hour} {
		serve(t, func(t *testing.T, s *served) {
			s.holdLock()
			wantTimeout(t, s.failingOnce(true, errAnswerLost), 0, 5*time.Second)
			wantTimeout(t, s.failingOnce(false, noLeader), 0, 5*time.Second)
		}, testcluster.WithLimits(raftlock.Limits{DefaultWait: 5 * time.Second, MaxWait: longest}))
	}
}

// A repeat does not extend the waiter that it finds, which may be that of an earlier plain call.
func TestRepeatedPlainWaitLastsItsTime(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		s.holdLock()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := s.dial(0).Acquire(ctx, &client.AcquireRequest{LockID: "l", ClientID: "me", Wait: true, WaitTimeout: 3 * time.Second})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		wantTimeout(t, s.failingOnce(false, errAnswerLost), 10*time.Second, 10*time.Second)
	})
}

// A refusal that shows the very grant is no trace of an earlier attempt.
func TestRepeatedReleaseOfAnothersGrantIsRefused(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		req := &client.ReleaseRequest{LockID: "l", ClientID: "me", Version: s.holdLock().Version}
		if _, err := s.failingOnce(true, errAnswerLost).Release(t.Context(), req); !errors.Is(err, client.ErrNotLockOwner) {
			t.Errorf("over the network: %v", err)
		}
		leader := s.Leader()
		follower := (leader + 1) % 3
		s.Cut(leader, follower) // its answers are lost
		time.AfterFunc(2*time.Second, s.Heal)
		if _, err := s.Node(follower).Client().Release(t.Context(), req); !errors.Is(err, client.ErrNotLockOwner) {
			t.Errorf("in process: %v", err)
		}
	})
}

// The waiter's turn came first. It must not be told that it has left the queue.
func TestRepeatedCancelOfAWaitThatGotTheLock(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		must[*client.EnqueueResult](t)(s.Client().EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "l", ClientID: "me"}))
		_, err := s.failingOnce(true, errAnswerLost).CancelWait(t.Context(), &client.CancelWaitRequest{LockID: "l", ClientID: "me"})
		is(t, "the holder's cancel", err, client.ErrNotWaiting)

		must[*client.EnqueueResult](t)(s.Client().EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "l", ClientID: "next"}))
		_, err = s.failingOnce(true, errAnswerLost).CancelWait(t.Context(), &client.CancelWaitRequest{LockID: "l", ClientID: "next"})
		equal(t, "the waiter's cancel", err, nil)
	})
}

// The table remembers that it has refused a repeat. More repeats would get the same answer, also
// when the table has room again.
func TestWaitEndsAtAFullTableAfterALostAnswer(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		s.holdLock()
		must[*client.EnqueueResult](t)(s.Client().EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "l", ClientID: "first"}))
		err := client.Do(t.Context(), s.failingOnce(true, errAnswerLost), "l", never(t), client.WithWait(5*time.Second))
		is(t, "the error", err, client.ErrRateLimit)
		isNot(t, "the error", err, client.ErrTimeout, client.ErrOutcomeUnknown)
	}, testcluster.WithLimits(raftlock.Limits{Waiters: 1}))
}

// A caller repeats a call by itself, as ErrOutcomeUnknown says. The first call arrives last.
func TestOwnRepeatSettlesTheCall(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		held, c, ctx := s.holdLock(), s.dial(0), t.Context()
		first := client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: "r"}
		repeat := first
		repeat.Attempt = 2
		_, err := c.Acquire(ctx, &repeat)
		is(t, "the repeat", err, client.ErrLockHeld)
		must[*client.ReleaseResult](t)(c.Release(ctx, &client.ReleaseRequest{LockID: "l", ClientID: "holder", Version: held.Version}))
		_, _ = c.Acquire(ctx, &first) // nobody waits for its answer
		isFree(t, c, "l")
	})
}

// The table does not remember that a plain wait was cancelled. Its lost attempt can still get the lock.
func TestCancelledPlainWaitAfterALostAttemptIsUnknown(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		s.holdLock()
		other := s.Client()
		time.AfterFunc(time.Second, func() {
			_, _ = other.CancelWait(t.Context(), &client.CancelWaitRequest{LockID: "l", ClientID: "me"})
		})
		_, err := s.failingOnce(false, errAnswerLost).Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: "me", Wait: true})
		is(t, "the error", err, client.ErrNotWaiting, client.ErrOutcomeUnknown)
	})
}

// WithWait makes several calls. The first got the lock, and the last met no leader.
func TestWithWaitRemembersAnUnknownOutcome(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		cutOff := s.deafFollower()
		_, err := client.Hold(t.Context(), s.Node(cutOff).Client(), "l", client.WithWait(time.Minute), client.WithTTL(time.Hour))
		info := must[*client.LockInfo](t)(s.Node(s.Leader()).Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "l"}))
		s.Heal()
		equal(t, "whether the first call has the lock", info.OwnerID != "", true)
		is(t, "the error", err, client.ErrTimeout, client.ErrOutcomeUnknown, context.DeadlineExceeded)
		isNot(t, "the error", err, client.ErrLeaderUnavailable, client.ErrLockHeld)
	})
}

// deafFollower returns a follower that hears nobody any more. Its calls reach the leader for a moment.
func (s *served) deafFollower() int {

	follower := (s.Leader() + 1) % 3
	s.Cut(testcluster.Everyone, follower)
	time.AfterFunc(100*time.Millisecond, func() { s.Isolate(follower) })
	return follower
}

// The repeat of an unknown attempt finds its member overloaded. Callers must learn that the
// cluster may answer later, as they do over the network.
func TestUnknownOutcomeAtAnOverloadedMember(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		node := s.Node(s.deafFollower())
		c, slow := node.Client(), client.DefaultRetryPolicy()
		slow.InitialBackoff = 2 * time.Second
		c.SetRetryPolicy(slow)
		var other sync.WaitGroup
		other.Go(func() { // it takes the only place for repeats
			_, _ = node.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "other", ClientID: "me", RequestID: "r", Attempt: 2})
		})
		_, err := c.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: "r"})
		other.Wait()
		s.Heal()
		is(t, "the error", err, client.ErrRateLimit, client.ErrOutcomeUnknown, client.ErrUnavailable)
	}, testcluster.WithLimits(raftlock.Limits{Pending: 1}))
}

// The member that granted the lock hangs, and the others serve. The caller's policy repeats nothing,
// or no timeouts. The withdrawal must reach another member all the same.
func TestWithdrawalLeavesAHungMemberUnderAnyPolicy(t *testing.T) {
	noTimeouts := client.DefaultRetryPolicy()
	noTimeouts.RetryableErrors = []pb.ErrorCode{pb.ErrorCode_UNAVAILABLE}
	for name, policy := range map[string]client.RetryPolicy{"default": client.DefaultRetryPolicy(), "no retries": {}, "no timeouts": noTimeouts} {
		t.Run(name, func(t *testing.T) {
			serve(t, func(t *testing.T, s *served) {
				ctx, cancel := context.WithCancel(t.Context())
				var hung atomic.Pointer[grpc.ClientConn]
				c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
					if method == pb.RaftLock_Acquire_FullMethodName {
						_ = invoke(ctx, method, req, reply, conn, opts...)
						hung.Store(conn)
						cancel()
					}
					if at := hung.Load(); at == nil || at.Target() != conn.Target() {
						return invoke(ctx, method, req, reply, conn, opts...)
					}
					<-ctx.Done()
					return status.FromContextError(ctx.Err()).Err()
				})
				must[*client.HealthStatus](t)(c.Health(ctx, &client.HealthRequest{})) // it names the leader
				time.Sleep(time.Second)
				c.SetRetryPolicy(policy)
				_, err := client.Hold(ctx, c, "l", client.WithTTL(time.Hour), client.NoWait())
				is(t, "the error", err, client.ErrOutcomeUnknown)
				time.Sleep(time.Minute)
				isFree(t, s.Client(), "l")
			})
		})
	}
}

// Hold asks for a shorter wait if the cluster refuses its own. A proxy has held the first attempt
// back meanwhile. It passes that on without headers and with a short timeout, so its wait is allowed.
func TestLateAttemptIsRefusedAfterAShorterWait(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		var late func()
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if method != pb.RaftLock_Acquire_FullMethodName || late != nil {
				return invoke(ctx, method, req, reply, conn, opts...)
			}
			late = func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_ = invoke(ctx, method, req, new(pb.AcquireResponse), conn)
			}
			_ = invoke(ctx, pb.RaftLock_Ping_FullMethodName, new(pb.PingRequest), new(pb.PingResponse), conn) // so it counts as sent
			return status.Error(codes.Unavailable, "the connection broke")
		})
		held := must[*client.Held](t)(client.Hold(t.Context(), c, "l", client.WithTTL(time.Hour)))
		is(t, "the release", held.Release(t.Context()), nil)
		late()
		isFree(t, s.Client(), "l")
	}, testcluster.WithLimits(raftlock.Limits{MaxWait: time.Minute}))
}

// The first attempt has got the lock. The repeat meets a new leader with a smaller MaxTTL,
// as when the limits are changed by a rolling restart. That leader does not ask the table.
func TestRepeatThatIsRefusedForItsTTLIsWithdrawn(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			ask, ok := req.(*pb.AcquireRequest)
			if ok && ask.GetAttempt() > 1 {
				ask.Ttl.Seconds *= 2 // this stands for the smaller limit
			}
			err := invoke(ctx, method, req, reply, conn, opts...)
			if ok && ask.GetAttempt() == 1 {
				return status.Error(codes.Unavailable, "the connection broke")
			}
			return err
		})
		_, err := client.Hold(t.Context(), c, "l", client.WithTTL(time.Hour))
		is(t, "Hold", err, client.ErrInvalidTTL)
		time.Sleep(5 * time.Second)
		isFree(t, s.Client(), "l")
		is(t, "Hold", err, client.ErrOutcomeUnknown)
	}, testcluster.WithLimits(raftlock.Limits{MaxTTL: time.Hour}))
}

// A client gets a grant, and its member crashes. The next member does not know that the grant was returned.
func TestCancelledCallAtAnotherMemberSparesTheGrant(t *testing.T) {
	for name, connect := range map[string]func(*served) client.Client{
		"remote":      func(s *served) client.Client { return s.dial(1, 0, 2) },
		"testcluster": func(s *served) client.Client { return s.ClientOn(1) },
	} {
		t.Run(name, func(t *testing.T) {
			serve(t, func(t *testing.T, s *served) {
				c, req := connect(s), &client.AcquireRequest{LockID: "l", ClientID: "web", RequestID: "r", TTL: time.Hour}
				must[*client.AcquireResult](t)(c.Acquire(t.Context(), req))
				s.crash(1)
				time.Sleep(5 * time.Second)
				info(t, c, "l") // the client moves
				s.DelayDisk(0, 20*time.Millisecond, 0)
				s.DelayDisk(2, 20*time.Millisecond, 0)
				short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
				defer cancel()
				_, err := c.Acquire(short, req)
				is(t, "the error", err, client.ErrOutcomeUnknown)
				time.Sleep(5 * time.Second)
				equal(t, "the holder", info(t, c, "l").OwnerID, "web")
			})
		})
	}
}

// A member's own call is cancelled while it serves a call of the holder with the same RequestID.
// That call ends last. The member must still withdraw in its own name.
func TestMemberWithdrawsWithItsOwnAsker(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		holder, req := s.dial(0), client.AcquireRequest{LockID: "l", ClientID: "web", RequestID: "r", TTL: time.Hour}
		must[*client.AcquireResult](t)(holder.Acquire(t.Context(), &req))
		for i := range 3 {
			s.DelayDisk(i, 20*time.Millisecond, 0)
		}
		short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		go func() { _, _ = holder.Acquire(short, &req) }()
		time.Sleep(5 * time.Millisecond)
		ended, end := context.WithCancel(t.Context())
		end()
		repeat := req
		repeat.Attempt = 2
		_, err := s.Node(0).Client().Acquire(ended, &repeat)
		is(t, "the error", err, context.Canceled)
		time.Sleep(5 * time.Second)
		equal(t, "the holder", info(t, holder, "l").OwnerID, "web")
	})
}

// Close ends an Acquire that has the context of Lead, such as a wrapper's own. A client of testcluster
// must withdraw it, but spare a grant that it has returned.
func TestCallThatEndsWithCloseIsWithdrawn(t *testing.T) {
	for name, holder := range map[string]string{"first call": "", "second call": "web"} {
		t.Run(name, func(t *testing.T) {
			serve(t, func(t *testing.T, s *served) {
				c, req := s.Client(), &client.AcquireRequest{LockID: "l", ClientID: "web", RequestID: "r", TTL: time.Hour}
				if holder != "" {
					must[*client.AcquireResult](t)(c.Acquire(t.Context(), req))
				}
				for i := range 3 {
					s.DelayDisk(i, 20*time.Millisecond, 0)
				}
				time.AfterFunc(10*time.Millisecond, func() { _ = c.Close() })
				_, err := c.Acquire(callctx.Options{EndOnClose: true}.In(t.Context()), req)
				is(t, "the error", err, client.ErrOutcomeUnknown)
				time.Sleep(time.Second) // after 2 s, the leader would end the grant itself
				equal(t, "the holder", info(t, s.Client(), "l").OwnerID, holder)
			})
		})
	}
}
