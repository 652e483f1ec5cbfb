package integration_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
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
		if took := time.Since(granted); got.Err != nil || took > 31*time.Second {
			t.Errorf("Acquire returns %v after its grant, with the error %v", took, got.Err)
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

// A machine hangs or loses its power: its connections stand, and nothing comes over
// them. Who waits there over the network claims the place at another member. So does
// who waits at a member that is cut off from the others.
func TestWaiterOfASilentMember(t *testing.T) {
	for name, test := range map[string]struct {
		leads, stream bool
		fail          func(*testcluster.Cluster, int)
	}{
		"leader hangs":        {true, false, (*testcluster.Cluster).Pause},
		"follower hangs":      {false, false, (*testcluster.Cluster).Pause},
		"leader is cut off":   {true, false, (*testcluster.Cluster).Isolate},
		"follower is cut off": {false, false, (*testcluster.Cluster).Isolate},

		"on the stream, leader hangs":      {true, true, (*testcluster.Cluster).Pause},
		"on the stream, leader is cut off": {true, true, (*testcluster.Cluster).Isolate},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				silent := c.Leader()
				far := remote(t, c, nil, 0, 1, 2)
				if !test.leads {
					silent = follower(c)
					far = remote(t, c, nil, silent) // and hears of the leader while it waits
				}
				near := c.ClientOn((silent + 1) % 3)
				lock := hold(t, near, "a", "holder")
				if test.leads {
					look(t, far, "a") // now it knows who leads
					synctest.Wait()
				}
				if test.stream {
					streaming(t, far)
				}
				first := waiting(t.Context(), far, client.AcquireRequest{LockID: "a", ClientID: "first", RequestID: "r", TTL: time.Minute})
				time.Sleep(1500 * time.Millisecond)
				test.fail(c, silent)
				time.Sleep(5 * time.Second) // after 10 s the server of a simulated member ends its connections
				give(t, near, lock)
				free := time.Now()
				got := <-first
				if got.Err != nil {
					t.Fatal(got.Err)
				}
				if idle := got.At.Sub(free); idle > time.Second {
					t.Errorf("the lock was free for %v while somebody waited for it", idle)
				}
			}, testcluster.WithGRPC())
		})
	}
}

// A call on the stream of a leader that hangs leaves it when it has asked for the new one, as a unary
// call does. The calls after it do not go there first.
func TestRenewalOnTheStreamOfASilentMember(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		far := streaming(t, remote(t, c, nil, 0, 1, 2))
		lock := hold(t, far, "a", "holder")
		c.Pause(c.Leader())
		for _, want := range []time.Duration{525 * time.Millisecond, 0} {
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
			begun := time.Now()
			_, err := far.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "holder", Version: lock.Version, NewTTL: longTTL})
			cancel()
			if err != nil {
				t.Fatal(err)
			}
			within(t, "the time of the renewal", time.Since(begun), want, want+late)
		}
	}, testcluster.WithGRPC())
}

// A call without a deadline leaves a leader that hangs as soon as a wait would. Its first
// attempt arrives when that member runs again. It ends no grant, and leaves none behind.
func TestTryAtASilentMember(t *testing.T) {
	for name, test := range map[string]struct {
		mode  client.StreamMode
		owner string // in the end
	}{
		"kept":                    {client.StreamOff, "me"},
		"released":                {client.StreamOff, ""},
		"on the stream, kept":     {client.StreamOn, "me"},
		"on the stream, released": {client.StreamOn, ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				far := streaming(t, remoteBy(t, c, test.mode, nil, 0, 1, 2))
				silent, begun := c.Leader(), time.Now()
				c.Pause(silent)
				lock := take(t, far, &client.AcquireRequest{LockID: "a", ClientID: "me", RequestID: "r", TTL: longTTL})
				within(t, "the time of the call", time.Since(begun), 0, 2*time.Second+late)
				if test.owner == "" {
					give(t, far, lock)
				}
				c.Resume(silent)
				time.Sleep(3 * time.Second)
				if got := look(t, far, "a").OwnerID; got != test.owner {
					t.Errorf("the lock is held by %q, want %q", got, test.owner)
				}
			}, testcluster.WithGRPC())
		})
	}
}

// A release names the token of a share, and a client that does not hold it. It leaves a
// silent member. The refusal of its repeat must not count as a success: the share stands.
func TestRepeatedReleaseOfAnotherClientsShare(t *testing.T) {
	for _, asks := range []string{"first", "stranger"} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			far := streaming(t, remote(t, c, nil, 0, 1, 2))
			take(t, far, reader("first"))
			second := take(t, far, reader("second"))
			c.Pause(c.Leader())
			_, err := far.Release(t.Context(), &client.ReleaseRequest{LockID: "l", ClientID: asks, Version: second.Version})
			wantError(t, err, client.ErrNotLockOwner, pb.ErrorCode_NOT_LOCK_OWNER)
			wantHolders(t, far, "first", "second")
		}, testcluster.WithGRPC())
	}
}

// stallNextLeader hands over in a cluster of two. The disk of the old leader hangs some time
// after the election. Two ticks let raft's no-op be committed, but not the term's first entry.
func stallNextLeader(t *testing.T, c *testcluster.Cluster, after time.Duration) (old, next int) {
	t.Helper()
	old = c.Leader()
	next = 1 - old
	c.Delay(testcluster.Everyone, testcluster.Everyone, tick, 0)
	node := c.Node(old)
	go func() { _ = node.TransferLeadership(t.Context(), name(next)) }() // nobody answers it in time
	for !c.Node(next).IsLeader() {
		time.Sleep(time.Millisecond)
	}
	time.Sleep(after)
	c.HangDisk(old)
	return old, next
}

func TestRepeatedReadEndsWithTheRequestTimeout(t *testing.T) {
	const requestTimeout = 30 * time.Second
	bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
		_, next := stallNextLeader(t, c, 2*tick)
		begun := time.Now()
		_, err := c.Node(next).Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
		wantError(t, err, client.ErrTimeout, pb.ErrorCode_TIMEOUT, "outcome", "not_proposed")
		within(t, "the read", time.Since(begun), requestTimeout, requestTimeout+2*tick)
	})
}

// The claim of a forwarded wait is given back, or times out. Neither costs a retry.
func TestWaitOutlivesALeaderThatDoesNotServe(t *testing.T) {
	for name, after := range map[string]time.Duration{"not proposed": 0, "not committed": 2 * tick} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
				cl := c.Node(c.Leader()).Client()
				first := hold(t, cl, "a", "first")
				cl.SetRetryPolicy(noRetries())
				wait := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me"})
				old, _ := stallNextLeader(t, c, after)
				time.Sleep(35 * time.Second)
				c.MendDisk(old)
				stillWaits(t, wait)
				give(t, c.Client(), first)
				granted(t, wait, time.Second)
			})
		})
	}
}

// The member hears its leader, and its streams stay up. So it seems to serve.
func TestRemoteWaitLeavesAMemberThatItsLeaderDoesNotHear(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, mute := c.Leader(), follower(c)
		first := hold(t, c.Client(), "a", "first")
		wait := waiting(t.Context(), remote(t, c, nil, mute, leader), client.AcquireRequest{LockID: "a", ClientID: "me"})
		c.Delay(mute, leader, time.Hour, 0)
		time.Sleep(5 * time.Second)
		give(t, c.Client(), first)
		granted(t, wait, time.Minute)
		c.Heal()
		c.Crash(mute) // this drops its delayed frames
		c.Restart(mute)
	}, testcluster.WithGRPC())
}

// A member cannot always tell whether the fault is its own: an older leader does not say whom it hears.
func TestRemoteWaitHearsOfALeaderThatDoesNotServe(t *testing.T) {
	for _, mode := range []client.StreamMode{client.StreamOn, client.StreamOff} {
		bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
			hold(t, c.Client(), "a", "first")
			cl := streaming(t, remoteBy(t, c, mode, nil, c.Leader()))
			cl.SetRetryPolicy(noRetries())
			wait := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "me"})
			old, _ := stallNextLeader(t, c, 0)
			if o := ended(t, wait, 35*time.Second); !errors.Is(o.Err, client.ErrOutcomeUnknown) {
				t.Errorf("stream mode %v: %v", mode, o.Err)
			}
			c.MendDisk(old)
		}, testcluster.WithGRPC())
	}
}

// The client pings its member once a second. The cut may come at any point between two pings.
func TestRemoteWaiterKeepsItsPlaceIfItsMemberIsNotHeard(t *testing.T) {
	for before := 800 * time.Millisecond; before <= 1100*time.Millisecond; before += 50 * time.Millisecond {
		waiterKeepsItsPlace(t, before, (*testcluster.Cluster).Cut)
	}
}

// The leader notices a broken connection at once, so the 2 s of the place begin at once.
func TestRemoteWaiterKeepsItsPlaceIfItsMemberIsDisconnected(t *testing.T) {
	waiterKeepsItsPlace(t, 750*time.Millisecond, func(c *testcluster.Cluster, member, leader int) { c.Drop(member, leader, 1) })
}

// waiterKeepsItsPlace lets a remote client wait at a follower for some time, and then cuts that off.
func waiterKeepsItsPlace(t *testing.T, before time.Duration, cut func(c *testcluster.Cluster, member, leader int)) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithGRPC(), clustertest.WithTick(50*time.Millisecond))
		leader := c.Leader()
		muted, local := (leader+1)%3, c.Node(leader).Client()
		cfg := c.ClientConfig()
		cfg.Endpoints = slices.Concat(cfg.Endpoints[muted:], cfg.Endpoints[:muted])
		held, err := local.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: "holder", TTL: time.Minute})
		if err != nil {
			t.Fatal(err)
		}
		served := make(chan string, 2)
		wait := func(cl client.RaftLockClient, id string) {
			_, _ = cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "l", ClientID: id, TTL: time.Second, Wait: true, WaitTimeout: time.Minute})
			served <- id
		}
		go wait(c.Dial(cfg), "first")
		time.Sleep(before)
		go wait(local, "second")
		cut(c, muted, leader)
		time.Sleep(5 * time.Second)
		c.Heal()
		if _, err := local.Release(t.Context(), &client.ReleaseRequest{LockID: "l", ClientID: "holder", Version: held.Lock.Version}); err != nil {
			t.Fatal(err)
		}
		if a, b := <-served, <-served; a != "first" {
			t.Errorf("cut after %v: %s is served before %s", before, a, b)
		}
	})
}

// A leader whose frames all get lost is deposed; with some lost all goes on.
func TestDroppedFrames(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		c.Drop(leader, testcluster.Everyone, 1)
		cl := c.ClientOn((leader + 1) % 3)
		give(t, cl, hold(t, cl, "a", "me"))
		if c.Leader() == leader {
			t.Error("it still leads")
		}
		c.Drop(leader, testcluster.Everyone, 0)
		c.Drop(testcluster.Everyone, testcluster.Everyone, 0.02)
		load := startLoad(t.Context(), stubborn(c, 0), stubborn(c, 1), stubborn(c, 2))
		time.Sleep(time.Duration(testsize.Pick(20, 60)) * time.Second)
		c.Mend(testcluster.Everyone, testcluster.Everyone)
		load.stop(t)
	})
}

// Leader finds the leader also if a round trip takes most of an election timeout, or more.
func TestLeaderOverSlowLinks(t *testing.T) {
	for _, delay := range []time.Duration{45 * time.Millisecond, 60 * time.Millisecond} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			c.Delay(testcluster.Everyone, testcluster.Everyone, delay, 0)
			hold(t, c.ClientOn(0), "a", "me")
			c.Leader()
		})
	}
}

// Remote waiters leave a member that names no leader. They would lose their places there.
func TestFollowerThatIsNotHeardDoesNotServe(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader, muted := c.Leader(), follower(c)
		check := func(when string, want bool) {
			t.Helper()
			_, err := c.ClientOn(muted).Health(t.Context(), &client.HealthRequest{})
			if named, _ := c.Node(muted).Leader(); (err == nil) != want || (named != "") != want {
				t.Errorf("%s: the leader is %q, and the health check says %v", when, named, err)
			}
		}
		c.Pause(muted)
		time.Sleep(3 * time.Second)
		c.Delay(muted, leader, tick, 0)
		c.Resume(muted)
		time.Sleep(tick / 2)
		check("after a pause", true)
		c.Cut(muted, leader)
		time.Sleep(1500 * time.Millisecond)
		check("during the cut", false)
		c.Mend(muted, leader)
		time.Sleep(3 * time.Second)
		check("after the cut", true)
	})
}
