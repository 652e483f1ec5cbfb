package grpcclient_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/proto"

	. "github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
)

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
