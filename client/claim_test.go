package client_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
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
