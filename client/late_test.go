package client_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// A try waits at its member until there is a leader. The client counts the TTL from before
// that, so a new grant can seem to be over.
func TestTryThatWaitedForALeaderKeepsItsGrant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC())
		remote := c.Dial(c.ClientConfig())
		work := func(context.Context, int64) error {
			time.Sleep(time.Second)
			return nil
		}
		if err := client.Do(t.Context(), remote, "to connect", work); err != nil {
			t.Fatal(err)
		}
		c.Partition()
		time.AfterFunc(1500*time.Millisecond, c.Heal)
		if err := client.Do(t.Context(), remote, "a", work, client.NoWait(), client.WithTTL(time.Second)); err != nil {
			t.Error(err)
		}
	})
}

// Renewals time out while the holder is cut off. A pause after each would use up the time that
// the last one needs for its commit.
func TestHoldOutlastsACutBesideSlowDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3)
		for i := range 3 {
			c.DelayDisk(i, 30*time.Millisecond, 0)
		}
		holder := c.Client()
		err := client.Do(t.Context(), holder, "a", func(context.Context, int64) error {
			time.Sleep(330 * time.Millisecond) // just before the first renewal
			holder.Cut()
			time.Sleep(490 * time.Millisecond)
			holder.Mend()
			time.Sleep(time.Second)
			return nil
		}, client.WithTTL(time.Second))
		if err != nil {
			t.Error(err)
		}
	})
}

// A deposed leader learns that its renewal was committed, but cannot tell the new end.
func TestRenewalWithoutItsEndIsUnknown(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		handle := acquired(t, m, "a", time.Second)
		m.onRenew(func(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
			res, err := m.RaftLockClient.Renew(ctx, req)
			res.Lock.ExpiresAt = time.Now() // as a member answers then
			return res, err
		})
		is(t, "the renewal", handle.Renew(t.Context(), time.Hour), client.ErrOutcomeUnknown)
		equal(t, "IsHeld", handle.IsHeld(), true)
		time.Sleep(time.Second)
		synctest.Wait()
		isFree(t, m, "a")
	})
}

// A member gives a call up after its RequestTimeout.
func TestWithWaitOutlastsTheTimeoutsOfItsCalls(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.ClientOn(c.Leader())
		cl.SetRetryPolicy(client.RetryPolicy{})
		c.HangDisk(0)
		time.AfterFunc(35*time.Second, func() { c.MendDisk(0) })
		err := client.Do(t.Context(), cl, "a", func(context.Context, int64) error { return nil }, client.WithWait(time.Minute))
		equal(t, "the error", err, nil)
	})
}

// The grant comes and goes while the answers are lost. The table then refuses its RequestID.
func TestWithWaitOutlastsAGrantThatItNeverHeardOf(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		cl.DropAnswers()
		time.AfterFunc(5*time.Second, cl.Mend)
		err := client.Do(t.Context(), cl, "a", func(context.Context, int64) error { return nil }, client.WithWait(time.Minute), client.WithTTL(3*time.Second))
		equal(t, "the error", err, nil)
	})
}

// The same without WithWait. Here the client's retries outlast the grant.
func TestWaitsOutlastAGrantThatTheyNeverHeardOf(t *testing.T) {
	const ttl = 200 * time.Millisecond
	work := func(context.Context, int64) error { return nil }
	for name, wait := range map[string]func(context.Context, client.Client) error{
		"Do": func(ctx context.Context, c client.Client) error {
			return client.Do(ctx, c, "a", work, client.WithTTL(ttl))
		},
		"Do with a deadline": func(ctx context.Context, c client.Client) error {
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			return client.Do(ctx, c, "a", work, client.WithTTL(ttl))
		},
		"RunWithLock": func(ctx context.Context, c client.Client) error {
			return client.RunWithLock(ctx, c, "a", "me", ttl, ttl/3, func(context.Context) error { return nil })
		},
	} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			cl := c.Client()
			cl.DropAnswers()
			time.AfterFunc(500*time.Millisecond, cl.Mend)
			equal(t, "the error of "+name, wait(t.Context(), cl), nil)
		})
	}
}
