package grpcclient_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

func TestHoldAfterItsDeadlineNamesNoNegativeTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newFleet(t).client(nil, blackhole)
		ctx, cancel := context.WithTimeout(t.Context(), -time.Second)
		defer cancel()
		_, err := Hold(ctx, c, "l", WithWait(time.Minute))
		if err == nil || !strings.Contains(err.Error(), "within 0s") {
			t.Errorf("got %v", err)
		}
	})
}

// The call ends long before the time of WithWait: by the caller's deadline, or by a wrapper's own error.
func TestErrorNamesTheTimeThatHasPassed(t *testing.T) {
	const took = 31 * time.Millisecond
	for name, call := range map[string]func(context.Context, Client) error{
		"Once": func(ctx context.Context, c Client) error {
			ctx, cancel := context.WithTimeout(ctx, took)
			defer cancel()
			_, err := Once(ctx, c, "l", time.Hour, func(context.Context, int64) error { return nil }, WithWait(time.Second))
			return err
		},
		"Hold": func(ctx context.Context, c Client) error {
			_, err := Hold(ctx, impatient{c, took}, "l", WithWait(time.Second))
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			err := call(t.Context(), newFleet(t).client(nil, blackhole))
			if err == nil || !strings.Contains(err.Error(), "within 31ms") {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}

// impatient is a wrapper that gives up each Acquire after a while, with an error of its own.
type impatient struct {
	Client
	patience time.Duration
}

func (c impatient) Acquire(ctx context.Context, req *AcquireRequest) (*AcquireResult, error) {
	ctx, cancel := context.WithTimeout(ctx, c.patience)
	defer cancel()
	_, _ = c.Client.Acquire(ctx, req)
	return nil, ctx.Err()
}

// The policy repeats a rate-limited call, and the time is up in the pause before a retry.
func TestWithWaitEndsWithErrTimeoutBetweenTwoRetries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, func(context.Context, string, proto.Message) (proto.Message, error) {
			return nil, refusal(codes.ResourceExhausted, detailOf(pb.ErrorCode_RATE_LIMITED))
		})
		c := f.client(nil, n1)
		policy := DefaultRetryPolicy()
		policy.MaxRetries, policy.RetryableErrors = 100, []pb.ErrorCode{pb.ErrorCode_RATE_LIMITED}
		c.SetRetryPolicy(policy)
		_, ofHold := Hold(t.Context(), c, "l", WithWait(time.Second))
		_, ofOnce := Once(t.Context(), c, "l", time.Hour, func(context.Context, int64) error { return nil }, WithWait(time.Second))
		for _, err := range []error{ofHold, ofOnce} {
			if !is(err, ErrTimeout, ErrRateLimit) {
				t.Errorf("got %v", err)
			}
		}
	})
}

// The first attempt is lost with the old cluster. The client's retries reach the recovered one.
func TestHoldThatWaitedBeforeARecoveryWaitsForThePause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var m *fakeMember
		m = f.member(n1, dropping(&m, 1, pausedFor(5*time.Second)))
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := Do(ctx, f.client(nil, n1), "l", func(context.Context, int64) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

// A member that has not joined the recovered cluster yet must not hide the leader's answer.
func TestHoldWaitsForThePauseBesideAMemberThatCannotServe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		f.member(n1, pausedFor(5*time.Second))
		f.member(n2, func(context.Context, string, proto.Message) (proto.Message, error) { return nil, noLeader() })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if err := Do(ctx, f.client(nil, n1, n2), "l", func(context.Context, int64) error { return nil }); err != nil {
			t.Error(err)
		}
	})
}

// pausedFor answers as a cluster that was just recovered.
func pausedFor(d time.Duration) script {
	end := time.Now().Add(d)
	return func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
		if _, acquires := req.(*pb.AcquireRequest); acquires && time.Now().Before(end) {
			return nil, refusal(codes.Unavailable, detailOf(pb.ErrorCode_UNAVAILABLE, "outcome", "not_proposed", "recovery", d.String()))
		}
		return yes(ctx, method, req)
	}
}

// The lost attempt may have a grant. That survives a recovery, and no withdrawal can end it.
func TestHoldThatEndsInThePauseTellsOfItsLostAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t)
		var m *fakeMember
		m = f.member(n1, dropping(&m, 1, pausedFor(time.Hour)))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if _, err := Hold(ctx, f.client(nil, n1), "l"); !is(err, ErrOutcomeUnknown, ErrTimeout, context.DeadlineExceeded) {
			t.Errorf("got %v, want a timeout with ErrOutcomeUnknown", err)
		}
	})
}

// ErrLeaderUnavailable says that nothing was proposed. That is not true of the lost attempt.
func TestHoldThatFindsNoLeaderInThePauseTellsOfItsLostAttempt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, paused, leaderGone := newFleet(t), pausedFor(time.Hour), time.Now().Add(5*time.Second)
		var m *fakeMember
		m = f.member(n1, dropping(&m, 1, func(ctx context.Context, method string, req proto.Message) (proto.Message, error) {
			if time.Now().After(leaderGone) {
				return nil, noLeader()
			}
			return paused(ctx, method, req)
		}))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := Hold(ctx, f.client(nil, n1), "l")
		if !is(err, ErrOutcomeUnknown, ErrUnavailable) || errors.Is(err, ErrLeaderUnavailable) {
			t.Errorf("got %v, want ErrOutcomeUnknown without ErrLeaderUnavailable", err)
		}
	})
}
