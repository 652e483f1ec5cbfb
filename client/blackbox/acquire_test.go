package blackbox_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/internal/serve/nodebackend"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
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
	testsize.FullOnly(t)
	eachTestClient(t, func(t *testing.T, c *testcluster.Cluster, dial func() client.Client) {
		held := must[*client.Held](t)(client.Hold(t.Context(), dial(), "a", client.WithTTL(time.Hour)))
		order := make(chan int, 4)
		var waiters sync.WaitGroup
		for i := range cap(order) {
			cl, fn := dial(), func(context.Context, int64) error { order <- i; return nil }
			if i == 2 {
				cl.SetRetryPolicy(client.RetryPolicy(retry.InstancePolicy()))
			}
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

// The outage outlasts the retries of that renewal. It says nothing about the grant.
func TestWithWaitOutlastsAnOutageAtItsGrant(t *testing.T) {
	const ttl = 2 * time.Second
	serve(t, func(t *testing.T, s *served) {
		err := client.Do(t.Context(), s.leaderlessAtTheGrant(time.Minute), "l", workFor(ttl), client.WithTTL(ttl), client.WithWait(5*time.Minute))
		equal(t, "the error", err, nil)
	})
}

// A grant has 3 s left, and its renewal fails. WithWait goes on, whenever and however it failed.
func TestWithWaitOutlastsAFailedRenewalOfItsGrant(t *testing.T) {
	for after, failure := range map[time.Duration]error{
		2950 * time.Millisecond: client.ErrUnavailable, // between the local end and the end
		4 * time.Second:         client.ErrTimeout,     // it found no connection, so its outcome is known
	} {
		bubble(t, func(t *testing.T, c *testcluster.Cluster) {
			m := newMachine(&lateOnce{RaftLockClient: c.Client(), then: func() { time.Sleep(7 * time.Second) }})
			m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
				m.onRenew(nil)
				time.Sleep(after)
				return nil, failure
			})
			err := client.Do(t.Context(), m, "l", workFor(0), client.WithTTL(10*time.Second), client.WithWait(time.Minute))
			equal(t, "the error after "+after.String(), err, nil)
		})
	}
}

// The outage pauses the TTL of the grant that was given up. The wait must not stand behind it.
func TestWithWaitDoesNotWaitForItsOwnGrant(t *testing.T) {
	serve(t, func(t *testing.T, s *served) {
		c := s.leaderlessAtTheGrant(time.Minute)
		err := client.Do(t.Context(), c, "l", workFor(0), client.WithTTL(9*time.Second), client.WithWait(77*time.Second))
		equal(t, "the error", err, nil)
	})
}

// The machine sleeps in the queue, and its deadline stands still. So the cluster ends the wait
// long before that deadline. The lock is free in between.
func TestWaitWithADeadlineQueuesAgainAfterASleep(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		acquired(t, c.Client(), "l", 90*time.Second)
		m := newMachine(c.Client())
		time.AfterFunc(time.Second, func() { m.sleep(55 * time.Second) })
		ctx, cancel := m.Clock().WithTimeout(t.Context(), time.Minute)
		defer cancel()
		equal(t, "the error", client.Do(ctx, m, "l", workFor(0)), nil)
	})
}

// A call finds no connection in its time, so its outcome is known. That is the renewal of a
// grant after a sleep, or the Acquire itself.
func TestWithWaitOutlastsATimeoutOfKnownOutcome(t *testing.T) {
	timeout := client.NewClientError("call", client.ErrTimeout, pb.ErrorCode_TIMEOUT, map[string]string{"outcome": "not_proposed"})
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		late := &lateOnce{RaftLockClient: c.Client()}
		m := newMachine(late)
		late.then = func() { m.sleep(time.Second) }
		m.onRenew(func(context.Context, *client.RenewRequest) (*client.RenewResult, error) {
			m.mend()
			return nil, timeout
		})
		equal(t, "the error after a renewal", client.Do(t.Context(), m, "l", workFor(0), client.WithWait(time.Hour)), nil)
		m.onAcquire(func(context.Context, *client.AcquireRequest) (*client.AcquireResult, error) {
			m.mend()
			return nil, timeout
		})
		equal(t, "the error after an Acquire", client.Do(t.Context(), m, "l", workFor(0), client.WithWait(time.Hour)), nil)
	})
}

// A recovered cluster refuses each call at once. The deadline passes between two of them.
func TestDeadlineBetweenTwoCallsKeepsTheLastAnswer(t *testing.T) {
	bubble(t, func(t *testing.T, c *testcluster.Cluster) {
		m := newMachine(c.Client())
		m.onAcquire(func(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
			if ctx.Err() != nil {
				return m.RaftLockClient.Acquire(ctx, req)
			}
			return nil, nodebackend.ErrorOf("Acquire", failure.Paused(time.Minute), nil)
		})
		ctx, cancel := context.WithTimeout(t.Context(), 1050*time.Millisecond)
		defer cancel()
		_, err := client.Hold(ctx, m, "a")
		is(t, "the error", err, client.ErrTimeout, context.DeadlineExceeded)
		if err == nil || !strings.Contains(err.Error(), "the cluster was recovered") {
			t.Errorf("the text is %q", err)
		}
	})
}
