package grpcclient_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/pb"
)

// What becomes of attempts that fail, and of calls that end without an answer.

// dropping is a script that loses the first answers it gives: the member has
// done what was asked, and its connection breaks.
func dropping(m **fakeMember, first int, then script) script {
	var seen atomic.Int64
	return func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
		if seen.Add(1) <= int64(first) {
			(*m).cut()
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return then(ctx, method, req)
	}
}

// refusing answers with a detail in the answer itself.
func refusing(detail *pb.ErrorDetail) script {
	return func(_ context.Context, _ string, req proto.Message) (proto.Message, error) {
		switch req.(type) {
		case *pb.AcquireRequest:
			return &pb.AcquireResponse{Error: detail, BackoffAdvice: &pb.BackoffAdvice{InitialBackoff: durationpb.New(time.Second), Multiplier: 2}}, nil
		case *pb.ReleaseRequest:
			return &pb.ReleaseResponse{Error: detail}, nil
		case *pb.RenewRequest:
			return &pb.RenewResponse{Error: detail}, nil
		case *pb.EnqueueWaiterRequest:
			return &pb.EnqueueWaiterResponse{Error: detail}, nil
		case *pb.CancelWaitRequest:
			return &pb.CancelWaitResponse{Error: detail}, nil
		case *pb.GetLockInfoRequest:
			return &pb.GetLockInfoResponse{Error: detail}, nil
		}
		return nil, errors.New("no such answer")
	}
}

func detailOf(code pb.ErrorCode, pairs ...string) *pb.ErrorDetail {
	d := &pb.ErrorDetail{Code: code, Message: "words of the member", Details: map[string]string{}}
	for i := 0; i < len(pairs); i += 2 {
		d.Details[pairs[i]] = pairs[i+1]
	}
	return d
}

func TestAttemptsShareOneIdentity(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var m *fakeMember
		m = f.member(n1, dropping(&m, 2, yes))
		c := f.client(nil, n1)
		res, err := c.Acquire(t.Context(), acquireReq())
		if err != nil || !res.Acquired || res.Lock.Version != 7 {
			t.Fatalf("%+v, %v", res, err)
		}
		got := m.acquires()
		if len(got) != 3 {
			t.Fatalf("%d attempts", len(got))
		}
		for i, req := range got {
			if req.Attempt != int32(i+1) || req.RequestId != "r1" || req.ClientId != "me" {
				t.Errorf("attempt %d is %v", i+1, req)
			}
		}
		if c.GetMetrics().GetRetryCount("Acquire") != 2 {
			t.Errorf("counted %d repeats", c.GetMetrics().GetRetryCount("Acquire"))
		}
		if len(m.heardOf("CancelWait")) != 0 {
			t.Error("a call that was answered was withdrawn")
		}
	})
}

// One retry is one pass over all endpoints.
func TestARetryIsAPassOverAllEndpoints(t *testing.T) {
	for _, c := range []struct {
		name    string
		edit    func(*Config)
		answer  error
		want    int
		outcome string
		pauses  time.Duration // at least
	}{
		{"three retries", nil, noLeader(), 8, outcomeNotProposed, 600 * time.Millisecond},
		{"one retry", fewRetries(1), noLeader(), 4, outcomeNotProposed, 80 * time.Millisecond},
		{"no retry", fewRetries(0), noLeader(), 2, outcomeNotProposed, 0},
		{"no retry, maybe applied", fewRetries(0), status.Error(codes.Unavailable, "x"), 1, outcomeUnknown, 0},
		{"a retry, maybe applied", fewRetries(1), status.Error(codes.Unavailable, "x"), 4, outcomeUnknown, 0},
		{"no code repeats", func(cfg *Config) { cfg.RetryPolicy.RetryableErrors = []pb.ErrorCode{} }, noLeader(), 1, outcomeNotProposed, 0},
		{"another code repeats", nil, status.Error(codes.Internal, "x"), 1, outcomeUnknown, 0},
		{"overload", nil, refusal(codes.ResourceExhausted, detailOf(pb.ErrorCode_RATE_LIMITED)), 1, outcomeNotProposed, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				fails := func(context.Context, string, proto.Message) (proto.Message, error) { return nil, c.answer }
				a, b := f.member(n1, fails), f.member(n2, fails)
				begun := time.Now()
				_, err := f.client(c.edit, n1, n2).Acquire(t.Context(), acquireReq())
				if n := len(a.acquires()) + len(b.acquires()); n != c.want {
					t.Errorf("%d attempts, want %d", n, c.want)
				}
				if got := outcome(t, err); got != c.outcome || is(err, ErrOutcomeUnknown) != (c.outcome == outcomeUnknown) {
					t.Errorf("outcome %q: %v", got, err)
				}
				if time.Since(begun) < c.pauses {
					t.Errorf("it took %v only", time.Since(begun))
				}
			})
		})
	}
}

// An attempt that lost its answer may have been applied, whatever the attempts
// after it are told.
func TestARefusalAfterALostAnswerLeavesItUnknown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var m *fakeMember
		m = f.member(n1, dropping(&m, 1, func(context.Context, string, proto.Message) (proto.Message, error) {
			return nil, noLeader()
		}))
		_, err := f.client(nil, n1).Acquire(t.Context(), acquireReq())
		if !is(err, ErrUnavailable, ErrOutcomeUnknown) || outcome(t, err) != outcomeUnknown {
			t.Errorf("outcome %q: %v", outcome(t, err), err)
		}
		if n := len(m.acquires()); n < 2 {
			t.Errorf("%d attempts: none was refused", n)
		}
	})
}

func TestReleaseConverges(t *testing.T) {
	for _, c := range []struct {
		name    string
		dropped int
		refusal *pb.ErrorDetail
		want    error
	}{
		{"free since", 1, detailOf(pb.ErrorCode_LOCK_NOT_HELD, "last_version", "5"), nil},
		{"granted to another since", 1, detailOf(pb.ErrorCode_NOT_LOCK_OWNER, "version", "6"), nil},
		{"granted to us since", 1, detailOf(pb.ErrorCode_VERSION_MISMATCH, "version", "6"), nil},
		{"forgotten since", 1, detailOf(pb.ErrorCode_LOCK_NOT_FOUND), nil},
		{"an older share remains", 1, detailOf(pb.ErrorCode_NOT_LOCK_OWNER, "version", "4"), nil},
		{"an older share of ours remains", 1, detailOf(pb.ErrorCode_VERSION_MISMATCH, "version", "4"), nil},
		{"refused for another reason", 1, detailOf(pb.ErrorCode_INVALID_ARGUMENT), ErrInvalidArgument},
		{"refused at once", 0, detailOf(pb.ErrorCode_LOCK_NOT_HELD, "last_version", "5"), ErrNotLockOwner},
		{"not found at once", 0, detailOf(pb.ErrorCode_LOCK_NOT_FOUND), ErrLockNotFound},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				var m *fakeMember
				m = f.member(n1, dropping(&m, c.dropped, refusing(c.refusal)))
				res, err := f.client(nil, n1).Release(t.Context(), &ReleaseRequest{LockID: "l", ClientID: "me", Version: 5})
				if !errors.Is(err, c.want) || res.Released != (c.want == nil) || (res.Error == nil) != (c.want == nil) {
					t.Errorf("%+v, %v", res, err)
				}
			})
		})
	}
}

func TestEnqueueAndCancelConverge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var m, other *fakeMember
		m = f.member(n1, dropping(&m, 1, refusing(detailOf(pb.ErrorCode_LOCK_HELD, "owner_id", "me"))))
		c := f.client(nil, n1)
		enqueued, err := c.EnqueueWaiter(t.Context(), &EnqueueWaiterRequest{LockID: "l", ClientID: "me"})
		if err != nil || !enqueued.Enqueued {
			t.Errorf("%+v, %v", enqueued, err)
		}
		if _, err := c.EnqueueWaiter(t.Context(), &EnqueueWaiterRequest{LockID: "l", ClientID: "me"}); !is(err, ErrLockHeld) {
			t.Errorf("held before: %v", err)
		}
		other = f.member(n2, dropping(&other, 1, refusing(detailOf(pb.ErrorCode_NOT_WAITING))))
		c = f.client(nil, n2)
		cancelled, err := c.CancelWait(t.Context(), &CancelWaitRequest{LockID: "l", ClientID: "me"})
		if err != nil || !cancelled.Cancelled {
			t.Errorf("%+v, %v", cancelled, err)
		}
		if _, err := c.CancelWait(t.Context(), &CancelWaitRequest{LockID: "l", ClientID: "me"}); !is(err, ErrNotWaiting) {
			t.Errorf("never waited: %v", err)
		}
	})
}

// A refusal comes with its result, is never repeated, and means the same as in
// process.
func TestRefusals(t *testing.T) {
	all := func(cfg *Config) {
		for code := range pb.ErrorCode_name {
			cfg.RetryPolicy.RetryableErrors = append(cfg.RetryPolicy.RetryableErrors, pb.ErrorCode(code))
		}
	}
	for code, want := range map[pb.ErrorCode]error{
		pb.ErrorCode_LOCK_HELD:       ErrLockHeld,
		pb.ErrorCode_WAIT_QUEUE_FULL: ErrWaitQueueFull,
		pb.ErrorCode_NOT_WAITING:     ErrNotWaiting,
		pb.ErrorCode_INVALID_TTL:     ErrInvalidTTL,
		pb.ErrorCode_TIMEOUT:         ErrTimeout,
	} {
		t.Run(code.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				m := f.member(n1, refusing(detailOf(code, "owner_id", "other", "field", "ttl")))
				res, err := f.client(all, n1).Acquire(t.Context(), acquireReq())
				ce, ok := errors.AsType[*ClientError](err)
				if !ok || !is(err, want) || is(err, ErrOutcomeUnknown) || ce.Code != code || ce.Op != "Acquire" || ce.Details["owner_id"] != "other" {
					t.Errorf("%v", err)
				}
				if res.Acquired || res.Error.Code != code || res.Error.Message != "words of the member" || res.BackoffAdvice.InitialBackoff != time.Second {
					t.Errorf("%+v %+v", res, res.Error)
				}
				if v, ok := errors.AsType[*ValidationError](err); !ok || v.Field != "ttl" {
					t.Errorf("%v names no field", err)
				}
				if n := len(m.acquires()); n != 1 {
					t.Errorf("%d attempts", n)
				}
			})
		})
	}
}

func TestStatusCodes(t *testing.T) {
	for _, c := range []struct {
		name    string
		answer  error
		want    []error
		code    pb.ErrorCode
		outcome string
	}{
		{"no detail, unavailable", status.Error(codes.Unavailable, "x"), []error{ErrUnavailable, ErrOutcomeUnknown}, pb.ErrorCode_UNAVAILABLE, outcomeUnknown},
		{"no detail, late", status.Error(codes.DeadlineExceeded, "x"), []error{ErrTimeout, ErrOutcomeUnknown}, pb.ErrorCode_TIMEOUT, outcomeUnknown},
		{"no detail, cancelled", status.Error(codes.Canceled, "x"), []error{ErrUnavailable, ErrOutcomeUnknown}, pb.ErrorCode_UNAVAILABLE, outcomeUnknown},
		{"no detail, unknown", status.Error(codes.Unknown, "x"), []error{ErrUnavailable, ErrOutcomeUnknown}, pb.ErrorCode_INTERNAL_ERROR, outcomeUnknown},
		{"no detail, exhausted", status.Error(codes.ResourceExhausted, "x"), []error{ErrRateLimit, ErrOutcomeUnknown}, pb.ErrorCode_RATE_LIMITED, outcomeUnknown},
		{"no detail, denied", status.Error(codes.PermissionDenied, "x"), nil, pb.ErrorCode_PERMISSION_DENIED, outcomeNotProposed},
		{"no detail, nobody", status.Error(codes.Unauthenticated, "x"), nil, pb.ErrorCode_PERMISSION_DENIED, outcomeNotProposed},
		{"unavailable", refusal(codes.Unavailable, detailOf(pb.ErrorCode_UNAVAILABLE)), []error{ErrUnavailable, ErrOutcomeUnknown}, pb.ErrorCode_UNAVAILABLE, outcomeUnknown},
		{"unavailable before", refusal(codes.Unavailable, detailOf(pb.ErrorCode_UNAVAILABLE, "outcome", "not_proposed")), []error{ErrUnavailable}, pb.ErrorCode_UNAVAILABLE, outcomeNotProposed},
		{"late", refusal(codes.DeadlineExceeded, detailOf(pb.ErrorCode_TIMEOUT, "outcome", "unknown")), []error{ErrTimeout, ErrOutcomeUnknown}, pb.ErrorCode_TIMEOUT, outcomeUnknown},
		{"no leader", noLeader(), []error{ErrLeaderUnavailable}, pb.ErrorCode_NO_LEADER, outcomeNotProposed},
		{"full", refusal(codes.ResourceExhausted, detailOf(pb.ErrorCode_RATE_LIMITED, "outcome", "not_acquired")), []error{ErrRateLimit}, pb.ErrorCode_RATE_LIMITED, "not_acquired"},
		{"bad field", refusal(codes.InvalidArgument, detailOf(pb.ErrorCode_INVALID_ARGUMENT, "field", "priority", "outcome", "not_proposed")), []error{ErrInvalidArgument}, pb.ErrorCode_INVALID_ARGUMENT, outcomeNotProposed},
		{"a code of a newer member", refusal(codes.Internal, detailOf(999)), []error{ErrUnavailable, ErrOutcomeUnknown}, 999, outcomeUnknown},
		{"OK as an error", refusal(codes.Internal, detailOf(pb.ErrorCode_OK)), []error{ErrUnavailable, ErrOutcomeUnknown}, pb.ErrorCode_INTERNAL_ERROR, outcomeUnknown},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) { return nil, c.answer })
				client := f.client(fewRetries(0), n1)
				_, err := client.Acquire(t.Context(), acquireReq())
				ce, ok := errors.AsType[*ClientError](err)
				if !ok || ce.Code != c.code || ce.Details["outcome"] != c.outcome || !is(err, c.want...) {
					t.Errorf("%v", err)
				}
				if is(err, ErrOutcomeUnknown) != (c.outcome == outcomeUnknown) {
					t.Errorf("%v", err)
				}
				if _, err := client.GetLockInfo(t.Context(), &GetLockInfoRequest{LockID: "l"}); err == nil || is(err, ErrOutcomeUnknown) {
					t.Errorf("a read ended with %v", err)
				}
			})
		})
	}
}

// A server that is no member is named as such, and does not keep the client from
// one.
func TestAForeignServer(t *testing.T) {
	for name, serve := range map[string]func(*fleet){
		"gRPC without our service": func(f *fleet) { f.serve(n2, grpc.NewServer()) },
		"no gRPC":                  func(f *fleet) { f.talk(n2, "HTTP/1.1 400 Bad Request\r\nContent-Length: 0\r\n\r\n") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t)
				serve(f)
				_, err := f.client(nil, n2).Acquire(t.Context(), acquireReq())
				if !is(err, ErrUnavailable) || outcome(t, err) != outcomeNotProposed || !strings.Contains(err.Error(), n2) {
					t.Errorf("%v", err)
				}
				if name != "no gRPC" && !strings.Contains(err.Error(), "client port of a raftlock member") {
					t.Errorf("the error does not say what is wrong: %v", err)
				}
				f.member(n3, nil)
				if _, err := f.client(nil, n2, n3).Acquire(t.Context(), acquireReq()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

// The time of a call may end between two passes: then it ends as the last of them
// did, and says that its context has ended if it has.
func TestTimeEndsBetweenPasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) { return nil, noLeader() })
		c := f.client(func(cfg *Config) {
			cfg.RetryPolicy.InitialBackoff, cfg.RetryPolicy.MaxBackoff = time.Minute, time.Minute
		}, n1)
		begun := time.Now()
		_, err := c.Acquire(t.Context(), acquireReq())
		if !is(err, ErrLeaderUnavailable) || is(err, ErrTimeout) || outcome(t, err) != outcomeNotProposed || time.Since(begun) != 30*time.Second {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = c.Acquire(ctx, acquireReq())
		if !is(err, ErrLeaderUnavailable, context.DeadlineExceeded) || outcome(t, err) != outcomeNotProposed {
			t.Errorf("%v", err)
		}
	})
}

// A member that is cut off from the others keeps each call for a while, and then
// says that it knows no leader: the next calls go elsewhere first.
func TestAMemberThatCannotServeComesLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		cut := f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) {
			time.Sleep(5 * time.Second)
			return nil, noLeader()
		})
		c := f.client(nil, n1, n2)
		c.Connect(t.Context())
		good := f.member(n2, nil)
		time.Sleep(maxReconnect)
		begun := time.Now()
		for range 5 {
			if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
				t.Fatal(err)
			}
		}
		if took := time.Since(begun); took != 5*time.Second || len(cut.acquires()) != 1 || len(good.acquires()) != 5 {
			t.Errorf("took %v, and %d calls went to the member that is cut off", took, len(cut.acquires()))
		}
		cut.script = yes // it is back, and was elected
		good.leader, cut.leader = n1, n1
		for range 3 {
			if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
				t.Fatal(err)
			}
		}
		if len(cut.acquires()) != 3 {
			t.Errorf("%d calls went to the new leader", len(cut.acquires())-1)
		}
	})
}

// Errors are for people, too: each endpoint with its reason, nothing twice.
func TestFailureTexts(t *testing.T) {
	unknown := detailOf(pb.ErrorCode_UNAVAILABLE, "outcome", "unknown")
	unknown.Message = "service unavailable: the leader was lost: " + ErrOutcomeUnknown.Error()
	for _, c := range []struct {
		answer error
		want   string
	}{
		{noLeader(), "client Acquire failed: no leader available: " + n1 + ": no leader is known (code: NO_LEADER, details: map[outcome:not_proposed])"},
		{refusal(codes.Unavailable, unknown), "client Acquire failed: service unavailable: " + n1 + ": the leader was lost: outcome unknown: the call may have been applied (code: UNAVAILABLE, details: map[outcome:unknown])"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) { return nil, c.answer })
			if _, err := f.client(nil, n1).Acquire(t.Context(), acquireReq()); err.Error() != c.want {
				t.Errorf("\n got %s\nwant %s", err, c.want)
			}
		})
	}
}

// silent never answers.
func silent(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
	if method == "CancelWait" {
		return yes(ctx, method, req)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// A member that has stopped, but whose connection stands, does not cost the
// whole call, and the next call begins with another.
func TestAStoppedMemberIsLeftAlone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		stopped, good := f.member(n1, silent), f.member(n2, nil)
		stopped.leader, good.leader = n1, n1
		c := f.client(nil, n1, n2)
		c.At(n1) // as if an answer had named it
		for _, e := range c.Endpoints() {
			e.Connect()
		}
		synctest.Wait()
		begun := time.Now()
		if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begun); took != 15*time.Second {
			t.Errorf("it took %v, not half of the request time-out", took)
		}
		begun = time.Now()
		if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(begun); took != 0 || len(stopped.acquires()) != 1 {
			t.Errorf("the next call took %v and came to the stopped member", took)
		}
	})
}

// The table remembers a refusal only by its RequestID. Without one, the first attempt may still
// be applied after the repeat was refused.
func TestRefusedRepeatWithoutARequestIDIsUnknown(t *testing.T) {
	acquire := func(id string) func(Client) error {
		return func(c Client) error {
			_, err := c.Acquire(context.Background(), &AcquireRequest{LockID: "l", ClientID: "me", RequestID: id})
			return err
		}
	}
	enqueue := func(c Client) error {
		_, err := c.EnqueueWaiter(context.Background(), &EnqueueWaiterRequest{LockID: "l", ClientID: "me"})
		return err
	}
	cancel := func(c Client) error {
		_, err := c.CancelWait(context.Background(), &CancelWaitRequest{LockID: "l", ClientID: "me", Version: 1})
		return err
	}
	for _, test := range []struct {
		call    func(Client) error
		code    pb.ErrorCode
		unknown bool
	}{
		{acquire(""), pb.ErrorCode_LOCK_HELD, true},
		{acquire(""), pb.ErrorCode_WAIT_QUEUE_FULL, true},
		{acquire(""), pb.ErrorCode_INVALID_TTL, false},
		{acquire("r1"), pb.ErrorCode_LOCK_HELD, false},
		{enqueue, pb.ErrorCode_WAIT_QUEUE_FULL, true},
		{cancel, pb.ErrorCode_VERSION_MISMATCH, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			var m *fakeMember
			m = f.member(n1, dropping(&m, 1, refusing(detailOf(test.code))))
			c := f.client(nil, n1)
			for _, unknown := range []bool{test.unknown, false} { // the second call loses no attempt
				if err := test.call(c); !is(err, ErrorFromCode(test.code)) || is(err, ErrOutcomeUnknown) != unknown {
					t.Errorf("want an unknown outcome: %t; the error is %v", unknown, err)
				}
			}
		})
	}
}

// A lost attempt makes the outcome unknown. That is no reason to repeat what cannot succeed.
func TestWaitEndsAtADenialAfterALostAnswer(t *testing.T) {
	for _, code := range []pb.ErrorCode{pb.ErrorCode_PERMISSION_DENIED, pb.ErrorCode_INVALID_ARGUMENT} {
		synctest.Test(t, func(t *testing.T) {
			f := newFleet(t)
			var m *fakeMember
			m = f.member(n1, dropping(&m, 1, func(context.Context, string, proto.Message) (proto.Message, error) {
				return nil, refusal(codes.Unknown, detailOf(code))
			}))
			_, err := Hold(t.Context(), f.client(nil, n1), "l", WithWait(5*time.Second))
			if !is(err, ErrorFromCode(code)) || is(err, ErrTimeout) {
				t.Errorf("%v: after %d attempts, the error is %v", code, len(m.acquires()), err)
			}
		})
	}
}

// The table remembers that a limit has refused a repeat. So a call is a repeat only after an
// attempt that may have been applied.
func TestOnlyUnknownOutcomesCountAsAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var calls atomic.Int32
		member := f.member(n1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			switch calls.Add(1) {
			case 1, 3:
				return nil, noLeader()
			case 2:
				return nil, status.Error(codes.Unavailable, "the answer is lost")
			}
			return yes(ctx, method, req)
		})
		if _, err := f.client(nil, n1).Acquire(t.Context(), acquireReq()); err != nil {
			t.Fatal(err)
		}
		var got []int32
		for _, req := range member.acquires() {
			got = append(got, req.Attempt)
		}
		if want := []int32{1, 1, 2, 2}; !slices.Equal(got, want) {
			t.Errorf("the attempts are numbered %v, want %v", got, want)
		}
	})
}

// The member takes one call a second. A new listing would never get past its first page.
func TestListingOutlastsARateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, limitedLister())
		c := f.client(nil, n1)
		if res, err := c.GetLocks(t.Context(), &GetLocksRequest{}); err != nil || len(res.Locks) != 3 {
			t.Fatalf("%d locks, %v", len(res.Locks), err)
		}
		if _, err := c.GetLocks(t.Context(), &GetLocksRequest{}); !errors.Is(err, ErrRateLimit) {
			t.Errorf("a first page over the limit: %v", err)
		}
		time.Sleep(time.Second)
		c.SetRetryPolicy(RetryPolicy{})
		if _, err := c.GetLocks(t.Context(), &GetLocksRequest{}); !errors.Is(err, ErrRateLimit) {
			t.Errorf("a later page without retries: %v", err)
		}
	})
}

// What a call does that has little time, and a leader that hangs while its
// connection stands.

// hanging is a fleet of a leader that answers one call and then hangs, and of a
// member that answers all; the client has heard who leads.
func hanging(t *testing.T, retries int) (c *remote, leader, other *fakeMember) {
	f := newFleet(t)
	leader, other = f.member(n1, nil), f.member(n2, nil)
	leader.leader, other.leader = n1, n1 // either may get the first call
	c = f.client(fewRetries(retries), n1, n2)
	if _, err := c.Acquire(t.Context(), acquireReq()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	leader.script = func(ctx context.Context, _ string, _ proto.Message) (proto.Message, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return c, leader, other
}

func renewWithin(t *testing.T, c *remote, d time.Duration) error {
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	_, err := c.Renew(ctx, &RenewRequest{LockID: "l", ClientID: "me", Version: 7, NewTTL: time.Second})
	return err
}

func TestAShortCallLeavesAHungLeader(t *testing.T) {
	for _, d := range []time.Duration{50 * time.Millisecond, 300 * time.Millisecond, time.Second, 3 * time.Second} {
		t.Run(d.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, leader, other := hanging(t, 3)
				for range 2 {
					if err := renewWithin(t, c, d); err != nil {
						t.Error(err)
					}
				}
				if l, o := len(leader.heardOf("Renew")), len(other.heardOf("Renew")); l != 1 || o != 2 {
					t.Errorf("the leader that hangs was asked %d times, the other one %d times", l, o)
				}
			})
		})
	}
}

// Without repeats the one attempt has all the time, and the next call goes
// elsewhere.
func TestAShortCallSuspectsAHungLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, _ := hanging(t, 0)
		if err := renewWithin(t, c, 300*time.Millisecond); !is(err, ErrTimeout) {
			t.Errorf("the first ended with %v", err)
		}
		if err := renewWithin(t, c, 300*time.Millisecond); err != nil {
			t.Errorf("the second ended with %v", err)
		}
		if n := len(leader.heardOf("Renew")); n != 1 {
			t.Errorf("the leader that hangs was asked %d times", n)
		}
	})
}

// No wait is long enough for a ping. One that runs out must not end the suspicion of its member.
func TestShortWaitsLeaveAHungLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, _ := hanging(t, 3)
		work := func(context.Context, int64) error { return nil }
		if err := Do(t.Context(), c, "l", work, WithWait(time.Second)); !is(err, ErrTimeout) {
			t.Errorf("the first ended with %v", err)
		}
		if err := Do(t.Context(), c, "l", work, WithWait(time.Second)); err != nil {
			t.Errorf("the second ended with %v", err)
		}
	})
}

// The allowance is longer than the lease. The leader's answer may be just late, so it must count, too.
func TestBusyClientKeepsItsLockIfAnyMemberRenewsIt(t *testing.T) {
	const ttl = 3 * time.Second
	defer runqueue.SetVirtualDelay(0)
	holders := map[string]func(*testing.T, Client) (isHeld func() bool){
		"Hold": func(t *testing.T, c Client) func() bool {
			held, err := Hold(t.Context(), c, "l", WithTTL(ttl))
			if err != nil {
				t.Fatal(err)
			}
			return func() bool { return held.Err() == nil }
		},
		"AutoRenewer": func(t *testing.T, c Client) func() bool {
			handle, _ := NewLockHandle(c, "l", "me")
			renewer, _ := NewAutoRenewer(handle, ttl/3, ttl)
			if err := handle.Acquire(t.Context(), ttl, false); err != nil {
				t.Fatal(err)
			}
			renewer.Start(t.Context())
			return handle.IsHeld
		},
	}
	for name, hold := range holders {
		for _, took := range []struct{ leader, other time.Duration }{{time.Hour, ttl / 5}, {ttl * 2 / 5, time.Hour}} {
			t.Run(fmt.Sprint(name, took), func(t *testing.T) {
				runqueue.SetVirtualDelay(300 * time.Millisecond)
				synctest.Test(t, func(t *testing.T) {
					f := newFleet(t)
					f.member(n1, renewsAfter(took.leader)).leader = n1
					f.member(n2, renewsAfter(time.Hour)).leader = n1
					f.member(n3, renewsAfter(took.other)).leader = n1
					c := f.client(nil, n1, n2, n3)
					if _, err := c.Acquire(t.Context(), acquireReq()); err != nil { // it learns who leads
						t.Fatal(err)
					}
					isHeld := hold(t, c.Client)
					if time.Sleep(10 * ttl); !isHeld() {
						t.Error("the lock is lost")
					}
				})
			})
		}
	}
}

// renewsAfter grants locks for their TTL at once, and takes so long for a renewal.
func renewsAfter(took time.Duration) script {
	return func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
		switch r := req.(type) {
		case *pb.AcquireRequest:
			answer := granted(r, 7)
			answer.Lock.Remaining = r.GetTtl()
			return answer, nil
		case *pb.RenewRequest:
			select {
			case <-time.After(took):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
		return yes(ctx, method, req)
	}
}

// gRPC's pauses between connects grow. A client without retries must shorten them, too.
func TestHoldWithoutRetriesOutlastsAnOutage(t *testing.T) {
	for range 3 { // the pauses are random
		synctest.Test(t, func(t *testing.T) {
			const ttl = 10 * time.Second
			f := newFleet(t)
			m := f.member(n1, nil)
			err := Do(t.Context(), f.client(fewRetries(0), n1), "l", func(context.Context, int64) error {
				time.Sleep(grantedTTL + ttl/3 - time.Millisecond) // just before a renewal
				m.stop()
				time.Sleep(ttl * 48 / 100)
				f.member(n1, nil)
				time.Sleep(ttl)
				return nil
			}, WithTTL(ttl))
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// A call that is too short for any member makes all of them suspect. A leader that was found
// silent must still come last.
func TestAVeryShortCallDoesNotBringBackASilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const write = 10 * time.Millisecond
		f, stop := newFleet(t), make(chan struct{})
		for _, address := range []string{n1, n2, n3} {
			f.member(address, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				time.Sleep(write)
				return yes(ctx, method, req)
			}).leader = n1
		}
		c := f.client(silencing(f, stop, n1), n1, n2, n3)
		work := func(context.Context, int64) error { return nil }
		for i := range 2 { // the first hears who leads, the second finds it silent
			if err := Do(t.Context(), c, "l", work); err != nil {
				t.Fatal(err)
			}
			if i == 0 {
				synctest.Wait() // all are connected
				close(stop)
			}
		}
		if err := renewWithin(t, c, write-time.Millisecond); !is(err, ErrTimeout) {
			t.Errorf("the short call ended with %v", err)
		}
		if err := Do(t.Context(), c, "l", work, WithWait(time.Second)); err != nil {
			t.Error(err)
		}
	})
}

// Without retries, a call ends at the first member that keeps it. If all members are suspect,
// they must take turns, or each renewal goes to the leader that hangs.
func TestHoldWithoutRetriesLeavesAHungLeaderAmongSuspects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl, write = 3 * time.Second, 10 * time.Millisecond
		f, stop := newFleet(t), make(chan struct{})
		for _, address := range []string{n1, n2, n3} {
			f.member(address, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
				time.Sleep(write)
				return grantsAsAsked(ctx, method, req)
			}).leader = n1
		}
		c := f.client(func(cfg *Config) {
			silencing(f, stop, n1)(cfg)
			fewRetries(0)(cfg)
		}, n1, n2, n3)
		err := Do(t.Context(), c, "l", func(context.Context, int64) error {
			for range 3 { // one for each member
				if err := renewWithin(t, c, write/2); !is(err, ErrTimeout) {
					t.Errorf("a short call ended with %v", err)
				}
			}
			close(stop)
			time.Sleep(2 * ttl)
			return nil
		}, WithTTL(ttl), NoWait())
		if err != nil {
			t.Error(err)
		}
	})
}

// slowTTL and the times after it leave each part of an ordinary renewal too short for a write.
const (
	slowTTL      = 3 * time.Second
	slowElection = slowTTL/3 + 2*slowTTL/5 // when it is over
	slowWrite    = slowTTL / 10
)

// electing returns a client of three members that keep all renewals during an election. They
// answer by the script after a slow write. waiting counts the renewals that they have.
func electing(t *testing.T, then script) (c *remote, waiting *atomic.Int32) {
	f, elected, waiting := newFleet(t), time.Now().Add(slowElection), new(atomic.Int32)
	for _, address := range []string{n1, n2, n3} {
		f.member(address, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if method != "Renew" {
				return grantsAsAsked(ctx, method, req)
			}
			waiting.Add(1)
			defer waiting.Add(-1)
			select {
			case <-time.After(max(time.Until(elected), 0) + slowWrite):
				return then(ctx, method, req)
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		})
	}
	return f.client(nil, n1, n2, n3), waiting
}

// The lock was released by force, and only the patient renewals hear of it.
func TestRefusalOfAPatientRenewalEndsAHold(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, waiting := electing(t, func(context.Context, string, proto.Message) (proto.Message, error) {
			return &pb.RenewResponse{Error: &pb.ErrorDetail{Code: pb.ErrorCode_NOT_LOCK_OWNER}}, nil
		})
		held, err := Hold(t.Context(), c, "l", WithTTL(slowTTL))
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(slowElection + slowWrite)
		synctest.Wait()
		if err := held.Err(); !is(err, ErrLockLost, ErrNotLockOwner) {
			t.Errorf("after the refusal, the hold says %v", err)
		}
		if n := waiting.Load(); n != 0 {
			t.Errorf("%d renewals go on", n)
		}
	})
}

func TestRunWithLockWithSlowWritesOutlastsAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := electing(t, yes)
		err := RunWithLock(t.Context(), c, "l", "me", slowTTL, slowTTL/3, func(context.Context) error {
			time.Sleep(2 * slowTTL)
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

func TestStopEndsPatientRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, waiting := electing(t, yes)
		handle, err := NewLockHandle(c, "l", "me")
		if err != nil {
			t.Fatal(err)
		}
		renewer, err := NewAutoRenewer(handle, slowTTL/3, slowTTL)
		if err != nil {
			t.Fatal(err)
		}
		if err := handle.Acquire(t.Context(), slowTTL, false); err != nil {
			t.Fatal(err)
		}
		renewer.Start(t.Context())
		time.Sleep(slowElection)
		if err := renewer.Stop(t.Context()); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if n := waiting.Load(); n != 0 || !handle.IsHeld() {
			t.Errorf("%d renewals go on, and IsHeld is %v", n, handle.IsHeld())
		}
	})
}

// A long interval leaves little time for a renewal. A leader that hangs must not get all of it.
func TestRenewerWithALongIntervalLeavesAHungLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const ttl = 10 * time.Second
		f, stop := newFleet(t), make(chan struct{})
		for _, address := range []string{n1, n2, n3} {
			f.member(address, grantsAsAsked).leader = n1
		}
		c := f.client(silencing(f, stop, n1), n1, n2, n3)
		err := RunWithLock(t.Context(), c, "l", "me", ttl, ttl*9/10, func(context.Context) error {
			synctest.Wait() // all are connected
			close(stop)
			time.Sleep(2 * ttl)
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// grantsAsAsked is yes with the TTL of the request.
func grantsAsAsked(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
	if req, ok := req.(*pb.AcquireRequest); ok {
		answer := granted(req, 7)
		answer.Lock.Remaining = req.GetTtl()
		return answer, nil
	}
	return yes(ctx, method, req)
}
