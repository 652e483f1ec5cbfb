package integration_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// Many locks in one call.

// articles returns n names, in their order.
func articles(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("article/%06d", i))
	}
	return names
}

func doAll(ctx context.Context, cl client.RaftLockClient, names []string, fn func(context.Context, int64) error, opts ...client.HoldOption) error {
	return client.Do(ctx, cl, names[0], fn, append(opts, client.And(names[1:]...))...)
}

func heldAtLeader(t *testing.T, c *testcluster.Cluster) int {
	return c.Node(c.Leader()).Metrics(t.Context()).Locks.Held
}

// countingCalls counts the acquires, and notes if more renewals and releases are under way than an entry takes.
type countingCalls struct {
	client.Client
	acquires, urgent atomic.Int64
	crowded          atomic.Bool
}

func (c *countingCalls) Acquire(ctx context.Context, req *client.AcquireRequest) (*client.AcquireResult, error) {
	c.acquires.Add(1)
	return c.Client.Acquire(ctx, req)
}

func (c *countingCalls) count(n int64) {
	if c.urgent.Add(n) > 1024 {
		c.crowded.Store(true)
	}
}

func (c *countingCalls) Renew(ctx context.Context, req *client.RenewRequest) (*client.RenewResult, error) {
	c.count(1)
	defer c.count(-1)
	return c.Client.Renew(ctx, req)
}

func (c *countingCalls) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	c.count(1)
	defer c.count(-1)
	return c.Client.Release(ctx, req)
}

func TestThousandFreeLocksTakeFewRoundTrips(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		distant(c)
		names, begun := articles(1000), time.Now()
		err := doAll(t.Context(), cl, names, func(ctx context.Context, token int64) error {
			defer func(entered time.Time) { begun = begun.Add(time.Since(entered)) }(time.Now())
			held, err := cl.GetLocks(ctx, &client.GetLocksRequest{Filter: &client.LockFilter{OnlyHeld: true}, Limit: 1000})
			if err != nil {
				return err
			}
			newest := slices.MaxFunc(held.Locks, func(a, b *client.LockInfo) int { return int(a.Version - b.Version) })
			if len(held.Locks) != len(names) || token != newest.Version {
				t.Errorf("%d locks are held, the newest with token %d; the set has token %d", len(held.Locks), newest.Version, token)
			}
			return nil
		}, client.WithWait(2*time.Second))
		if err != nil {
			t.Fatal(err)
		}
		within(t, "the time for the set", time.Since(begun), 0, 50*time.Millisecond)
		if n := heldAtLeader(t, c); n != 0 {
			t.Errorf("%d locks are still held", n)
		}
	})
}

func TestSetWaitsForItsBusyLock(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		distant(c)
		names := articles(200)
		busy := hold(t, c.Client(), names[50], "other")

		err := doAll(t.Context(), cl, names, noWork, client.WithWait(time.Second))
		if !errors.Is(err, client.ErrLockHeld) || !strings.Contains(err.Error(), names[50]+`" within 1s: held by other`) {
			t.Errorf("after the wait: %v", err)
		}
		err = doAll(t.Context(), cl, names, noWork, client.NoWait())
		if !errors.Is(err, client.ErrLockHeld) || !strings.Contains(err.Error(), names[50]) {
			t.Errorf("with NoWait: %v", err)
		}
		if n := heldAtLeader(t, c); n != 1 {
			t.Errorf("%d locks are held after calls that have failed", n)
		}

		var set sync.WaitGroup
		set.Go(func() { timeOfDo(t, cl, names[0], client.And(names[1:]...)) })
		time.Sleep(100 * time.Millisecond)
		if n := heldAtLeader(t, c); n != 51 {
			t.Errorf("%d locks are held during the wait, want the busy one and those before it", n)
		}
		give(t, c.Client(), busy)
		freed := time.Now()
		set.Wait()
		within(t, "the time after the release", time.Since(freed), 0, 30*time.Millisecond)
	})
}

func TestCallsGrowInProportionToASetWithManyBusyLocks(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		names, cl := articles(200), &countingCalls{Client: c.Client()}
		for i := 2; i < len(names); i += 3 { // each ends after the one before
			take(t, c.Client(), &client.AcquireRequest{LockID: names[i], ClientID: "other", TTL: time.Second + time.Duration(i)*tick})
		}
		timeOfDo(t, cl, names[0], client.And(names[1:]...))
		if n := cl.acquires.Load(); n > 4*int64(len(names)) {
			t.Errorf("%d locks took %d acquires", len(names), n)
		}
	})
}

func TestContendedPairMakesNoExtraCall(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := &countingCalls{Client: c.Client()}
		take(t, c.Client(), &client.AcquireRequest{LockID: "a", ClientID: "other", TTL: time.Second})
		take(t, c.Client(), &client.AcquireRequest{LockID: "b", ClientID: "other", TTL: 2 * time.Second})
		timeOfDo(t, cl, "b", client.And("a"))
		if n := cl.acquires.Load(); n != 2 {
			t.Errorf("a pair took %d acquires", n)
		}
	})
}

func TestOverlappingSetsNeitherDeadlockNorStarve(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		distant(c)
		names := articles(30)
		inside, fenced := make([]atomic.Int32, len(names)), make([]atomic.Int64, len(names))
		var callers sync.WaitGroup
		dice := testsize.Rand(t)
		for caller, size := range []int{1, 1, 2, 3, 10, 10, 30} {
			var sets [][]int
			for range testsize.Pick(8, 200) {
				sets = append(sets, dice.Perm(len(names))[:size])
			}
			callers.Go(func() {
				for _, set := range sets {
					var own []string
					for _, i := range set {
						own = append(own, names[i])
					}
					err := doAll(t.Context(), c.ClientOn(caller%3), own, func(_ context.Context, token int64) error {
						for _, i := range set {
							defer inside[i].Add(-1)
							if inside[i].Add(1) != 1 || fenced[i].Swap(token) >= token {
								t.Errorf("%s has two holders, or its token has not grown", names[i])
							}
						}
						time.Sleep(hop)
						return nil
					}, client.WithWait(time.Second))
					if err != nil {
						t.Error(err)
					}
				}
			})
		}
		callers.Wait()
	})
}

// largeSet takes, keeps and releases n locks, while another caller renews a lock with a short TTL.
func largeSet(t *testing.T, n int, keep time.Duration) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		distant(c)
		other, err := client.Hold(t.Context(), c.Client(), "other", client.WithTTL(300*time.Millisecond))
		if err != nil {
			t.Fatal(err)
		}
		cl := &countingCalls{Client: c.Node(follower(c)).Client()}
		err = doAll(t.Context(), cl, articles(n), func(ctx context.Context, _ int64) error {
			time.Sleep(keep)
			return ctx.Err()
		}, client.WithWait(10*time.Second))
		if err != nil {
			t.Error(err)
		}
		if err := other.Release(t.Context()); err != nil {
			t.Errorf("the other caller: %v", err)
		}
		if held := heldAtLeader(t, c); held != 0 || cl.crowded.Load() {
			t.Errorf("%d locks are still held, too many calls at once: %t", held, cl.crowded.Load())
		}
	})
}

func TestLargeSetLeavesRoomForOtherRenewals(t *testing.T) { largeSet(t, 3000, 12*time.Second) }

func TestLongLargestSet(t *testing.T) {
	testsize.LongOnly(t)
	largeSet(t, 100_000, 40*time.Second)
}

func TestWaitThatIsTooShortForASetSaysHowFarItGot(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		distant(c)
		err := doAll(t.Context(), c.Client(), articles(5000), noWork, client.WithWait(15*hop))
		if !errors.Is(err, client.ErrTimeout) || !strings.Contains(err.Error(), "of its 5000 locks") {
			t.Error(err)
		}
		until(t, "the locks are free", func() bool { return heldAtLeader(t, c) == 0 })
	})
}

func TestLargerSetIsRefusedAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		noCalls := struct{ client.RaftLockClient }{}
		err := doAll(t.Context(), noCalls, articles(100_001), noWork)
		if !errors.Is(err, client.ErrInvalidArgument) || !strings.Contains(err.Error(), "at most 100000") {
			t.Error(err)
		}
	})
}

// The context of a set does not look at every lock each time. It must still see the first expiry.
func TestContextOfASetSeesAnExpiryDuringASuspend(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		held, err := client.Hold(t.Context(), cl, "a", client.And("b", "c"), client.WithTTL(time.Second))
		if err != nil || held.Context().Err() != nil {
			t.Fatal(err)
		}
		cl.Pause()
		time.Sleep(2 * time.Second)
		cl.Wake()
		if held.Context().Err() == nil {
			t.Error("the context has not ended")
		}
		if err := held.Release(t.Context()); !errors.Is(err, client.ErrLockLost) {
			t.Error(err)
		}
	})
}

func TestFailedReleaseOfALargeSetDelaysDoByFiveSeconds(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		var returned time.Time
		err := doAll(t.Context(), cl, articles(1100), func(context.Context, int64) error {
			cl.Cut()
			returned = time.Now()
			return nil
		}, client.WithTTL(longTTL))
		if err != nil {
			t.Error(err)
		}
		within(t, "the delay", time.Since(returned), 5*time.Second, 5*time.Second+late)
		cl.Mend()
		until(t, "the locks are free", func() bool { return heldAtLeader(t, c) == 0 })
	})
}

func TestSetGetsPastALimitThatItReachesByItself(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		distant(c)
		names := articles(300)
		for _, wait := range []client.HoldOption{client.NoWait(), client.WithWait(20 * time.Second)} {
			timeOfDo(t, c.Client(), names[0], client.And(names[1:]...), wait)
			if n := heldAtLeader(t, c); n != 0 {
				t.Errorf("%d locks are still held", n)
			}
		}
	}, testcluster.WithLimits(raftlock.Limits{Pending: 64}))
}
