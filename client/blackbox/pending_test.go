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
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// A wrapper sends a copy of each Acquire, and cancels it after Hold has returned.
// The withdrawal of that copy would end the grant.
func TestLateCopyOfAnAcquireIsNotWithdrawn(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c, slow := s.dial(0, 1, 2), s.dialThrough(losesGrants)
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			second := *req
			time.AfterFunc(time.Second, func() {
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Millisecond)
				defer cancel()
				_, _ = slow.Acquire(ctx, &second)
			})
			return c.Acquire(ctx, req)
		})
		held := must[*client.Held](t)(client.Hold(t.Context(), m, "l"))
		time.Sleep(5 * time.Second)
		_, err := client.Hold(t.Context(), s.Client(), "l", client.NoWait())
		is(t, "a second Hold", err, client.ErrLockHeld)
		equal(t, "Release", held.Release(t.Context()), nil)
	})
}

// A wrapper repeats an Acquire with a new client, and closes the old one. That withdraws
// the request, so Hold must not return its grant.
func TestGrantThatAClosedClientWithdrawsIsNotReturned(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		old, next := s.dialThrough(losesGrants), s.dial(0, 1, 2)
		m := newMachine(next)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			_, _ = old.Acquire(ctx, req)
			defer func() { _ = old.Close() }()
			return next.Acquire(ctx, req)
		})
		_, err := client.Hold(t.Context(), m, "l")
		is(t, "the error", err, client.ErrClientClosed)
		isFree(t, s.Client(), "l")
	})
}

// Close does not wait long for a wrapper that holds a grant back.
func TestCloseWithdrawsWhatAWrapperHoldsBackForLong(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dial(0, 1, 2)
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			defer func() { _ = c.Close() }()
			return c.Acquire(ctx, req)
		})
		_, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour))
		is(t, "the error", err, client.ErrClientClosed)
		isFree(t, s.Client(), "l")
	})
}

// A wrapper adds a prefix to the name in the request itself. A repeat must ask for the same lock.
func TestRepeatBehindAWrapperThatChangesTheRequest(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dial(0, 1, 2)
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			req.LockID = "app/" + req.LockID
			equal(t, "the lock", req.LockID, "app/l")
			res, err := c.Acquire(ctx, req)
			if req.Attempt <= 1 {
				return nil, errors.Join(client.ErrUnavailable, client.ErrOutcomeUnknown)
			}
			return res, err
		})
		m.onRelease(func(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
			req.LockID = "app/" + req.LockID
			return c.Release(ctx, req)
		})
		equal(t, "Do", client.Do(t.Context(), m, "l", workFor(0), client.WithWait(time.Minute)), nil)
		isFree(t, s.Client(), "app/l")
	})
}

// A wrapper repeats a call with a new token, because the old one has expired. The withdrawal needs the new one.
func TestWithdrawalHasTheNewestCredentials(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if md, _ := metadata.FromOutgoingContext(ctx); md.Get("token")[0] != "new" {
				return status.Error(codes.Unauthenticated, "the token has expired")
			}
			return losesGrants(ctx, method, req, reply, conn, invoke, opts...)
		})
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			_, err := c.Acquire(metadata.AppendToOutgoingContext(ctx, "token", "old"), req)
			if ctx.Err() == nil {
				is(t, "the first call", err, client.ErrPermissionDenied)
			}
			return c.Acquire(metadata.AppendToOutgoingContext(ctx, "token", "new"), req)
		})
		_, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour))
		is(t, "the error", err, client.ErrOutcomeUnknown)
		time.Sleep(3 * time.Second)
		isFree(t, s.Client(), "l")
	})
}

// A wrapper cannot reach the cluster over the network, and falls back on an embedded member.
// That answer is lost. The first client has sent nothing, so the second must withdraw.
func TestWithdrawalReachesTheFallbackOfAWrapper(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		unreachable, embedded := s.dialThrough(func(context.Context, string, any, any, *grpc.ClientConn, grpc.UnaryInvoker, ...grpc.CallOption) error {
			return status.Error(codes.Unavailable, "the connection was refused")
		}), s.Node(0).Client()
		m := newMachine(embedded)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			_, _ = unreachable.Acquire(ctx, req)
			_, _ = embedded.Acquire(ctx, req)
			return nil, errors.Join(client.ErrUnavailable, client.ErrOutcomeUnknown)
		})
		_, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour))
		is(t, "the error", err, client.ErrOutcomeUnknown)
		time.Sleep(3 * time.Second)
		isFree(t, s.Client(), "l")
	})
}

// After a failure, a wrapper closes its client and goes on with a new one. The old one cannot
// deliver its withdrawal. WithWait must still get the lock.
func TestWaitOutlastsAWrapperThatReplacesItsClient(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		next := s.dial(0, 1, 2)
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if method == pb.RaftLock_CancelWait_FullMethodName {
				return status.Error(codes.Unavailable, "the connection was refused")
			}
			return losesGrants(ctx, method, req, reply, conn, invoke, opts...)
		})
		m := newMachine(next)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			res, err := c.Acquire(ctx, req)
			if err != nil && c != next {
				_ = c.Close()
				c = next
			}
			return res, err
		})
		equal(t, "Do", client.Do(t.Context(), m, "l", workFor(0), client.WithTTL(time.Hour), client.WithWait(time.Minute)), nil)
	})
}

// A wrapper that records a history must hear of a withdrawal before the grant ends.
func TestWrapperHearsOfAWithdrawalFirst(t *testing.T) {
	for _, closes := range []bool{false, true} {
		serve(t, func(t *testing.T, s *served) {
			c := s.dial(0, 1, 2)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			m, heard := newMachine(c), false
			m.onRelease(func(context.Context, *client.ReleaseRequest) (*client.ReleaseResult, error) {
				return nil, client.ErrUnavailable
			})
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				switch {
				case req.LockID == "a" && ctx.Err() != nil:
					time.Sleep(100 * time.Millisecond)
					heard = info(t, s.Client(), "a").OwnerID != ""
				case req.LockID == "b" && closes:
					go func() { _ = c.Close() }()
					time.Sleep(time.Millisecond)
				case req.LockID == "b":
					cancel()
				}
				return c.Acquire(ctx, req)
			})
			if _, err := client.Hold(ctx, m, "a", client.And("b")); err == nil {
				t.Fatal("there was no error")
			}
			equal(t, "heard while the grant lasts", heard, true)
			time.Sleep(time.Second)
			isFree(t, s.Client(), "a")
		})
	}
}

// A wrapper gives up on an embedded member that is cut off, and falls back on the network.
// When that member is back, it must not withdraw the holder's grant.
func TestFallbackFromAnEmbeddedMemberKeepsTheGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		leader := s.Leader()
		member := (leader + 1) % 3
		embedded, remote := s.Node(member).Client(), s.dial(leader)
		m := newMachine(remote)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
			defer cancel()
			_, err := embedded.Acquire(short, req)
			is(t, "the first call", err, context.DeadlineExceeded)
			req.Attempt = 2
			return remote.Acquire(ctx, req)
		})
		s.Cut(member, leader)
		held := must[*client.Held](t)(client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour)))
		s.Heal()
		time.Sleep(15 * time.Second)
		_, err := client.Hold(t.Context(), remote, "l", client.NoWait())
		is(t, "a second Hold", err, client.ErrLockHeld)
		equal(t, "Release", held.Release(t.Context()), nil)
	})
}

// One option may serve many goroutines. A wrapper that adds an entry must not write to its map.
func TestWrapperGetsACopyOfTheMetadata(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		m, shared := newMachine(s.Client()), map[string]string{"job": "report"}
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			req.Metadata["trace"] = "1"
			return m.RaftLockClient.Acquire(ctx, req)
		})
		equal(t, "Do", client.Do(t.Context(), m, "l", workFor(0), client.WithMetadata(shared)), nil)
		equal(t, "the entries of the caller's map", len(shared), 1)
	})
}

// Hold is cancelled while a wrapper holds a grant back, and the wrapper drops it. The call
// itself has succeeded, or does so later. Only the claim knows that nobody has the grant.
func TestGrantThatAWrapperDropsIsWithdrawn(t *testing.T) {
	for name, clientOf := range map[string]func(*served) client.Client{
		"network":     func(s *served) client.Client { return s.dial(0, 1, 2) },
		"embedded":    func(s *served) client.Client { return s.Node(0).Client() },
		"testcluster": func(s *served) client.Client { return s.Client() },
	} {
		for when, delay := range map[string]time.Duration{"before": 0, "after": 2 * time.Second} {
			t.Run(name+" grants "+when+" the cancel", func(t *testing.T) {
				serve(t, func(t *testing.T, s *served) {
					c := clientOf(s)
					m := newMachine(c)
					m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
						time.AfterFunc(delay, func() { _, _ = c.Acquire(context.WithoutCancel(ctx), req) })
						<-ctx.Done()
						return nil, ctx.Err()
					})
					ctx, cancel := context.WithCancel(t.Context())
					defer time.AfterFunc(time.Second, cancel).Stop()
					_, err := client.Hold(ctx, m, "l", client.WithTTL(time.Hour))
					is(t, "the error", err, context.Canceled)
					time.Sleep(5 * time.Second)
					isFree(t, s.Client(), "l")
				})
			})
		}
	}
}

// A member forwards an Acquire, and the leader's answer is lost. Hold gives up behind a wrapper
// that passes on no call whose context has ended. So the member hears nothing more of the request.
func TestLostGrantBehindAWrapperIsWithdrawn(t *testing.T) {
	for name, clientOn := range map[string]func(*served, int) client.Client{
		"embedded":    func(s *served, i int) client.Client { return s.Node(i).Client() },
		"testcluster": func(s *served, i int) client.Client { return s.ClientOn(i) },
	} {
		for how, want := range map[string]error{"fails": client.ErrOutcomeUnknown, "is cancelled": context.Canceled} {
			t.Run(name+" "+how, func(t *testing.T) {
				serve(t, func(t *testing.T, s *served) {
					leader := s.Leader()
					follower := (leader + 1) % 3
					c := clientOn(s, follower)
					c.SetRetryPolicy(client.RetryPolicy{})
					ctx, cancel := context.WithCancel(t.Context())
					defer cancel()
					m := newMachine(c)
					m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
						if ctx.Err() != nil {
							return nil, ctx.Err()
						}
						res, err := c.Acquire(ctx, req)
						if errors.Is(want, context.Canceled) {
							cancel()
							return nil, ctx.Err()
						}
						return res, err
					})
					time.Sleep(time.Second) // the follower connects to the leader
					s.Cut(leader, follower)
					_, err := client.Hold(ctx, m, "l", client.WithTTL(time.Hour))
					is(t, "the error", err, want)
					s.Heal()
					time.Sleep(15 * time.Second)
					isFree(t, s.Client(), "l")
				})
			})
		}
	}
}

// A wrapper panics after its call has won the lock. The program may recover, and go on.
func TestPanicAfterAGrantLeavesNoLock(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		for name, c := range map[string]client.Client{"network": s.dial(0, 1, 2), "embedded": s.Node(0).Client()} {
			m := newMachine(c)
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				_, _ = c.Acquire(ctx, req)
				panic("a bug")
			})
			func() {
				defer func() { equal(t, "the panic", recover(), any("a bug")) }()
				_, _ = client.Hold(t.Context(), m, name, client.WithTTL(time.Hour))
			}()
			time.Sleep(time.Second)
			isFree(t, s.Client(), name)
		}
	})
}

// A gRPC interceptor panics at the answer, so the client never sees the grant.
func TestPanicOfAnInterceptorAfterAGrantLeavesNoLock(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, conn, opts...)
			if method == pb.RaftLock_Acquire_FullMethodName {
				panic("a bug")
			}
			return err
		})
		func() {
			defer func() { equal(t, "the panic", recover(), any("a bug")) }()
			_, _ = client.Hold(t.Context(), c, "l", client.WithTTL(time.Hour))
		}()
		time.Sleep(time.Second)
		isFree(t, s.Client(), "l")
	})
}

// A wrapper panics at the last lock of a set, and at every call after that.
func TestWrapperThatKeepsPanickingLeavesNoLockOfASet(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c, broken := s.dial(0, 1, 2), false
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if broken = broken || req.LockID == "c"; broken {
				panic("a bug")
			}
			return c.Acquire(ctx, req)
		})
		func() {
			defer func() { equal(t, "the panic", recover(), any("a bug")) }()
			_, _ = client.Hold(t.Context(), m, "a", client.And("b", "c"), client.WithTTL(time.Hour))
		}()
		time.Sleep(time.Second)
		isFree(t, s.Client(), "a")
		isFree(t, s.Client(), "b")
	})
}

// A wrapper sends a slow Acquire twice to an embedded member. Hold is cancelled just after the
// first answer, and the wrapper drops that. The copy is still under way.
func TestDroppedGrantIsWithdrawnWhileACopyIsUnderWay(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.Node(s.Leader()).Client()
		for i := range 3 {
			s.DelayDisk(i, 100*time.Millisecond, 0)
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			second := *req
			time.AfterFunc(50*time.Millisecond, func() { _, _ = c.Acquire(ctx, &second) })
			_, _ = c.Acquire(ctx, req)
			cancel()
			return nil, ctx.Err()
		})
		_, err := client.Hold(ctx, m, "l", client.WithTTL(time.Hour))
		is(t, "the error", err, context.Canceled)
		time.Sleep(5 * time.Second)
		isFree(t, s.Client(), "l")
	})
}

// A wrapper gives each call a timeout. That must not end the time of WithWait.
func TestWaitOutlastsTheTimeoutOfAWrapper(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		for _, c := range []client.Client{s.Node(0).Client(), s.dial(0, 1, 2)} {
			m := withTimeouts(c, 5*time.Second)
			must[*client.AcquireResult](t)(c.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: "another", TTL: 12 * time.Second}))
			equal(t, "Do", client.Do(t.Context(), m, "l", workFor(0), client.WithWait(time.Minute)), nil)
		}
	})
}

// dialThrough makes a client whose calls all pass an interceptor.
func (s *served) dialThrough(interceptor grpc.UnaryClientInterceptor) client.Client {
	c := must[client.Client](s.t)(client.Dial(client.Config{
		Endpoints:   []string{addressOf(0), addressOf(1), addressOf(2)},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(s.dialler), grpc.WithChainUnaryInterceptor(interceptor)},
	}))
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// losesGrants is an interceptor that loses the answer of each Acquire.
func losesGrants(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	err := invoke(ctx, method, req, reply, conn, opts...)
	if method == pb.RaftLock_Acquire_FullMethodName {
		return status.Error(codes.Unavailable, "the answer was lost")
	}
	return err
}

// A wrapper, as for a rate limit, passes on no call whose context has ended. A grant whose
// answer was lost must still be withdrawn.
func TestWithdrawalPassesAWrapperThatChecksTheContext(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dialThrough(losesGrants)
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if err := ctx.Err(); err != nil {
				return nil, err
			}
			return c.Acquire(ctx, req)
		})
		_, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour))
		is(t, "the error", err, client.ErrOutcomeUnknown)
		time.Sleep(3 * time.Second)
		isFree(t, s.Client(), "l")
	})
}

// A wrapper holds the repeat of a call back until the time of WithWait is over. The client behind it
// never sees that repeat. The grant of the first call must still be withdrawn.
func TestWithdrawalOfARepeatThatAWrapperHeldBack(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dialThrough(losesGrants)
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if req.Attempt > 1 {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return c.Acquire(ctx, req)
		})
		_, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour), client.WithWait(time.Minute))
		is(t, "the error", err, context.DeadlineExceeded)
		time.Sleep(3 * time.Second)
		isFree(t, s.Client(), "l")
	})
}

// The client is closed while a wrapper delays the repeat of a call. The grant of the first call must be withdrawn.
func TestCloseWhileAWrapperDelaysARepeat(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dialThrough(losesGrants)
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if req.Attempt > 1 {
				go func() { _ = c.Close() }()
				time.Sleep(100 * time.Millisecond)
			}
			return c.Acquire(ctx, req)
		})
		_, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour), client.WithWait(time.Minute))
		is(t, "the error", err, client.ErrClientClosed)
		time.Sleep(3 * time.Second)
		isFree(t, s.Client(), "l")
	})
}

// A wrapper's timeout cancels a call, so the client withdraws it. That message is late.
// It must not end the grant of the next call.
func TestLateWithdrawalAfterTheTimeoutOfAWrapper(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		var late atomic.Pointer[pb.CancelWaitRequest]
		var calls atomic.Int32
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if withdrawal, ok := req.(*pb.CancelWaitRequest); ok {
				late.Store(withdrawal)
			} else if calls.Load() > 1 {
				return invoke(ctx, method, req, reply, conn, opts...)
			}
			_ = invoke(ctx, pb.RaftLock_Health_FullMethodName, new(pb.HealthRequest), new(pb.HealthResponse), conn, opts...) // it counts as sent
			<-ctx.Done()
			return status.FromContextError(ctx.Err()).Err()
		})
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if calls.Add(1) == 2 {
				time.Sleep(15 * time.Second) // it backs off, and the client gives up the withdrawal
			}
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			return c.Acquire(ctx, req)
		})
		held := must[*client.Held](t)(client.Hold(t.Context(), m, "l", client.WithWait(time.Minute)))
		w := late.Load()
		must[*client.CancelWaitResult](t)(s.Client().CancelWait(t.Context(), &client.CancelWaitRequest{LockID: w.GetLockId(), ClientID: w.GetClientId(), RequestID: w.GetRequestId()}))
		_, err := client.Hold(t.Context(), s.Client(), "l", client.NoWait())
		is(t, "a second Hold", err, client.ErrLockHeld)
		equal(t, "Err", held.Err(), nil)
		equal(t, "Release", held.Release(t.Context()), nil)
	})
}

// The client is closed while a wrapper holds an answer back. Nobody gets the grant, so it must be withdrawn.
func TestCloseWhileAWrapperDelaysAnAnswer(t *testing.T) {
	idle := func(context.Context, int64) error { return nil }
	hold := func(opts ...client.HoldOption) func(context.Context, client.RaftLockClient) error {
		return func(ctx context.Context, c client.RaftLockClient) error {
			return client.Do(ctx, c, "l", idle, append(opts, client.WithTTL(time.Hour))...)
		}
	}
	for name, test := range map[string]struct {
		lost bool
		take func(context.Context, client.RaftLockClient) error
	}{
		"set":       {false, hold(client.And("m"))},
		"lost":      {true, hold()},
		"lost wait": {true, hold(client.WithWait(time.Minute))},
		"handle": {true, func(ctx context.Context, c client.RaftLockClient) error {
			return client.DoWithLock(ctx, c, "l", "me", time.Hour, func(context.Context) error { return nil })
		}},
		"once": {false, func(ctx context.Context, c client.RaftLockClient) error {
			_, err := client.Once(ctx, c, "l", time.Hour, idle, client.WithTTL(time.Hour))
			return err
		}},
	} {
		t.Run(name, func(t *testing.T) {
			serve(t, func(t *testing.T, s *served) {
				c := s.dial(0, 1, 2)
				if test.lost {
					c = s.dialThrough(losesGrants)
				}
				m := newMachine(c)
				m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
					res, err := c.Acquire(ctx, req)
					go func() { _ = c.Close() }()
					time.Sleep(100 * time.Millisecond)
					return res, err
				})
				if test.take(t.Context(), m) == nil {
					t.Error("there was no error")
				}
				time.Sleep(3 * time.Second)
				isFree(t, s.Client(), "l")
			})
		})
	}
}

// Hold is cancelled in the pause after a call that has timed out. It must not say that its time has passed.
func TestCancelAfterATimeoutDoesNotNameTheWholeWait(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m := newMachine(c.Client())
		m.onAcquire(func(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
			time.AfterFunc(time.Millisecond, cancel)
			return nil, errors.Join(client.ErrTimeout, client.ErrOutcomeUnknown)
		})
		_, err := client.Hold(ctx, m, "l", client.WithWait(time.Hour))
		is(t, "the error", err, context.Canceled)
		if strings.Contains(err.Error(), "within") {
			t.Errorf("the error is %q", err)
		}
	})
}

// A wrapper panics when some locks are held already, and the caller recovers, as an HTTP
// server does. Nobody can release these locks, so they must not be renewed for ever.
func TestPanicOfAWrapperLeavesNoLock(t *testing.T) {
	for _, call := range []string{"Acquire", "Renew", "GetLockInfo"} {
		t.Run(call, func(t *testing.T) {
			serve(t, func(t *testing.T, s *served) {
				var armed atomic.Bool
				c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
					if strings.HasSuffix(method, "/"+call) && armed.Swap(false) {
						panic("a bug")
					}
					if acquire, ok := req.(*pb.AcquireRequest); ok && acquire.GetLockId() == "l" {
						armed.Store(true)
					}
					return invoke(ctx, method, req, reply, conn, opts...)
				})
				func() {
					defer func() { equal(t, "the panic", recover(), any("a bug")) }()
					_, _ = client.Once(t.Context(), c, "l", time.Hour, workFor(0), client.And("m"))
				}()
				time.Sleep(time.Second)
				isFree(t, s.Client(), "l")
			})
		})
	}
}

// A renewal times out, and a wrapper turns to another client. That one must not use the
// connections of the first: they have other credentials, and another mutex.
func TestFallbackOfAWrapperRenewsOverItsOwnConnections(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		type fallbackKey struct{}
		first := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if method != pb.RaftLock_Renew_FullMethodName {
				return invoke(ctx, method, req, reply, conn, opts...)
			}
			equal(t, "the mark of the fallback", ctx.Value(fallbackKey{}), nil)
			<-ctx.Done()
			return status.FromContextError(ctx.Err()).Err()
		})
		fallback, m := s.dial(0, 1, 2), newMachine(first)
		var calls atomic.Int32
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			if calls.Add(1) == 1 {
				return first.Renew(ctx, req)
			}
			return fallback.Renew(context.WithValue(ctx, fallbackKey{}, true), req)
		})
		equal(t, "Do", client.Do(t.Context(), m, "l", workFor(time.Minute)), nil)
	})
}

// After a wait, the client asks for the end of its grant. If that question is slow, the answer
// gives an earlier end than the grant did.
func TestSlowQuestionDoesNotShortenAGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if method == pb.RaftLock_GetLockInfo_FullMethodName {
				_ = invoke(ctx, method, req, reply, conn, opts...) // the question now counts as sent
				time.Sleep(2 * time.Second)
			}
			return withoutWaited(ctx, method, req, reply, conn, invoke, opts...)
		})
		acquired(t, s.Client(), "a", 100*time.Millisecond)
		handle, begun := newHandle(t, c, "a"), time.Now()
		equal(t, "Acquire", handle.Acquire(t.Context(), 10*time.Second, true), nil)
		time.Sleep(9*time.Second - time.Since(begun))
		equal(t, "IsHeld after 9 of 10 s", handle.IsHeld(), true)
	})
}

// withTimeouts is a wrapper that gives each Acquire a timeout.
func withTimeouts(c client.RaftLockClient, d time.Duration) *machine {
	m := newMachine(c)
	m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
		ctx, cancel := context.WithTimeout(ctx, d)
		defer cancel()
		return c.Acquire(ctx, req)
	})
	return m
}

// The timeout of a wrapper must not end a wait without WithWait. A cluster that is down still does.
func TestWaitWithoutALimitOutlastsTheTimeoutOfAWrapper(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		limited, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		remote := withTimeouts(s.dial(0, 1, 2), 2*time.Second)
		for _, m := range []*machine{withTimeouts(s.Node(0).Client(), 2*time.Second), remote} {
			for _, ctx := range []context.Context{t.Context(), limited} {
				acquired(t, s.Client(), "l", 5*time.Second)
				equal(t, "Do", client.Do(ctx, m, "l", workFor(0)), nil)
			}
		}
		for i := range 3 {
			s.crash(i)
		}
		is(t, "Do without a cluster", client.Do(t.Context(), remote, "l", workFor(0)), client.ErrUnavailable)
	})
}

// A wrapper's timeout ends a wait 450 ms before the time of WithWait. The error names the holder,
// also if the answer to the last, short wait comes too late.
func TestWaitBehindAWrapperUsesItsTime(t *testing.T) {
	const within = 1200 * time.Millisecond
	serve(t, func(t *testing.T, s *served) {
		acquired(t, s.Client(), "l", time.Hour)
		for _, late := range []bool{false, true} {
			begun := time.Now()
			c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				if late && time.Since(begun) > within/2 && method != pb.RaftLock_CancelWait_FullMethodName {
					<-ctx.Done()
				}
				return invoke(ctx, method, req, reply, conn, opts...)
			})
			_, err := client.Hold(t.Context(), withTimeouts(c, time.Second), "l", client.WithWait(within))
			is(t, "the error", err, client.ErrTimeout, client.ErrLockHeld)
			if early := within - time.Since(begun); early > 250*time.Millisecond {
				t.Errorf("it ended %v early", early)
			}
		}
	})
}

// A proxy resets a read. gRPC reports that as Internal.
func TestOnceWithWaitRepeatsAReadThatAProxyFails(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		var reads atomic.Int32
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			err := invoke(ctx, method, req, reply, conn, opts...)
			if method == pb.RaftLock_GetLockInfo_FullMethodName && reads.Add(1)%2 == 1 {
				return status.Error(codes.Internal, "stream terminated by RST_STREAM")
			}
			return err
		})
		ran, err := client.Once(t.Context(), c, "job", time.Hour, workFor(0), client.WithWait(time.Minute))
		equal(t, "the error", err, nil)
		equal(t, "whether it ran", ran, true)
	})
}

// A wrapper adds a prefix to the RequestID. The client is closed while it holds the answer back.
func TestCloseBehindAWrapperThatRenamesTheRequest(t *testing.T) {
	for _, lost := range []bool{false, true} {
		serve(t, func(t *testing.T, s *served) {
			c := s.dial(0, 1, 2)
			if lost {
				c = s.dialThrough(losesGrants)
			}
			m := newMachine(c)
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				req.RequestID = "shop/" + req.RequestID
				res, err := c.Acquire(ctx, req)
				go func() { _ = c.Close() }()
				time.Sleep(100 * time.Millisecond)
				return res, err
			})
			_, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour))
			is(t, "the error", err, client.ErrOutcomeUnknown)
			time.Sleep(3 * time.Second)
			isFree(t, s.Client(), "l")
		})
	}
}

// A wrapper takes a lock of its own, and numbers its calls for the caller's lock. Hold must leave
// the first alone. It must not delay the withdrawal of a call that the wrapper has cancelled.
func TestWrapperThatRenamesRequestsKeepsItsOwn(t *testing.T) {
	for _, drops := range []bool{false, true} {
		serve(t, func(t *testing.T, s *served) {
			c := s.dial(0, 1, 2)
			acquired(t, s.Client(), "l", 2*time.Second)
			m := newMachine(c)
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				own, first, second := *req, *req, *req
				own.LockID, own.RequestID = "own", req.RequestID+"-own"
				first.RequestID, second.RequestID = req.RequestID+"-1", req.RequestID+"-2"
				must[*client.AcquireResult](t)(c.Acquire(ctx, &own))
				short, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				_, _ = c.Acquire(short, &first)
				res, err := c.Acquire(ctx, &second)
				if drops {
					return nil, errBreakerOpen
				}
				return res, err
			})
			begun := time.Now()
			held, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour), client.WithClientID("web"))
			equal(t, "whether Hold failed", err != nil, drops)
			equal(t, "whether it waited for itself", time.Since(begun) > 3*time.Second, false)
			time.Sleep(3 * time.Second)
			equal(t, "the holder of the wrapper's lock", info(t, c, "own").OwnerID, "web")
			if err == nil {
				equal(t, "Release", held.Release(t.Context()), nil)
			}
			isFree(t, c, "l")
		})
	}
}

// A wrapper adds a prefix to the RequestID, and turns to a second client after a timeout. The first
// client's withdrawal arrives after the second has got the grant. It must spare that. But if
// both clients fail, the grant must end.
func TestWrapperThatRenamesTheRequestAndFailsOver(t *testing.T) {
	for _, bothFail := range []bool{false, true} {
		serve(t, func(t *testing.T, s *served) {
			slow := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
				if method == pb.RaftLock_CancelWait_FullMethodName {
					time.Sleep(time.Second)
				}
				err := invoke(ctx, method, req, reply, conn, opts...)
				if method == pb.RaftLock_Acquire_FullMethodName {
					<-ctx.Done()
					return status.FromContextError(ctx.Err()).Err()
				}
				return err
			}
			first, second := s.dialThrough(slow), s.dial(0, 1, 2)
			if bothFail {
				second = s.dialThrough(slow)
			}
			m := newMachine(second)
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				req.RequestID = "shop/" + req.RequestID
				short, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
				defer cancel()
				_, _ = first.Acquire(short, req)
				return second.Acquire(ctx, req)
			})
			ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
			defer cancel()
			held, err := client.Hold(ctx, m, "l", client.WithTTL(time.Hour), client.WithClientID("web"))
			equal(t, "whether Hold failed", err != nil, bothFail)
			time.Sleep(5 * time.Second)
			if err == nil {
				equal(t, "the holder", info(t, s.Client(), "l").OwnerID, "web")
				equal(t, "Release", held.Release(t.Context()), nil)
			}
			isFree(t, s.Client(), "l")
		})
	}
}

// A wrapper adds a prefix to the RequestID, and asks through two clients at once. Both calls time out.
// The table spares the grant at each withdrawal. So Hold must end it when it gives up.
func TestRenamedRequestThatTwoClientsHaveCancelled(t *testing.T) {
	for name, connect := range map[string]func(s *served, i int) client.Client{
		"remote":      func(s *served, i int) client.Client { return s.dial(0, 1, 2) },
		"in process":  func(s *served, i int) client.Client { return s.Node(i).Client() },
		"testcluster": func(s *served, i int) client.Client { return s.ClientOn(i) },
	} {
		t.Run(name, func(t *testing.T) {
			serve(t, func(t *testing.T, s *served) {
				first, second := connect(s, 0), connect(s, 1)
				acquired(t, first, "first", time.Second)
				acquired(t, second, "second", time.Second)
				for i := range 3 {
					s.DelayDisk(i, 20*time.Millisecond, 0)
				}
				m := newMachine(first)
				m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
					req.RequestID = "shop/" + req.RequestID
					short, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
					defer cancel()
					go func() { _, _ = first.Acquire(short, req) }()
					_, _ = second.Acquire(short, req)
					<-ctx.Done()
					return nil, ctx.Err()
				})
				for _, limit := range []time.Duration{10 * time.Millisecond, 11 * time.Millisecond, time.Second} {
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					_, err := client.Hold(ctx, m, "l", client.WithTTL(time.Hour))
					is(t, "the error", err, context.DeadlineExceeded)
					time.Sleep(5 * time.Second)
					isFree(t, s.Client(), "l")
				}
			})
		})
	}
}

// A wrapper adds a prefix to the RequestID. It cancels a copy of the call after Hold has got the grant.
// Both have the same Attempt. Hold sets that to 2 after an unknown outcome.
func TestLateCopyOfARenamedRequestSparesTheGrant(t *testing.T) {
	for _, tc := range []struct {
		attempt int32
		from    int // the wrapper cuts the RequestID here, so that Hold cannot recognize it
	}{{1, 0}, {2, 0}, {2, 1}} {
		serve(t, func(t *testing.T, s *served) {
			for i := range 3 {
				s.DelayDisk(i, 20*time.Millisecond, 0)
			}
			for _, c := range []client.Client{s.dial(0, 1, 2), s.Node(0).Client(), s.Client()} {
				m := newMachine(c)
				m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
					req.RequestID, req.Attempt = "shop/"+req.RequestID[tc.from:], tc.attempt
					defer time.AfterFunc(time.Second, func() {
						short, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Millisecond)
						defer cancel()
						_, _ = c.Acquire(short, req)
					})
					return c.Acquire(ctx, req)
				})
				held := must[*client.Held](t)(client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour), client.WithClientID("web")))
				time.Sleep(5 * time.Second)
				equal(t, "the holder", info(t, c, "l").OwnerID, "web")
				equal(t, "Release", held.Release(t.Context()), nil)
			}
		})
	}
}

// A wrapper adds a prefix to the RequestID, and lets the call run on after Hold has given up.
func TestLateGrantOfARenamedRequestIsWithdrawn(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		for i := range 3 {
			s.DelayDisk(i, 20*time.Millisecond, 0)
		}
		for _, c := range []client.Client{s.dial(0, 1, 2), s.Node(0).Client(), s.Client()} {
			m := newMachine(c)
			m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
				req.RequestID = "shop/" + req.RequestID
				go func() { _, _ = c.Acquire(context.WithoutCancel(ctx), req) }()
				<-ctx.Done()
				return nil, ctx.Err()
			})
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(5*time.Millisecond, cancel)
			_, err := client.Hold(ctx, m, "l", client.WithTTL(time.Hour))
			is(t, "the error", err, context.Canceled)
			time.Sleep(5 * time.Second)
			isFree(t, c, "l")
		}
	})
}

// A wrapper adds a prefix to the RequestID. The answer is lost, and the withdrawal meets an outage.
func TestWithdrawalOfARenamedRequestOutlastsAnOutage(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		mended := time.Now().Add(time.Minute)
		c := s.dialThrough(func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
			if method == pb.RaftLock_CancelWait_FullMethodName && time.Now().Before(mended) {
				return status.Error(codes.Unavailable, "an outage")
			}
			return losesGrants(ctx, method, req, reply, conn, invoke, opts...)
		})
		m := newMachine(c)
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			req.RequestID = "shop/" + req.RequestID
			return c.Acquire(ctx, req)
		})
		_, err := client.Hold(t.Context(), m, "l", client.WithTTL(time.Hour))
		is(t, "the error", err, client.ErrOutcomeUnknown)
		time.Sleep(time.Until(mended) + 10*time.Second)
		isFree(t, s.Client(), "l")
	})
}

// A wrapper sends a copy of Hold's call without the context's values, and cancels it. The table would spare
// the grant at the copy's withdrawal. Hold gives up before or after the copy ends, and must still end the grant.
func TestCancelledCopyWithoutContextValuesLeavesNoLock(t *testing.T) {
	for _, answerAfter := range []time.Duration{5 * time.Millisecond, 15 * time.Millisecond} {
		t.Run(answerAfter.String(), func(t *testing.T) {
			serve(t, func(t *testing.T, s *served) {
				for i := range 3 {
					s.DelayDisk(i, 20*time.Millisecond, 0)
				}
				for lock, c := range map[string]client.Client{"local": s.Node(0).Client(), "testcluster": s.ClientOn(0)} {
					m := newMachine(c)
					m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
						must[*client.AcquireResult](t)(c.Acquire(ctx, req))
						go func() {
							short, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
							defer cancel()
							_, _ = c.Acquire(short, req)
						}()
						time.Sleep(answerAfter)
						return nil, errBreakerOpen
					})
					_, err := client.Hold(t.Context(), m, lock, client.WithTTL(time.Hour), client.NoWait())
					is(t, "the error", err, errBreakerOpen)
					time.Sleep(3 * time.Second)
					isFree(t, c, lock)
				}
			})
		})
	}
}
