package testcluster_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// A follower asks for the end of a grant that has waited, in two ways. Both share one request timeout.
func TestAcquireReturnsInTimeIfItsMemberIsCutOffAfterTheGrant(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, own := c.Leader(), follower(c)
		other := c.ClientOn(leader)
		first := hold(t, other, "l", "first")
		wait := waiting(t.Context(), c.Node(own).Client(), client.AcquireRequest{LockID: "l", ClientID: "me", RequestID: "r", TTL: time.Hour})
		c.Cut(own, testcluster.Everyone)
		give(t, other, first)
		time.Sleep(time.Millisecond)
		c.Isolate(own)
		granted := time.Now()
		got := <-wait
		if took := time.Since(granted); got.err != nil || took > 31*time.Second {
			t.Errorf("Acquire returns %v after its grant, with the error %v", took, got.err)
		}
	})
}

// The first attempt is still on its way from a crashed member when its repeat is refused.
func TestPlainAcquireThatIsRefusedAfterALostAttemptIsUnsure(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, own := c.Leader(), follower(c)
		other, cl := c.ClientOn(leader), c.ClientOn(own)
		first := hold(t, other, "l", "first")
		c.Delay(own, leader, 50*time.Millisecond, 0)
		refused := make(chan error)
		go func() {
			_, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: "me", TTL: time.Hour})
			refused <- err
		}()
		time.Sleep(time.Millisecond)
		c.Crash(own)
		err := <-refused
		give(t, other, first)
		time.Sleep(time.Second)
		if !errors.Is(err, client.ErrLockHeld) || !errors.Is(err, client.ErrOutcomeUnknown) || !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("the error is %v; afterwards, %q holds the lock", err, look(t, other, "l").OwnerID)
		}
	})
}

// ErrLeaderUnavailable promises that nothing was proposed. But the first attempt has got the lock.
func TestCallThatMeetsNoLeaderAfterALostAnswerIsUnavailable(t *testing.T) {
	for _, limit := range []time.Duration{9 * time.Second, time.Hour} { // the first ends between two attempts
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			own := follower(c)
			cl, policy := c.ClientOn(own), client.DefaultRetryPolicy()
			policy.InitialBackoff = 3 * time.Second // the member has lost its leader by then
			cl.SetRetryPolicy(policy)
			cl.DropAnswers()
			time.AfterFunc(time.Second, func() {
				cl.Mend()
				c.Isolate(own)
			})
			ctx, cancel := context.WithTimeout(t.Context(), limit)
			defer cancel()
			_, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "l", ClientID: "me", TTL: time.Hour})
			if owner := look(t, c.Client(), "l").OwnerID; owner != "me" {
				t.Fatalf("%q holds the lock", owner)
			}
			unanswered := errors.Is(err, client.ErrUnavailable) || errors.Is(err, client.ErrTimeout)
			if !errors.Is(err, client.ErrOutcomeUnknown) || !unanswered || errors.Is(err, client.ErrLeaderUnavailable) {
				t.Errorf("within %v: %v", limit, err)
			}
			if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
				t.Errorf("the error lacks the deadline: %v", err)
			}
		})
	}
}

// The member crashes under the repeat, and the context ends before the paused caller hears of that.
func TestCallThatEndsAtACrashAfterALostAnswerIsUnsure(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		own := follower(c)
		cl, policy := c.ClientOn(own), client.DefaultRetryPolicy()
		policy.InitialBackoff = 3 * time.Second // the member has lost its leader by then
		cl.SetRetryPolicy(policy)
		cl.DropAnswers()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		failed := make(chan error, 1)
		go func() {
			_, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "l", ClientID: "me", TTL: time.Hour})
			failed <- err
		}()
		time.Sleep(time.Second)
		cl.Mend()
		c.Isolate(own)
		time.Sleep(3 * time.Second)
		cl.Pause()
		c.Crash(own)
		time.Sleep(time.Second)
		cancel()
		cl.Resume()
		if err := <-failed; !errors.Is(err, client.ErrOutcomeUnknown) || !errors.Is(err, context.Canceled) {
			t.Errorf("the error is %v, and %q holds the lock", err, look(t, c.Client(), "l").OwnerID)
		}
	})
}

// The last attempt is not proposed, but the result must not say so of the call.
func TestResultAfterALostAnswerSaysWhatItsErrorSays(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		ctx, own := t.Context(), follower(c)
		cl, policy := c.ClientOn(own), client.DefaultRetryPolicy()
		policy.InitialBackoff = 3 * time.Second // the member has lost its leader by then
		cl.SetRetryPolicy(policy)
		held := hold(t, cl, "held", "me")
		cl.DropAnswers()
		var calls sync.WaitGroup
		calls.Go(func() {
			res, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "l", ClientID: "me"})
			wantDetail(t, res.Error, err)
		})
		calls.Go(func() {
			res, err := cl.Renew(ctx, &client.RenewRequest{LockID: "held", ClientID: "me", Version: held.Version, NewTTL: time.Hour})
			wantDetail(t, res.Error, err)
		})
		calls.Go(func() {
			res, err := cl.Release(ctx, releaseOf(held))
			wantDetail(t, res.Error, err)
		})
		calls.Go(func() {
			res, err := cl.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: "l", ClientID: "next"})
			wantDetail(t, res.Error, err)
		})
		calls.Go(func() {
			res, err := cl.CancelWait(ctx, &client.CancelWaitRequest{LockID: "l", ClientID: "next"})
			wantDetail(t, res.Error, err)
		})
		time.Sleep(time.Second)
		cl.Mend()
		c.Isolate(own)
		calls.Wait()
	})
}
