package integration_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// apart cuts every member off from every other.
func apart(c *testcluster.Cluster) { c.Partition([]int{0}, []int{1}, []int{2}) }

// leaderlessFor lets the members lose their leader, and all hope.
func leaderlessFor(c *testcluster.Cluster, d time.Duration) {
	apart(c)
	time.Sleep(d)
}

// everyCall makes each kind of call once.
func everyCall(ctx context.Context, cl client.Client) map[string]error {
	_, acquire := cl.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me"})
	_, wait := cl.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", Wait: true})
	_, release := cl.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: "me"})
	_, renew := cl.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "me", NewTTL: time.Second})
	_, enqueue := cl.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: "a", ClientID: "me"})
	_, cancel := cl.CancelWait(ctx, &client.CancelWaitRequest{LockID: "a", ClientID: "me"})
	_, info := cl.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"})
	_, locks := cl.GetLocks(ctx, &client.GetLocksRequest{})
	return map[string]error{
		"Acquire": acquire, "Acquire with Wait": wait, "Release": release, "Renew": renew, "EnqueueWaiter": enqueue,
		"CancelWait": cancel, "GetLockInfo": info, "GetLocks": locks,
	}
}

// A member without a leader keeps a call for 5 s and says then that there is
// none, and that nothing was proposed. A pass of a client that knows several
// members asks all of them.
func TestNoLeader(t *testing.T) {
	costly(t)
	const hold = 5 * time.Second
	for _, retries := range []int{0, testsize.Pick(1, 3)} {
		t.Run(fmt.Sprint("retries ", retries), func(t *testing.T) {
			for _, p := range places(t) {
				if retries > 0 && p.members > 1 {
					continue // TestNoLeaderForLong
				}
				if p.name == balanced {
					continue // TestInstanceWithoutAVoteRefusesRemoteCallsInAnOutage
				}
				runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
					policy := client.DefaultRetryPolicy()
					policy.MaxRetries, policy.JitterFactor = retries, 0
					cl.SetRetryPolicy(policy)
					leaderlessFor(c, time.Second)
					if p.votes() {
						time.Sleep(3 * hold) // until it knows that it reaches only its own member
						p.members = 1
					}
					begun := time.Now()
					for name, err := range everyCall(t.Context(), cl) {
						ce := wantError(t, err, client.ErrLeaderUnavailable, pb.ErrorCode_NO_LEADER, "outcome", "not_proposed")
						if errors.Is(ce, client.ErrOutcomeUnknown) {
							t.Errorf("%s: %v", name, err)
						}
					}
					each := time.Since(begun) / 8
					pauses := (1<<retries - 1) * 100 * time.Millisecond
					if !isRemote(cl) {
						pauses = pauses * 7 / 8 // in process, Renew makes none: its attempts wait for a leader
					}
					low := time.Duration((retries+1)*p.members)*hold + pauses
					within(t, "the time that a call is kept", each, low, low+time.Duration((retries+1)*p.members)*2*tick)
					c.Heal()
					serving(t, cl)
				})
			}
		})
	}
}

// It keeps no call, because its caller may find another instance that serves. The client keeps trying for as
// long as at a member, unless it has a policy of its own.
func TestInstanceWithoutAVoteRefusesRemoteCallsInAnOutage(t *testing.T) {
	runAt(t, placesNamed(t, balanced)[0], func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		leaderlessFor(c, 10*time.Second)
		impatient := client.DefaultRetryPolicy()
		impatient.MaxRetries = 1
		cl.SetRetryPolicy(impatient)
		begun := time.Now()
		for _, err := range everyCall(t.Context(), cl) {
			wantError(t, err, client.ErrUnavailable, pb.ErrorCode_UNAVAILABLE, "outcome", "not_proposed")
		}
		within(t, "the time of a call with one retry", time.Since(begun)/8, 0, time.Second/2)

		cl.SetRetryPolicy(client.DefaultRetryPolicy())
		begun = time.Now()
		wantIs(t, client.Do(t.Context(), cl, "a", noWork, client.NoWait()), client.ErrUnavailable)
		within(t, "the time of a call by default", time.Since(begun), 20*time.Second, 21*time.Second)

		begun = time.Now()
		wantIs(t, client.Do(limit(t, 2*time.Second), cl, "a", noWork), context.DeadlineExceeded)
		wantIs(t, client.Do(t.Context(), cl, "a", noWork, client.WithWait(2*time.Second)), client.ErrTimeout)
		within(t, "a deadline and a wait", time.Since(begun), 4*time.Second, 5*time.Second)

		time.AfterFunc(2*time.Second, c.Heal)
		timeOfDo(t, cl, "a")
	})
}

// A client of several members asks all of them in each pass, and its request
// time-out (30 s) ends that. What was on its way by then may have been proposed,
// as far as a caller over a network can know.
func TestNoLeaderForLong(t *testing.T) {
	for _, p := range idlingPlaces(t) {
		if p.members == 1 {
			continue
		}
		runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
			leaderlessFor(c, time.Second)
			begun := time.Now()
			_, err := cl.Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: "me", Version: 1})
			wantError(t, err, client.ErrTimeout, pb.ErrorCode_TIMEOUT, "outcome", "unknown")
			_, err = cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
			wantError(t, err, client.ErrTimeout, pb.ErrorCode_TIMEOUT, "outcome", "not_proposed")
			within(t, "the two calls", time.Since(begun), time.Minute, time.Minute+late)
			c.Heal()
			serving(t, cl)
		})
	}
}

// The call's own bound comes first. In process it is certain that nothing was
// proposed; over a network an answer that does not come leaves that open.
func TestNoLeaderAndADeadline(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		leaderlessFor(c, time.Second/2) // the deadline comes before the connections between voters break
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		begun := time.Now()
		sent := "Acquire" // the first uses the time up; the others are not sent
		for name, err := range everyCall(ctx, cl) {
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v", name, err)
			}
			ce := wantError(t, err, client.ErrTimeout, pb.ErrorCode_TIMEOUT)
			unknown := errors.Is(err, client.ErrOutcomeUnknown)
			if want := map[bool]string{false: "not_proposed", true: "unknown"}[unknown]; ce.Details["outcome"] != want {
				t.Errorf("%s: the outcome is not %s: %v", name, want, err)
			}
			if unknown && !(isRemote(cl) && name == sent) { // the member's word may come at the same instant
				t.Errorf("%s: it cannot have been proposed: %v", name, err)
			}
		}
		within(t, "the calls", time.Since(begun), 2*time.Second, 2*time.Second)
		c.Heal()
		serving(t, cl)
		if _, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); !errors.Is(err, client.ErrLockNotFound) {
			t.Errorf("a call that was not proposed left a trace: %v", err)
		}
	})
}

// A call that is made while a leader is being elected waits for it, and succeeds
// without a repeat.
func TestCallDuringAnElection(t *testing.T) {
	for after := time.Millisecond; after <= 200*time.Millisecond; after += time.Duration(testsize.Pick(50, 25)) * time.Millisecond {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			there := follower(c)
			cl := c.ClientOn(there)
			cl.SetRetryPolicy(noRetries())
			c.CrashLeader()
			time.Sleep(after)
			calls := startPairs(t, cl)
			calls.Wait()
		})
	}
}

// The same when the caller's own member becomes the leader, or loses its office.
func TestCallOverALossOfLeadership(t *testing.T) {
	costly(t)
	for after := time.Duration(0); after <= 300*time.Millisecond; after += time.Duration(testsize.Pick(75, 30)) * time.Millisecond {
		eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
			apart(c)
			time.Sleep(after)
			calls := startPairs(t, cl)
			synctest.Wait()
			time.Sleep(300 * time.Millisecond)
			c.Heal()
			begun := time.Now()
			calls.Wait()
			within(t, "the calls after the mending", time.Since(begun), 0, 3*time.Second)
		})
	}
}

// startPairs acquires and releases twenty locks beside the test.
func startPairs(t *testing.T, cl client.Client) *sync.WaitGroup {
	var calls sync.WaitGroup
	for i := range 20 {
		calls.Go(func() {
			lock := take(t, cl, &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "me", RequestID: "r", Wait: i%2 == 0})
			give(t, cl, lock)
		})
	}
	return &calls
}

// A follower that is cut off for less than it takes to notice loses no answer
// for long.
func TestShortCutOfAFollower(t *testing.T) {
	for cut := 10 * time.Millisecond; cut <= 400*time.Millisecond; cut *= time.Duration(testsize.Pick(4, 2)) {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			there := follower(c)
			cl := c.ClientOn(there)
			var stop atomic.Bool
			var calls sync.WaitGroup
			for i := range 4 {
				calls.Go(func() {
					for !stop.Load() {
						begun := time.Now()
						lock := take(t, cl, &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "me"})
						give(t, cl, lock)
						look(t, cl, fmt.Sprint(i))
						if took := time.Since(begun); took > 3*time.Second {
							t.Errorf("cut for %v: three calls took %v", cut, took)
						}
						time.Sleep(20 * time.Millisecond)
					}
				})
			}
			time.Sleep(50 * time.Millisecond)
			c.Isolate(there)
			time.Sleep(cut)
			c.Heal()
			time.Sleep(2 * time.Second)
			stop.Store(true)
			calls.Wait()
		})
	}
}

// A leader that is cut off acknowledges nothing and answers nothing from the
// past, and what it was asked converges after the mending.
func TestMinorityLeader(t *testing.T) {
	test := func(t *testing.T, c *testcluster.Cluster, inside client.Client) {
		old, outside := c.Leader(), c.ClientOn(follower(c))
		inside.SetRetryPolicy(noRetries())
		lock := hold(t, inside, "a", "me")
		c.Isolate(old)
		ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
		defer cancel()
		var calls sync.WaitGroup
		calls.Go(func() {
			res, err := inside.Acquire(ctx, &client.AcquireRequest{LockID: "b", ClientID: "inside", RequestID: "r", TTL: longTTL})
			if err == nil || res.Acquired {
				t.Errorf("a minority has granted: %+v", res)
			}
		})
		calls.Go(func() {
			if _, err := inside.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "me", Version: lock.Version, NewTTL: 2 * longTTL}); err == nil {
				t.Error("a minority has acknowledged a renewal")
			}
		})
		calls.Go(func() {
			if info, err := inside.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"}); err == nil {
				t.Errorf("a minority has answered: %+v", info)
			}
		})
		calls.Go(func() {
			if list, err := inside.GetLocks(ctx, &client.GetLocksRequest{}); err == nil {
				t.Errorf("a minority has answered: %+v", list)
			}
		})
		serving(t, outside)
		give(t, outside, lock)
		theirs := hold(t, outside, "a", "you")
		b := hold(t, outside, "b", "outside")
		calls.Wait()
		if c.Node(old).IsLeader() {
			t.Error("a leader without followers leads on")
		}
		c.Heal()
		time.Sleep(time.Second)
		for i := range 3 {
			if info := look(t, c.ClientOn(i), "a"); info.OwnerID != "you" || info.Version != theirs.Version {
				t.Errorf("at member %d the lock is %+v", i, info)
			}
			if info := look(t, c.ClientOn(i), "b"); info.Version != b.Version || info.WaiterCount != 0 {
				t.Errorf("at member %d the lock is %+v", i, info)
			}
		}
		give(t, outside, b)
		synctest.Wait()
		abandoned(t, outside, "b", "inside")
	}
	for _, p := range placesNamed(t, "leader", "remote, leader", joinLeader) {
		runAt(t, p, test)
	}
}

// A member that loses its office with a call in flight, and gets it back, lets
// the call wait on as if nothing had been.
func TestWaitInFlightOverALossAndReturnOfLeadership(t *testing.T) {
	for i := range 4 {
		bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
			leader := c.Leader()
			first := hold(t, c.ClientOn(leader), "a", "first")
			c.Isolate(leader)
			there := (leader + i%2) % 2
			wait := waiting(t.Context(), c.ClientOn(there), client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", TTL: longTTL})
			time.Sleep(time.Second) // it has the longer log, and so it must lead again
			c.Heal()
			time.Sleep(15 * time.Second)
			stillWaits(t, wait)
			if got := queueOf(t, c.ClientOn(leader), "a"); len(got) != 1 {
				t.Fatalf("the queue is %v", got)
			}
			give(t, c.ClientOn(leader), first)
			granted(t, wait, 0)
		})
	}
}

// What one member has been told every other shows, and never a later end than
// the true one.
func TestReadsAreLinearizable(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		clients := []client.Client{c.ClientOn(0), c.ClientOn(1), c.ClientOn(2), cl}
		for i := 0; i < 50; i += testsize.Pick(3, 1) {
			writer := clients[i%len(clients)]
			lock := take(t, writer, &client.AcquireRequest{LockID: "a", ClientID: fmt.Sprint("me", i), TTL: time.Minute})
			end := time.Now().Add(time.Minute)
			time.Sleep(time.Duration(i) * time.Millisecond / 7)
			for k, reader := range clients {
				info := look(t, reader, "a")
				if info.Version != lock.Version || info.OwnerID != lock.OwnerID {
					t.Errorf("client %d shows %+v, want token %d", k, info, lock.Version)
				}
				within(t, "the end that is shown, less the true one", info.ExpiresAt.Sub(end), -late, 0)
			}
			give(t, writer, lock)
			for k, reader := range clients {
				if info := look(t, reader, "a"); info.OwnerID != "" {
					t.Errorf("client %d shows %+v after the release", k, info)
				}
			}
		}
	})
}

// A read never shows a state that is older than an answer that was given
// before, in the midst of every fault.
func TestReadsDuringFaults(t *testing.T) {
	costly(t)
	seed := testsize.Seed(t)
	t.Logf("seed %d", seed)
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		var newest atomic.Int64 // the token of the last grant that was acknowledged
		var stop atomic.Bool
		var work sync.WaitGroup
		for i := range 3 {
			work.Go(func() {
				for !stop.Load() {
					before := newest.Load()
					info, err := c.ClientOn(i).GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
					if err == nil && info.Version < before {
						t.Errorf("member %d shows token %d after %d", i, info.Version, before)
					}
					if err != nil && before > 0 && !errors.Is(err, client.ErrLeaderUnavailable) && !errors.Is(err, client.ErrUnavailable) {
						t.Errorf("member %d: %v", i, err)
					}
					time.Sleep(3 * pace())
				}
			})
		}
		work.Go(func() {
			for i := 0; !stop.Load(); i++ {
				cl := c.ClientOn(i % 3)
				res, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me"})
				if err != nil {
					continue
				}
				newest.Store(res.Lock.Version)
				_, _ = cl.Release(t.Context(), releaseOf(res.Lock)) // if it fails, the next grant is the same one
				time.Sleep(pace())
			}
		})
		faults(c, seed, testsize.Pick(testsize.Raced(3, 5), 12), 3)
		stop.Store(true)
		work.Wait()
		serving(t, c.Client())
	})
}

// pace is the unit of the callers' pauses during faults. "make race" has fewer calls
// between two faults.
func pace() time.Duration { return testsize.Raced(4*time.Millisecond, time.Millisecond) }

// faults makes a number of faults, one after the other, and mends each.
func faults(c *testcluster.Cluster, seed uint64, n, size int) {
	rng := rand.New(rand.NewPCG(seed, seed))
	pause := func() { time.Sleep(time.Duration(rng.IntN(700)) * time.Millisecond) }
	for range n {
		victim := rng.IntN(size)
		if rng.IntN(2) == 0 {
			victim = c.Leader()
		}
		switch rng.IntN(4) {
		case 0:
			c.Crash(victim)
			pause()
			c.Restart(victim)
		case 1:
			c.Isolate(victim)
			pause()
			c.Heal()
		case 2:
			_ = c.Node(victim).Close()
			c.Crash(victim)
			pause()
			c.Restart(victim)
		case 3:
			var groups [][]int
			for i := range size {
				groups = append(groups, []int{i})
			}
			c.Partition(groups...)
			pause()
			c.Heal()
		}
		pause()
	}
}

// Many clients take and give back a few locks while leaders fall: nobody holds
// one beside another, tokens grow in the order of holding, every call is
// answered, and nothing that was acknowledged is lost.
func TestMutualExclusionDuringFaults(t *testing.T) {
	costly(t)
	seeds := testsize.Rand(t)
	for _, p := range lastingPlaces(t) {
		seed := seeds.Uint64()
		t.Logf("seed %d", seed)
		runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) { exclude(t, c, cl, seed) })
	}
}

func exclude(t *testing.T, c *testcluster.Cluster, placed client.Client, seed uint64) {
	type lock struct {
		mu     sync.Mutex
		holder string
		token  int64
		grants int
	}
	locks := make([]lock, 3)
	unit := testsize.Pick(4*time.Millisecond, pace()) // a usual run spreads its calls over the places
	var stop atomic.Bool
	var work sync.WaitGroup
	for worker := range 18 {
		work.Go(func() {
			rng := rand.New(rand.NewPCG(seed, uint64(worker)))
			cl := placed
			if worker%2 == 0 {
				cl = c.ClientOn(worker % 3)
			}
			for call := 0; !stop.Load(); call++ {
				l := &locks[rng.IntN(len(locks))]
				id := fmt.Sprint("lock", l == &locks[0], l == &locks[1])
				me := fmt.Sprintf("%d/%d", worker, call)
				ctx, cancel := t.Context(), func() {}
				if rng.IntN(4) == 0 {
					ctx, cancel = context.WithTimeout(ctx, time.Duration(rng.IntN(500))*time.Millisecond)
				}
				res, err := cl.Acquire(ctx, &client.AcquireRequest{
					LockID: id, ClientID: fmt.Sprint("w", worker%6), RequestID: me,
					TTL: time.Minute, Wait: rng.IntN(3) > 0, WaitTimeout: 20 * time.Second, Priority: int32(rng.IntN(3)),
				})
				cancel()
				if err != nil {
					time.Sleep(time.Duration(1+rng.IntN(10)) * unit)
					continue
				}
				l.mu.Lock()
				if l.holder != "" {
					t.Errorf("seed %d: %s is granted %s beside %s", seed, me, id, l.holder)
				}
				if res.Lock.Version <= l.token {
					t.Errorf("seed %d: %s has token %d after %d", seed, me, res.Lock.Version, l.token)
				}
				l.holder, l.token = me, res.Lock.Version
				l.grants++
				l.mu.Unlock()
				time.Sleep(time.Duration(rng.IntN(5)) * unit)
				l.mu.Lock()
				l.holder = ""
				l.mu.Unlock()
				for {
					res, err := cl.Release(t.Context(), releaseOf(res.Lock))
					if err == nil && res.Released {
						break
					}
					if !errors.Is(err, client.ErrOutcomeUnknown) && !errors.Is(err, client.ErrLeaderUnavailable) && !errors.Is(err, client.ErrUnavailable) {
						t.Errorf("seed %d: %s cannot release: %v", seed, me, err)
						break
					}
				}
			}
		})
	}
	faults(c, seed, testsize.Pick(3, 10), 3)
	stop.Store(true)
	work.Wait()
	cl := c.Client()
	for i := range locks {
		if locks[i].grants < 10 {
			t.Errorf("seed %d: lock %d was granted %d times", seed, i, locks[i].grants)
		}
	}
	time.Sleep(11 * time.Second) // the longest window
	list, err := cl.GetLocks(t.Context(), &client.GetLocksRequest{Filter: &client.LockFilter{OnlyHeld: true}, IncludeWaiters: true})
	if err != nil {
		t.Fatal(err)
	}
	for _, info := range list.Locks {
		t.Errorf("seed %d: at the end %s is held by %q, %d wait", seed, info.LockID, info.OwnerID, info.WaiterCount)
	}
}

// A call that was proposed, or sent, and cannot be committed is answered in the
// end: its outcome is unknown.
func TestRequestTimeout(t *testing.T) {
	costly(t)
	calls := map[string]func(ctx context.Context, cl client.Client) error{
		"Acquire": func(ctx context.Context, cl client.Client) error {
			_, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me"})
			return err
		},
		"Acquire with Wait": func(ctx context.Context, cl client.Client) error {
			_, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "held", ClientID: "me", RequestID: "r", Wait: true, WaitTimeout: time.Second})
			return err
		},
		"Release": func(ctx context.Context, cl client.Client) error {
			_, err := cl.Release(ctx, &client.ReleaseRequest{LockID: "held", ClientID: "me", Version: 1})
			return err
		},
		"EnqueueWaiter": func(ctx context.Context, cl client.Client) error {
			_, err := cl.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: "held", ClientID: "me"})
			return err
		},
	}
	for name, call := range calls {
		t.Run(name, func(t *testing.T) {
			eachPlaceIdling(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
				hold(t, cl, "held", "you")
				apart(c)
				begun := time.Now()
				err := call(t.Context(), cl)
				within(t, "the call", time.Since(begun), time.Second, 60*time.Second)
				var ce *client.ClientError
				if !errors.Is(err, client.ErrOutcomeUnknown) || !errors.Is(err, client.ErrTimeout) && !errors.Is(err, client.ErrUnavailable) ||
					!errors.As(err, &ce) || ce.Details["outcome"] != "unknown" {
					t.Error(err)
				}
				c.Heal()
				serving(t, cl)
			})
		})
	}
}

// Close of a client in process is not the end of the calls that are under way.
func TestCallsUnderWayOutliveTheirClient(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, _ client.Client) {
		holder := c.Client()
		version := hold(t, holder, "a", "first").Version
		cl := c.Node(c.Leader()).Client()
		call := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me"})
		synctest.Wait()
		if err := cl.Close(); err != nil {
			t.Error(err)
		}
		if _, err := holder.Release(t.Context(), &client.ReleaseRequest{LockID: "a", ClientID: "first", Version: version}); err != nil {
			t.Fatal(err)
		}
		if o := ended(t, call, time.Second); o.Err != nil {
			t.Errorf("the call that waited: %v", o.Err)
		}
		if _, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "b", ClientID: "me"}); !errors.Is(err, client.ErrClientClosed) {
			t.Errorf("a later call: %v", err)
		}
	})
}

// Calls go on, and converge, while one leader after the other is killed: no call
// fails, no lock is granted twice, and no token comes again.
func TestLeaderKills(t *testing.T) {
	costly(t)
	for _, p := range lastingPlaces(t) {
		if strings.HasPrefix(p.name, "remote") && p.members == 1 {
			continue // a client that knows one member cannot do without it
		}
		runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
			stop := make(chan struct{})
			var calls sync.WaitGroup
			var tokens sync.Map
			var holders atomic.Int32
			for worker := range 8 {
				calls.Go(func() {
					for i := 0; ; i++ {
						select {
						case <-stop:
							return
						default:
						}
						// One lock for all, and one for each.
						lock := fmt.Sprint("own", worker)
						if i%2 == 0 {
							lock = "common"
						}
						id := fmt.Sprintf("%d-%d", worker, i)
						res, err := cl.Acquire(t.Context(), &client.AcquireRequest{
							LockID: lock, ClientID: fmt.Sprint("w", worker), RequestID: id, TTL: longTTL, Wait: true, WaitTimeout: longTTL,
						})
						if err != nil {
							t.Errorf("acquire %s: %v", lock, err)
							return
						}
						if lock == "common" && holders.Add(1) > 1 {
							t.Error("two hold one lock")
						}
						if other, again := tokens.LoadOrStore(res.Lock.Version, id); again {
							t.Errorf("calls %v and %s have the same token", other, id)
						}
						time.Sleep(time.Duration(testsize.Pick(10, 2)) * time.Millisecond)
						if lock == "common" {
							holders.Add(-1)
						}
						if _, err := cl.Release(t.Context(), releaseOf(res.Lock)); err != nil {
							t.Errorf("release %s: %v", lock, err)
							return
						}
					}
				})
			}
			for range testsize.Pick(testsize.Raced(1, 2), 5) {
				time.Sleep(500 * time.Millisecond)
				i := c.CrashLeader()
				time.Sleep(500 * time.Millisecond)
				c.Restart(i)
				<-c.Node(i).Ready()
			}
			close(stop)
			calls.Wait()
		})
	}
}

// Who calls when the leader dies is granted a lock within 16 ticks in half of all
// cases, which is 0.8 s by default. The others are those of split votes.
func TestNextGrantAfterACrash(t *testing.T) {
	var waited []time.Duration
	random := testsize.Rand(t)
	for range testsize.Pick(60, 200) {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			time.Sleep(time.Second + time.Duration(random.Int64N(int64(10*tick)))) // at any point between beats
			cl := c.ClientOn(follower(c))
			begun := time.Now()
			c.CrashLeader()
			take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "next", TTL: longTTL})
			waited = append(waited, time.Since(begun))
		})
	}
	slices.Sort(waited)
	half, most := waited[len(waited)/2], waited[len(waited)-1]
	t.Logf("of %d: half within %v, nine of ten within %v, all within %v", len(waited), half, waited[len(waited)*9/10], most)
	within(t, "half of the waits", half, 0, 16*tick)
}
