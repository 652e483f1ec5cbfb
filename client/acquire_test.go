package client_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func crashAll(c *testcluster.Cluster, d time.Duration) {
	for i := range 3 {
		c.Crash(i)
	}
	time.Sleep(d)
	for i := range 3 {
		c.Restart(i)
	}
}

func eachTestClient(t *testing.T, test func(t *testing.T, c *testcluster.Cluster, dial func() client.Client)) {
	for _, remote := range []bool{false, true} {
		t.Run(fmt.Sprint("remote=", remote), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := testcluster.New(t, 3, testcluster.WithGRPC())
				test(t, c, func() client.Client {
					if remote {
						return struct{ client.Client }{c.Dial(c.ClientConfig())}
					}
					return struct{ client.Client }{c.Client()}
				})
			})
		})
	}
}

func TestWaitersOutlastAnOutageOfAllMembersInOrder(t *testing.T) {
	eachTestClient(t, func(t *testing.T, c *testcluster.Cluster, dial func() client.Client) {
		held := must[*client.Held](t)(client.Hold(t.Context(), dial(), "a", client.WithTTL(time.Hour)))
		order := make(chan int, 4)
		var waiters sync.WaitGroup
		for i := range cap(order) {
			cl, fn := dial(), func(context.Context, int64) error { order <- i; return nil }
			waiters.Go(func() {
				var err error
				if i == 1 {
					_, err = client.Once(t.Context(), cl, "a", time.Hour, fn)
				} else {
					err = client.Do(t.Context(), cl, "a", fn)
				}
				if err != nil {
					t.Errorf("waiter %d: %v", i, err)
				}
			})
			time.Sleep(time.Second)
		}
		crashAll(c, time.Minute)
		time.Sleep(5 * time.Second)
		succeeds(t, held.Release(t.Context()))
		waiters.Wait()
		close(order)
		for i := range cap(order) {
			equal(t, "the next holder", <-order, i)
		}
	})
}

func TestOutageEndsRawLimitedAndUnqueuedCalls(t *testing.T) {
	eachTestClient(t, func(t *testing.T, c *testcluster.Cluster, dial func() client.Client) {
		ctx, usual, limited := t.Context(), dial(), dial()
		must[*client.AcquireResult](t)(usual.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: time.Minute}))
		policy := client.DefaultRetryPolicy()
		policy.MaxRetries = 2
		limited.SetRetryPolicy(policy)
		var calls sync.WaitGroup
		calls.Go(func() { is(t, "with a limit", client.Do(ctx, limited, "a", nothing), client.ErrUnavailable) })
		calls.Go(func() {
			_, err := usual.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "raw", Wait: true, WaitTimeout: time.Hour})
			is(t, "raw", err, client.ErrUnavailable)
		})
		calls.Go(func() {
			time.Sleep(2 * time.Second)
			is(t, "never queued", client.Do(ctx, usual, "a", nothing), client.ErrUnavailable)
		})
		time.Sleep(time.Second)
		crashAll(c, time.Minute)
		calls.Wait()
	})
}
