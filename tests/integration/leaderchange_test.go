package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// Each leader change costs the wait one attempt: the old leader sends it back, and does not hear
// it return. That must not use up its retries.
func TestWaitOutlivesManyLeaders(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		first := hold(t, c.Client(), "a", "first")
		wait := waiting(t.Context(), c.ClientOn(0), client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r"})
		for range client.DefaultRetryPolicy().MaxRetries + 2 {
			c.TransferLeadership(1)
			time.Sleep(time.Second)
			c.Cut(testcluster.Everyone, 1)
			time.Sleep(time.Second)
			c.Heal()
			time.Sleep(2 * time.Second)
			stillWaits(t, wait)
		}
		give(t, c.Client(), first)
		granted(t, wait, 0)
	})
}

// The old leader sends a wait back. Its member hears of the successor only when the wait is on
// its way to the old leader again.
func TestWaitWithoutRetriesOutlivesAHandOver(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		old := c.Leader()
		successor, there := (old+1)%3, (old+2)%3
		first, cl := hold(t, c.ClientOn(old), "a", "first"), c.Node(there).Client()
		cl.SetRetryPolicy(noRetries())
		wait := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r"})
		c.Delay(successor, there, 20*time.Millisecond, 0)
		c.Delay(there, old, 50*time.Millisecond, 0)
		c.TransferLeadership(successor)
		time.Sleep(time.Second)
		c.Heal()
		time.Sleep(10 * time.Second) // a place that nobody has claimed is gone
		stillWaits(t, wait)
		give(t, c.ClientOn(old), first)
		granted(t, wait, 0)
	})
}

// A wait that has lost its leader waits for the next one once, not once for each retry.
func TestWaitWithoutALeaderEndsInTime(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const waitTimeout, requestTimeout = 10 * time.Second, 30 * time.Second
		hold(t, c.Client(), "a", "first")
		begun := time.Now()
		wait := waiting(t.Context(), c.ClientOn(follower(c)), client.AcquireRequest{LockID: "a", ClientID: "me", WaitTimeout: waitTimeout})
		apart(c)
		got := <-wait
		if !errors.Is(got.Err, client.ErrOutcomeUnknown) {
			t.Error(got.Err)
		}
		within(t, "the call", got.At.Sub(begun), waitTimeout, waitTimeout+requestTimeout+time.Second)
		c.Heal()
	})
}

// keepsItsQueue queues 30 waits. They must all still wait after the fault, in the same order.
func keepsItsQueue(t *testing.T, cl client.Client, fault func()) {
	t.Helper()
	hold(t, cl, "a", "first")
	var waits []<-chan outcome
	for i := range 30 {
		waits = append(waits, waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: fmt.Sprint("w", i)}))
	}
	before := queueOf(t, cl, "a")
	fault()
	time.Sleep(11 * time.Second) // places that nobody has claimed are gone
	for _, wait := range waits {
		stillWaits(t, wait)
	}
	if after := queueOf(t, cl, "a"); !slices.Equal(after, before) {
		t.Errorf("the queue was %v, and is %v", before, after)
	}
}

// After a leader change, all waits return at once. They may be more than Limits.Pending.
func TestWaitersAreNoLoadOverALeaderChange(t *testing.T) {
	costly(t)
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		keepsItsQueue(t, cl, func() { c.TransferLeadership((c.Leader() + 2) % 3) })
	}, testcluster.WithLimits(raftlock.Limits{Pending: 4}))
}

// The first attempt is lost, and the waiter gets the lock before the second.
func TestCancelWaitThatComesTooLate(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		near, there := c.ClientOn(c.Leader()), follower(c)
		first := hold(t, near, "a", "first")
		if _, err := near.EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "a", ClientID: "me"}); err != nil {
			t.Fatal(err)
		}
		c.Isolate(there)
		done := make(chan error, 1)
		go func() {
			_, err := c.ClientOn(there).CancelWait(t.Context(), &client.CancelWaitRequest{LockID: "a", ClientID: "me"})
			done <- err
		}()
		synctest.Wait()
		give(t, near, first)
		time.Sleep(time.Second)
		c.Heal()
		if err, owner := <-done, look(t, near, "a").OwnerID; !errors.Is(err, client.ErrNotWaiting) || owner != "me" {
			t.Errorf("CancelWait returns %v, and %q holds the lock", err, owner)
		}
	})
}

// The leader hears nobody while a grant is on its way. The next leader gives the lock away.
func TestGrantOfADeposedLeaderEndsBeforeTheNext(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, other := c.Leader(), follower(c)
		c.Cut(testcluster.Everyone, leader)
		slow := waiting(t.Context(), c.ClientOn(leader), client.AcquireRequest{LockID: "a", ClientID: "slow", TTL: time.Second})
		time.Sleep(3 * time.Second)
		hold(t, c.ClientOn(other), "a", "next")
		taken := time.Now()
		time.Sleep(time.Second)
		c.Heal()
		if over := granted(t, slow, 10*time.Second).ExpiresAt.Sub(taken); over > 0 {
			t.Errorf("the grant is said to end %v after another got the lock", over)
		}
	})
}

// The waiter loses its place while its member is cut off. It joins again only for what is left.
func TestWaitThatWasHeldEndsInTime(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const waitTimeout = 8 * time.Second
		there := follower(c)
		hold(t, c.Client(), "a", "first")
		begun := time.Now()
		wait := waiting(t.Context(), c.ClientOn(there), client.AcquireRequest{LockID: "a", ClientID: "me", WaitTimeout: waitTimeout})
		c.Isolate(there)
		time.Sleep(5 * time.Second)
		c.Heal()
		within(t, "the call", (<-wait).At.Sub(begun), waitTimeout, waitTimeout+time.Second)
	})
}

// After an outage of more than RequestTimeout, a wait still has time to commit its claim.
func TestWaitOutlivesALongOutage(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		there := follower(c)
		hold(t, c.Client(), "a", "first")
		cl := c.ClientOn(there)
		cl.SetRetryPolicy(noRetries())
		wait := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me"})
		c.Isolate(there)
		for i := range 3 {
			c.DelayDisk(i, 3*tick, 0)
		}
		time.Sleep(35 * time.Second)
		c.Heal()
		time.Sleep(3 * time.Second)
		stillWaits(t, wait)
	})
}

// When a member crashes, its remote waits return at another. They may be more than Limits.Pending.
func TestRemoteWaitersAreNoLoadOverACrash(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := remote(t, c, nil, 0, 1, 2)
		keepsItsQueue(t, cl, func() { c.CrashLeader() })
	}, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{Pending: 4}))
}

// A plain wait returns, and finds the waiter of another call with a shorter timeout.
func TestWaitOutlivesAShorterOneOfItsClient(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		near, there := c.ClientOn(c.Leader()), follower(c)
		first := hold(t, near, "a", "first")
		long := waiting(t.Context(), c.ClientOn(there), client.AcquireRequest{LockID: "a", ClientID: "me"})
		c.Isolate(there)
		time.Sleep(4 * time.Second)
		waiting(t.Context(), near, client.AcquireRequest{LockID: "a", ClientID: "me", WaitTimeout: 5 * time.Second})
		c.Heal()
		time.Sleep(7 * time.Second)
		stillWaits(t, long)
		give(t, near, first)
		granted(t, long, 0)
	})
}

// The first attempt is lost. The repeat must not make the timeout valid.
func TestNegativeWaitIsRefusedOverALostLeader(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		there := follower(c)
		c.Isolate(there)
		wait := waiting(t.Context(), c.ClientOn(there), client.AcquireRequest{LockID: "a", ClientID: "me", WaitTimeout: -1})
		time.Sleep(time.Second)
		c.Heal()
		if got := <-wait; !errors.Is(got.Err, client.ErrInvalidArgument) {
			t.Errorf("the error is %v", got.Err)
		}
	})
}

// A remote client does not know the cluster's default wait, or its longest one.
func TestDefaultWaitOfAClusterWithShortWaitsSurvivesItsLeader(t *testing.T) {
	const wait = 3 * time.Second
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := streaming(t, remote(t, c, nil, 0, 1, 2))
		hold(t, cl, "a", "holder")
		time.AfterFunc(time.Second, func() { c.CrashLeader() })
		begun := time.Now()
		_, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "next", RequestID: "r", Wait: true})
		wantError(t, err, client.ErrTimeout, pb.ErrorCode_TIMEOUT, "outcome", "not_acquired")
		within(t, "the wait", time.Since(begun), wait, wait+time.Second)
	}, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{DefaultWait: wait, MaxWait: wait}))
}

// A member with a hanging disk answers ErrClosed long before it has ended.
func TestClientLeavesAMemberThatIsClosing(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		cl, node := c.ClientOn(1), c.Node(1)
		c.HangDisk(1)
		hold(t, c.ClientOn(0), "a", "me")
		go node.Close()
		time.Sleep(tick)
		hold(t, cl, "b", "me")
		c.Crash(1) // or the cluster would report it as failed
	})
}

// A call loses its leader shortly before its time is over. The repeat gets only the rest of
// RequestTimeout, whether it is sent to the leader or waits for one.
func TestRepeatEndsWithTheRequestTimeout(t *testing.T) {
	costly(t)
	const requestTimeout, wait = 30 * time.Second, time.Second
	// Each call has its own cluster: while one entry hangs, the leader proposes no other.
	for op, call := range map[string]struct {
		limit time.Duration
		send  func(context.Context, client.Client, *client.Lock) error
	}{
		"a renewal": {requestTimeout, func(ctx context.Context, cl client.Client, held *client.Lock) error {
			_, err := cl.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "me", Version: held.Version, NewTTL: time.Hour})
			return err
		}},
		"a wait": {requestTimeout + wait, func(ctx context.Context, cl client.Client, _ *client.Lock) error {
			return (<-waiting(ctx, cl, client.AcquireRequest{LockID: "a", ClientID: "you", WaitTimeout: wait})).Err
		}},
	} {
		for name, heals := range map[string]bool{"is sent": true, "is held": false} {
			t.Run(op+" "+name, func(t *testing.T) {
				bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
					leader, there := c.Leader(), follower(c)
					cl := c.Node(there).Client()
					held := hold(t, cl, "a", "me")
					c.HangDisk(there)
					c.HangDisk(3 - leader - there)
					begun := time.Now()
					result := make(chan outcome, 1)
					go func() {
						err := call.send(t.Context(), cl, held)
						result <- outcome{Err: err, At: time.Now()}
					}()
					time.Sleep(requestTimeout - 2*time.Second)
					c.Isolate(there)
					time.Sleep(time.Second)
					if heals {
						c.Heal()
					}
					o := ended(t, result, time.Minute)
					if took := o.At.Sub(begun); !errors.Is(o.Err, client.ErrOutcomeUnknown) || took > call.limit+2*tick {
						t.Errorf("a call that has %v ends after %v with %v", call.limit, took, o.Err)
					}
					c.Heal()
				})
			})
		}
	}
}

// The first attempt ends the wait, and its answer is lost. The repeat finds a newer wait.
func TestCancelWaitThatWasAppliedIsNotRefused(t *testing.T) {
	for _, way := range []string{"in process", "remote", "machine"} {
		t.Run(way, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				near := c.ClientOn(c.Leader())
				cl, lose, mend := losingAnswers(t, c, way)
				enqueue := func(version int64) {
					if _, err := near.EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "a", ClientID: "me", Version: version}); err != nil {
						t.Fatal(err)
					}
				}
				hold(t, near, "a", "first")
				enqueue(1)
				lose()
				done := make(chan error, 1)
				go func() {
					_, err := cl.CancelWait(t.Context(), &client.CancelWaitRequest{LockID: "a", ClientID: "me", Version: 1})
					done <- err
				}()
				time.Sleep(250 * time.Millisecond)
				if queue := queueOf(t, near, "a"); len(queue) > 0 {
					t.Fatalf("the first attempt has left the queue %v", queue)
				}
				enqueue(2)
				mend()
				if err := <-done; !errors.Is(err, client.ErrOutcomeUnknown) || !errors.Is(err, client.ErrVersionMismatch) {
					t.Errorf("CancelWait has ended the wait, and returns %v", err)
				}
			}, testcluster.WithGRPC())
		})
	}
}

// The first attempt shortens a wait, and its answer is lost. The wait ends, and another takes its place.
func TestEnqueueThatWasAppliedIsNotRefused(t *testing.T) {
	for _, way := range []string{"in process", "remote", "machine"} {
		t.Run(way, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				near := c.ClientOn(c.Leader())
				cl, lose, mend := losingAnswers(t, c, way)
				enqueue := func(cl client.Client, id string, timeout time.Duration) error {
					_, err := cl.EnqueueWaiter(t.Context(), &client.EnqueueWaiterRequest{LockID: "a", ClientID: id, Timeout: timeout})
					return err
				}
				hold(t, near, "a", "first")
				if err := enqueue(near, "me", time.Hour); err != nil {
					t.Fatal(err)
				}
				lose()
				done := make(chan error, 1)
				go func() { done <- enqueue(cl, "me", tick) }()
				time.Sleep(250 * time.Millisecond)
				if err := enqueue(near, "you", time.Hour); err != nil {
					t.Fatal(err)
				}
				mend()
				if err := <-done; !errors.Is(err, client.ErrOutcomeUnknown) || !errors.Is(err, client.ErrWaitQueueFull) {
					t.Errorf("EnqueueWaiter has cost the waiter its place, and returns %v", err)
				}
			}, testcluster.WithGRPC(), testcluster.WithLimits(raftlock.Limits{LockWaiters: 1}))
		})
	}
}

// losingAnswers is a client at a follower. Between lose and mend its calls are applied, and not answered.
func losingAnswers(t *testing.T, c *testcluster.Cluster, way string) (cl client.Client, lose, mend func()) {
	t.Helper()
	there := follower(c)
	cut := func() { c.Cut(c.Leader(), there) }
	switch way {
	case "remote":
		return remote(t, c, nil, there), cut, c.Heal
	case "machine":
		machine := c.ClientOn(there)
		return machine, machine.DropAnswers, machine.Mend
	}
	return c.Node(there).Client(), cut, c.Heal
}

// A read changes nothing, so its outcome is never unknown.
func TestReadThatIsGivenUpWasNotApplied(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		c.Delay(testcluster.Everyone, testcluster.Everyone, 2*tick, 0)
		ctx, cancel := context.WithTimeout(t.Context(), tick)
		defer cancel()
		_, err := cl.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})
		if !errors.Is(err, client.ErrTimeout) || errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the read ended with %v", err)
		}
	})
}

// Errors such as NO_LEADER are made once for the whole process. Their details must not be.
func TestDetailsOfAnErrorBelongToItsCaller(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leaderlessFor(c, time.Second)
		for i := range 2 {
			cl := c.Node(i).Client()
			cl.SetRetryPolicy(noRetries())
			_, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
			details := wantError(t, err, client.ErrLeaderUnavailable, pb.ErrorCode_NO_LEADER).Details
			if note, found := details["note"]; found {
				t.Errorf("member %d shows the note %q of another error", i, note)
			}
			details["note"] = "for my log"
		}
	})
}
