package grpcclient_test

import (
	"context"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/withdrawal"
	"github.com/raftlock/raftlock/pb"
)

func TestACancelledCallIsWithdrawnOnce(t *testing.T) {
	for _, c := range []struct {
		name      string
		requestID string
		end       func(context.Context) (context.Context, context.CancelFunc)
		want      []error
		withdrawn int
	}{
		{"cancelled", "r1", cancelAfter(time.Second, nil), []error{ErrUnavailable, ErrOutcomeUnknown, context.Canceled}, 1},
		{"deadline", "r1", func(ctx context.Context) (context.Context, context.CancelFunc) {
			return context.WithTimeout(ctx, time.Second)
		}, []error{ErrTimeout, ErrOutcomeUnknown, context.DeadlineExceeded}, 1},
		{"plain", "", cancelAfter(time.Second, nil), []error{ErrUnavailable, ErrOutcomeUnknown, context.Canceled}, 0},
		{"a server's lost caller", "r1", cancelAfter(time.Second, callctx.ErrConnectionLost), []error{ErrOutcomeUnknown}, 0},
		{"request time-out", "r1", cancelAfter(time.Hour, nil), []error{ErrTimeout, ErrOutcomeUnknown}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				m := f.member(n1, silent)
				client := f.client(fewRetries(0), n1)
				ctx, cancel := c.end(t.Context())
				defer cancel()
				begun := time.Now()
				req := acquireReq()
				req.RequestID = c.requestID
				_, err := client.Acquire(ctx, req)
				if !is(err, c.want...) || outcome(t, err) != outcomeUnknown {
					t.Errorf("%v", err)
				}
				if took := time.Since(begun); took > 30*time.Second {
					t.Errorf("it took %v", took)
				}
				synctest.Wait()
				got := m.heardOf("CancelWait")
				if len(got) != c.withdrawn {
					t.Fatalf("%d withdrawals", len(got))
				}
				for _, w := range got {
					w := w.(*pb.CancelWaitRequest)
					if w.RequestId != "r1" || w.LockId != "l" || w.ClientId != "me" {
						t.Errorf("withdrew %v", w)
					}
				}
				if client.GetMetrics().GetRequestCount("CancelWait") != 0 {
					t.Error("the client's own call is counted as its caller's")
				}
			})
		})
	}
}

func cancelAfter(d time.Duration, cause error) func(context.Context) (context.Context, context.CancelFunc) {
	return func(ctx context.Context) (context.Context, context.CancelFunc) {
		ctx, cancel := context.WithCancelCause(ctx)
		timer := time.AfterFunc(d, func() { cancel(cause) })
		return ctx, func() {
			timer.Stop()
			cancel(nil)
		}
	}
}

// What was never sent cannot have been applied, and needs no withdrawal.
func TestACallThatWasNotSentIsNotWithdrawn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		c := f.client(nil, blackhole)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Acquire(ctx, acquireReq())
		if !is(err, ErrTimeout, context.DeadlineExceeded) || outcome(t, err) != outcomeNotProposed {
			t.Errorf("%v", err)
		}
		if c.Running() != 0 {
			t.Error("a withdrawal is under way")
		}
	})
}

// A withdrawal that is not answered is repeated, within bounds.
func TestAWithdrawalIsRepeatedUntilAnswered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var lost atomic.Int64
		m := f.member(n1, nil)
		m.script = func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if method == "CancelWait" && lost.Add(1) == 1 {
				return nil, noLeader()
			}
			return silent(ctx, method, req)
		}
		c := f.client(nil, n1)
		ctx, cancel := cancelAfter(time.Second, nil)(t.Context())
		defer cancel()
		_, _ = c.Acquire(ctx, acquireReq())
		time.Sleep(withdrawLimit)
		if got := m.heardOf("CancelWait"); len(got) != 2 {
			t.Errorf("%d attempts of the withdrawal", len(got))
		}
	})
}

// Whoever gives up withdraws what his calls may have won, however the last one failed:
// nobody else knows their RequestID.
func TestWhoGivesUpWithdrawsHisCalls(t *testing.T) {
	hold := func(opts ...HoldOption) func(context.Context, Client) error {
		return func(ctx context.Context, c Client) error {
			_, err := Hold(ctx, c, "l", opts...)
			return err
		}
	}
	for name, way := range map[string]struct {
		call func(context.Context, Client) error
		want []error
	}{
		"Hold":                        {hold(), []error{ErrOutcomeUnknown}},
		"WithWait, during a call":     {hold(WithWait(3 * time.Second)), []error{ErrOutcomeUnknown, ErrTimeout}},
		"WithWait, between two calls": {hold(WithWait(3700 * time.Millisecond)), []error{ErrOutcomeUnknown, ErrTimeout}},
		"a handle": {func(ctx context.Context, c Client) error {
			h, err := NewLockHandle(c, "l", "me")
			if err != nil {
				return err
			}
			return h.Acquire(ctx, time.Minute, false)
		}, []error{ErrOutcomeUnknown}},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			var m *fakeMember
			m = f.member(n1, dropping(&m, 1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				if method == "Acquire" {
					return nil, noLeader()
				}
				return yes(ctx, method, req)
			}))
			if err := way.call(t.Context(), f.client(nil, n1)); !is(err, way.want...) {
				t.Errorf("%s: %v", name, err)
			}
			synctest.Wait()
			got := m.heardOf("CancelWait")
			if len(got) != 1 || got[0].(*pb.CancelWaitRequest).RequestId != m.acquires()[0].RequestId {
				t.Errorf("%s: withdrew %v", name, got)
			}
		})
	}
}

// afterAcquire is a client that lets a test change what Acquire returns.
type afterAcquire struct {
	Client
	then func(error) error
}

func (c afterAcquire) Acquire(ctx context.Context, req *AcquireRequest) (*AcquireResult, error) {
	res, err := c.Client.Acquire(ctx, req)
	return res, c.then(err)
}

// A client withdraws only a call that its context ends. Hold must withdraw all others.
func TestHoldWithdrawsWhatItsClientDoesNot(t *testing.T) {
	unchanged := func(err error, _ context.CancelFunc) error { return err }
	cancelled := func(err error, cancel context.CancelFunc) error { cancel(); return err }
	var calls int
	overloaded := func(err error, _ context.CancelFunc) error {
		if calls++; calls > 1 { // as in process, where a repeat does not tell of earlier calls
			return NewClientError("Acquire", ErrRateLimit, pb.ErrorCode_RATE_LIMITED, map[string]string{"outcome": outcomeNotProposed})
		}
		return err
	}
	broken := func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
		if method == "Acquire" {
			return nil, status.Error(codes.Unavailable, "the proxy lost the answer")
		}
		return yes(ctx, method, req)
	}
	for name, c := range map[string]struct {
		member script
		then   func(error, context.CancelFunc) error
		option HoldOption
	}{
		"RequestTimeout ends the call":       {silent, unchanged, WithWait(3 * time.Second)},
		"the repeat is not proposed":         {broken, overloaded, WithWait(3 * time.Second)},
		"cancelled right after the call":     {broken, cancelled, NoWait()},
		"WithWait, cancelled after the call": {broken, cancelled, WithWait(3 * time.Second)},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				calls = 0
				f := newFleet(t)
				m := f.member(n1, c.member)
				remote := f.client(func(cfg *Config) { cfg.RequestTimeout, cfg.RetryPolicy.MaxRetries = 100*time.Millisecond, 0 }, n1)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				_, err := Hold(ctx, afterAcquire{remote, func(err error) error { return c.then(err, cancel) }}, "l", c.option)
				synctest.Wait()
				got := m.heardOf("CancelWait")
				if len(got) != 1 || got[0].(*pb.CancelWaitRequest).RequestId != m.acquires()[0].RequestId {
					t.Errorf("withdrew %v after %v", got, err)
				}
			})
		})
	}
}

// An overloaded member refuses withdrawals, too. The grant would stay for its whole TTL.
func TestAWithdrawalOutlastsAnOverload(t *testing.T) {
	for overload, want := range map[time.Duration]int64{2 * time.Second: 1, time.Hour: 0} {
		synctest.Test(t, func(t *testing.T) {
			f, begun := newFleet(t), time.Now()
			var withdrawn atomic.Int64
			m := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				if method == "CancelWait" {
					if time.Since(begun) < overload {
						return nil, refusal(codes.ResourceExhausted, &pb.ErrorDetail{Code: pb.ErrorCode_RATE_LIMITED})
					}
					withdrawn.Add(1)
				}
				return waits(ctx, method, req)
			})
			ctx, cancel := cancelAfter(time.Second, nil)(t.Context())
			defer cancel()
			_, _ = f.client(nil, n1).Acquire(ctx, acquireReq())
			time.Sleep(10 * withdrawLimit)
			if n := len(m.heardOf("CancelWait")); withdrawn.Load() != want || n > 10 {
				t.Errorf("an overload of %v: %d of %d attempts have succeeded", overload, withdrawn.Load(), n)
			}
		})
	}
}

// The policy leaves repeats to a caller, but a withdrawal has none.
func TestLostWithdrawalOfAClientWithoutRetriesIsRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var withdrawals atomic.Int32
		f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if method == "Acquire" || method == "CancelWait" && withdrawals.Add(1) == 1 {
				return nil, status.Error(codes.Unavailable, "the connection broke")
			}
			return yes(ctx, method, req)
		})
		c := f.client(nil, n1)
		c.SetRetryPolicy(RetryPolicy{})
		if _, err := Hold(t.Context(), c, "l"); !is(err, ErrOutcomeUnknown) {
			t.Errorf("Hold ended with %v", err)
		}
		time.Sleep(time.Minute)
		if n := withdrawals.Load(); n != 2 {
			t.Errorf("%d withdrawals were sent, want 2", n)
		}
	})
}

// Waits can take all places of their connection for hours. However many withdrawals there
// are, they must not stand behind these waits.
func TestCrowdOfWithdrawalsPassesWaitsThatFillTheConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const places, crowd = 2 * urgentWithdrawals, 4 * urgentWithdrawals
		f := newFleet(t)
		var open, withdrawn atomic.Int32
		m := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if method == "Acquire" {
				return nil, unanswered(ctx)
			}
			if n := open.Add(1); n > urgentWithdrawals {
				t.Errorf("%d withdrawals share the connection of the renewals", n)
			}
			time.Sleep(10 * time.Millisecond)
			open.Add(-1)
			withdrawn.Add(1)
			return yes(ctx, method, req)
		})
		m.server.Stop()
		m.start(grpc.MaxConcurrentStreams(places))
		c := f.client(nil, n1)
		for range places {
			go func() { _, _ = c.Acquire(t.Context(), &AcquireRequest{LockID: "held", ClientID: "me", Wait: true}) }()
		}
		time.Sleep(time.Second)
		ended, end := context.WithCancel(t.Context())
		end()
		for i := range crowd { // a repeat whose context has ended is only withdrawn
			_, _ = c.Acquire(ended, &AcquireRequest{LockID: "l", ClientID: "me", RequestID: strconv.Itoa(i), Attempt: 2})
		}
		time.Sleep(2 * withdrawLimit)
		if n := withdrawn.Load(); n != crowd {
			t.Errorf("%d of %d calls were withdrawn", n, crowd)
		}
	})
}

// The connection breaks, and the member takes no new one for a moment.
func TestWithdrawalOutlastsARefusedConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		m := f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			return nil, unanswered(ctx)
		})
		c := f.client(nil, n1)
		c.SetRetryPolicy(RetryPolicy{})
		time.AfterFunc(time.Second, m.stop)
		if _, err := Hold(t.Context(), c, "l", NoWait()); !is(err, ErrOutcomeUnknown) {
			t.Errorf("Hold ended with %v", err)
		}
		time.Sleep(time.Second / 2)
		m = f.member(n1, nil)
		time.Sleep(withdrawLimit)
		if n := len(m.heardOf("CancelWait")); n != 1 {
			t.Errorf("%d withdrawals have arrived, want 1", n)
		}
	})
}

func TestWithdrawalLeavesASilentMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, other := hung(t, func(*RetryPolicy) {})
		startWithdrawals(t, c, 1)
		time.Sleep(pingInterval + pingTimeout + time.Millisecond)
		if n := len(other.heardOf("CancelWait")); n != 1 {
			t.Errorf("%d withdrawals have arrived, want 1", n)
		}
	})
}

// TTLs are paused during an outage, so the grant of a lost answer outlasts any.
func TestWithdrawalOfAHoldOutlastsItsLimit(t *testing.T) {
	const outage = 3 * withdrawLimit
	for name, test := range map[string]struct{ outage, delay time.Duration }{
		"an outage":    {outage: outage},
		"a slow proxy": {delay: withdrawLimit + time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, begun := newFleet(t), time.Now()
			var withdrawn atomic.Int32
			f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				if method == "Acquire" || time.Since(begun) < test.outage {
					return nil, status.Error(codes.Unavailable, "the proxy lost the answer")
				}
				select {
				case <-time.After(test.delay):
					withdrawn.Add(1)
					return yes(ctx, method, req)
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			})
			if _, err := Hold(t.Context(), f.client(fewRetries(0), n1), "l"); !is(err, ErrOutcomeUnknown) {
				t.Errorf("%s: Hold ended with %v", name, err)
			}
			time.Sleep(2 * outage)
			if n := withdrawn.Load(); n != 1 {
				t.Errorf("%s: %d withdrawals have succeeded, want 1", name, n)
			}
		})
	}
}

// In a long outage, each failed Hold of a busy program would add a withdrawal.
func TestCrowdOfWithdrawalsGivesUpAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) {
			return nil, status.Error(codes.Unavailable, "the proxy lost the answer")
		})
		c := f.client(fewRetries(0), n1)
		tracker, withdraw := c.Tracker(), c.Tracker().Withdraw
		tracker.Withdraw = func(context.Context, withdrawal.Key, uint64) {} // these never end
		for i := range lastingWithdrawals {
			call := withdrawal.Call{Key: withdrawal.Key{Request: strconv.Itoa(i)}}
			tracker.Start(&call)
			call.Outcome = withdrawal.Cancelled
			tracker.Finish(&call)
		}
		tracker.Withdraw = withdraw
		_, _ = Hold(t.Context(), c, "l") // its outcome is unknown
		for _, want := range []int{lastingWithdrawals + 1, lastingWithdrawals} {
			if n := c.Tracker().Withdrawals(); n != want {
				t.Errorf("%d withdrawals are under way, want %d", n, want)
			}
			time.Sleep(withdrawLimit + time.Second)
		}
	})
}

// A crowd of withdrawals uses the first connection. Here that one is silently dead.
func TestCloseWithdrawsACrowdOverTheOtherConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crowd = 3 * urgentWithdrawals
		f := newFleet(t)
		var crowded sync.WaitGroup
		crowded.Add(1)
		member := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			crowded.Wait()
			return yes(ctx, method, req)
		})
		w := newTwoWires(f)
		w.conns[laneCalls].dead.Store(true)
		startWithdrawals(t, w.client, crowd)
		crowded.Done()
		_ = w.client.Close()
		if got := withdrawnAt(member); got != crowd {
			t.Errorf("%d of %d calls were withdrawn", got, crowd)
		}
	})
}

// The member answers on neither connection, but another one serves.
func TestCloseWithdrawsAtAnotherMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			return nil, unanswered(ctx)
		})
		other := f.member(n2, nil)
		c := f.client(nil, n1, n2)
		for _, e := range c.Endpoints() {
			e.Connect()
		}
		synctest.Wait()
		startWithdrawals(t, c, 1)
		_ = c.Close()
		if got := withdrawnAt(other); got != 1 {
			t.Errorf("%d calls were withdrawn, want 1", got)
		}
	})
}

// The first member is silent, and the other one answers late. Close has no time for many round trips.
func TestCloseWithdrawsACrowdWhoseAnswersAreLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const crowd = 400
		f := newFleet(t)
		f.member(n1, func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
			return nil, unanswered(ctx)
		})
		other := f.member(n2, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			time.Sleep(200 * time.Millisecond)
			return yes(ctx, method, req)
		})
		c := f.client(nil, n1, n2)
		for _, e := range c.Endpoints() {
			e.Connect()
		}
		synctest.Wait()
		startWithdrawals(t, c, crowd)
		_ = c.Close()
		time.Sleep(time.Second)
		if got := withdrawnAt(other); got != crowd {
			t.Errorf("%d of %d calls were withdrawn", got, crowd)
		}
	})
}

// lingering is a wrapper that keeps the answer of an Acquire until Close has returned.
type lingering struct {
	RaftLockClient
	closed <-chan struct{}
}

func (l lingering) Acquire(ctx context.Context, r *AcquireRequest) (*AcquireResult, error) {
	res, err := l.RaftLockClient.Acquire(ctx, r)
	<-l.closed
	return res, err
}

// The withdrawal begins only halfway through closeGrace. Its copy must not wait for another half.
func TestCloseWithdrawsOverTheOtherConnectionBehindASlowWrapper(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		member := f.member(n1, nil)
		w := newTwoWires(f)
		go func() { _, _ = Hold(t.Context(), lingering{w.client, w.client.Gone()}, "l", NoWait()) }()
		synctest.Wait()
		w.conns[laneUrgent].dead.Store(true)
		_ = w.client.Close()
		time.Sleep(time.Minute)
		if len(member.heardOf("CancelWait")) == 0 {
			t.Error("the grant was not withdrawn")
		}
	})
}

// startWithdrawals makes repeats whose context has ended. These are only withdrawn.
func startWithdrawals(t *testing.T, c *remote, calls int) {
	ended, end := context.WithCancel(t.Context())
	end()
	for i := range calls {
		_, _ = c.Acquire(ended, &AcquireRequest{LockID: "l", ClientID: "me", RequestID: strconv.Itoa(i), Attempt: 2})
		synctest.Wait()
	}
}

// withdrawnAt counts the requests whose withdrawal a member has heard.
func withdrawnAt(m *fakeMember) int {
	requests := map[string]bool{}
	for _, req := range m.heardOf("CancelWait") {
		requests[req.(*pb.CancelWaitRequest).GetRequestId()] = true
	}
	return len(requests)
}
