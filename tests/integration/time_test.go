package integration_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/pb"
	"github.com/raftlock/raftlock/testcluster"
)

// downfall takes the leader's office away and returns what undoes it.
type downfall struct {
	name string
	fell func(c *testcluster.Cluster) (mend func())
}

var downfalls = []downfall{
	{"crash", func(c *testcluster.Cluster) func() {
		i := c.CrashLeader()
		return func() { c.Restart(i) }
	}},
	{"isolate", func(c *testcluster.Cluster) func() {
		c.Isolate(c.Leader())
		return c.Heal
	}},
	{"close", func(c *testcluster.Cluster) func() {
		i := c.Leader()
		_ = c.Node(i).Close() // it ends gracefully; the crash only takes the wreck away
		c.Crash(i)
		return func() { c.Restart(i) }
	}},
}

// leaderless lets a leader fall and returns the longest span without a leader
// that this may have caused: it begins at the last message that the next leader
// has received, at most a beat before the fall.
func leaderless(t *testing.T, c *testcluster.Cluster, d downfall) (span time.Duration, mend func()) {
	t.Helper()
	watch := c.ClientOn((c.Leader() + 1) % 3)
	fell := time.Now()
	mend = d.fell(c)
	return serving(t, watch).Sub(fell) + beat, mend
}

// A grant ends neither early nor later than its TTL and the spans without a
// leader allow, whatever happens to the leaders.
func TestTTLOverTwoFailovers(t *testing.T) {
	const ttl = 30 * time.Second
	pairs := 0
	for _, p := range idling(lastingPlaces(t)) {
		for range testsize.Pick(1, 2) { // a long run has each pair
			first, second := downfalls[pairs%3], downfalls[(pairs+1+pairs/3)%3]
			pairs++
			t.Run(first.name+" and "+second.name, func(t *testing.T) {
				runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
					take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: ttl})
					begun := time.Now()
					next := make(chan error, 1)
					go func() { next <- client.Do(limit(t, time.Minute), cl, "a", noWork) }()

					time.Sleep(7 * time.Second)
					gap1, mend := leaderless(t, c, first)
					time.Sleep(3 * time.Second)
					mend()
					time.Sleep(7 * time.Second)
					gap2, mend := leaderless(t, c, second)
					time.Sleep(3 * time.Second)
					mend()
					if p.joins() { // they tick as in production, so a span begins and ends less exactly
						gap2 += time.Second
					}
					wantNoError(t, <-next)
					within(t, "the grant's life", time.Since(begun), ttl, ttl+gap1+gap2+late)
				}, everyBeat())
			})
		}
	}
}

// Quiet time before a failover counts: nobody lives longer because nothing was
// written.
func TestQuietTimeCountsOverAFailover(t *testing.T) {
	const ttl = 30 * time.Second
	for _, d := range downfalls {
		t.Run(d.name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				take(t, c.Client(), &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: ttl})
				begun := time.Now()
				time.Sleep(20 * time.Second)
				gap, mend := leaderless(t, c, d)
				if gap > time.Second {
					t.Errorf("%v without a leader", gap)
				}
				next := waiting(t.Context(), c.Client(), client.AcquireRequest{LockID: "a", ClientID: "next"})
				granted(t, next, time.Minute)
				within(t, "the grant's life", time.Since(begun), ttl, ttl+gap+late)
				mend()
			}, everyBeat())
		})
	}
}

// A cluster of one has no successor that has counted the quiet time.
func TestQuietTimeCountsOverARestartOfTheOnlyMember(t *testing.T) {
	const ttl = 30 * time.Second
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		c.DelayDisk(0, tick/2, 0)
		end := take(t, c.Client(), &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: ttl}).ExpiresAt
		time.Sleep(20 * time.Second)
		if err := c.Node(0).Close(); err != nil {
			t.Error(err)
		}
		c.Crash(0)
		c.Restart(0)
		within(t, "the delay of the end", look(t, c.Client(), "a").ExpiresAt.Sub(end), 0, time.Second)
	})
}

// A grant ends on time in steady state, seen from everywhere.
func TestGrantEndsOnTime(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for _, ttl := range []time.Duration{100 * time.Millisecond, 30 * time.Second} {
			take(t, c.Client(), &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: ttl})
			begun := time.Now()
			time.Sleep(ttl - time.Millisecond)
			for i := range 3 {
				if owner := look(t, c.ClientOn(i), "a").OwnerID; owner != "holder" {
					t.Errorf("TTL %v, member %d: held by %q a millisecond before the end", ttl, i, owner)
				}
			}
			time.Sleep(late + time.Millisecond)
			for i := range 3 {
				if info := look(t, c.ClientOn(i), "a"); info.OwnerID != "" || !info.ExpiresAt.IsZero() {
					t.Errorf("TTL %v, member %d: held by %q, %v after its beginning", ttl, i, info.OwnerID, time.Since(begun))
				}
			}
		}
	}, everyBeat())
}

// A holder that renews keeps its lock over every change of the leader.
func TestRenewalsKeepALockOverFailovers(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const ttl = 3 * time.Second
		cl := c.ClientOn(0)
		lock := take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: ttl})
		next := waiting(t.Context(), c.ClientOn(1), client.AcquireRequest{LockID: "a", ClientID: "next"})
		for round := range 12 {
			mend := func() {}
			cl = c.ClientOn(follower(c)) // which is not cut off
			if round%2 == 0 {
				mend = downfalls[round/2%len(downfalls)].fell(c)
			}
			for range 3 {
				time.Sleep(ttl / 3)
				res, err := cl.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "holder", Version: lock.Version, NewTTL: ttl})
				if err != nil || !res.Renewed || res.Lock.Version != lock.Version {
					t.Fatalf("round %d: %+v, %v", round, res, err)
				}
				within(t, "what the renewal says is left", time.Until(res.Lock.ExpiresAt), ttl-time.Second, ttl)
			}
			mend()
			time.Sleep(ttl / 3)
		}
		stillWaits(t, next)
		give(t, cl, lock)
		if got := granted(t, next, time.Second); got.Version <= lock.Version {
			t.Errorf("token %d after %d", got.Version, lock.Version)
		}
	})
}

// While the whole cluster is down no holder loses time.
func TestDowntimeOfTheWholeClusterDoesNotCount(t *testing.T) {
	const (
		ttl   = 30 * time.Second
		spent = 10 * time.Second
	)
	for _, quiet := range []bool{false, true} {
		name := map[bool]string{false: "after a write", true: "after quiet time"}[quiet]
		t.Run(name, func(t *testing.T) {
			test := func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
				lock := take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: ttl})
				time.Sleep(spent)
				uncounted := spent
				if !quiet {
					hold(t, cl, "b", "other")
					uncounted = 0
				}
				for i := range 3 {
					c.Crash(i)
				}
				if down := time.Now(); isDialled(cl) && !isAt(t, balanced) {
					wantIs(t, client.Do(t.Context(), cl, "c", noWork), client.ErrUnavailable)
					within(t, "a call that all addresses refuse", time.Since(down), time.Second/2, 2*time.Second)
				}
				if time.Sleep(2 * ttl); !isRemote(cl) { // the others would dial all the time
					time.Sleep(time.Hour)
				}
				up := time.Now()
				for i := range 3 {
					c.Restart(i)
				}
				gap := serving(t, c.Client()).Sub(up)
				if info := look(t, cl, "a"); info.OwnerID != "holder" || info.Version != lock.Version {
					t.Fatalf("after the restart the lock is %+v", info)
				}
				next := waiting(t.Context(), cl, client.AcquireRequest{LockID: "a", ClientID: "next"})
				granted(t, next, time.Minute)
				within(t, "what was left of the grant", time.Since(up), ttl-spent, ttl-spent+uncounted+gap+beat+late)
			}
			for _, p := range idling(lastingPlaces(t)) {
				runAt(t, p, test)
			}
		})
	}
}

// Tokens grow over all locks, whatever happens to the leaders or to all members. A grant
// that was acknowledged just before a power cut is still there.
func TestTokensGrow(t *testing.T) {
	const ttl = 500 * time.Millisecond
	test := func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		var last int64
		clients := []client.Client{cl, c.ClientOn(0), c.ClientOn(1), c.ClientOn(2), cl, c.Client()}
		takeSome := func(when string) {
			t.Helper()
			for i, cl := range clients {
				lock := take(t, cl, &client.AcquireRequest{LockID: string(rune('a' + i)), ClientID: "me", TTL: ttl})
				if lock.Version <= last {
					t.Errorf("%s: token %d after %d", when, lock.Version, last)
				}
				last = lock.Version
				if i%2 == 0 {
					give(t, cl, lock)
				}
			}
			time.Sleep(2 * ttl) // the others expire
		}
		takeSome("at first")
		for _, d := range downfalls {
			_, mend := leaderless(t, c, d)
			mend()
			takeSome("after " + d.name)
		}
		durable := hold(t, cl, "durable", "me")
		for i := range 3 {
			c.LoseUnsynced(i)
		}
		for i := range 3 {
			c.Restart(i)
		}
		last = durable.Version
		takeSome("after a power cut")
		give(t, cl, durable)
	}
	for _, p := range lastingPlaces(t) {
		runAt(t, p, test)
	}
}

// Followers take a short silence for a slow network, and count it. The clock of a suspended
// leader does not. So the next leader is ahead of the clock that a read has told the end by.
func TestShortSuspendsOfALeaderDoNotCutAnEndThatWasRead(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		cl := c.ClientOn((leader + 1) % 3)
		if _, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: 3 * time.Second}); err != nil {
			t.Fatal(err)
		}
		for range 12 {
			time.Sleep(2 * beat)
			c.Pause(leader)
			time.Sleep(3 * beat)
			clusterhooks.Of(c).Wake(leader)
		}
		info, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
		if err != nil {
			t.Fatal(err)
		}
		c.Crash(leader)
		if _, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "you", Wait: true, WaitTimeout: time.Minute}); err != nil {
			t.Fatal(err)
		}
		if early := time.Until(info.ExpiresAt); early > 0 {
			t.Errorf("another has the lock %v before the end that was read", early)
		}
	})
}

// The leader is suspended again before each entry is committed that would let it answer. The two
// other members are healthy, and hear it too often to elect another.
func TestLeaderThatIsSuspendedAgainAndAgainHandsOver(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		for i := range 3 {
			c.DelayDisk(i, 2*beat, 0)
		}
		cl, read := c.ClientOn((leader+1)%3), make(chan error, 1)
		if _, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Minute}); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(5*beat, func() {
			_, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
			read <- err
		})
		for range 200 {
			c.Pause(leader)
			time.Sleep(tick)
			clusterhooks.Of(c).Wake(leader)
			time.Sleep(beat)
		}
		if len(read) == 0 {
			t.Error("a read hangs as long as the suspends go on")
		}
		if err := <-read; err != nil {
			t.Error(err)
		}
	})
}

// Between its suspends, the leader serves for less than a tick. So it does not hand over by itself.
func TestLeaderThatServesOnlyBetweenTicksTakesATransfer(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		next, done := (leader+1)%3, make(chan error, 1)
		for i := range 3 {
			c.DelayDisk(i, tick/2, 0)
		}
		c.Delay(testcluster.Everyone, testcluster.Everyone, tick/5, 0)
		hold(t, c.ClientOn(leader), "a", "me")
		time.AfterFunc(5*beat, func() { done <- c.Node(next).TransferLeadership(limit(t, time.Minute), name(next)) })
		for range 150 {
			c.Pause(leader)
			time.Sleep(tick)
			clusterhooks.Of(c).Wake(leader)
			time.Sleep(tick)
		}
		if len(done) == 0 {
			t.Error("a transfer hangs as long as the suspends go on")
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// A successor with a slow disk asks for votes after its hand-over was given up. That deposes the
// leader, which holds a renewal back for the next hand-over.
func TestRule10RenewalSurvivesTheVoteOfAnEarlierSuccessor(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		cl := c.ClientOn(0)
		held := take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Second})
		time.Sleep(time.Second - 11*tick)
		c.DelayDisk(1, 6*tick, 0)
		c.DelayDisk(2, 9*tick, 0)
		var transfers sync.WaitGroup
		defer transfers.Wait()
		transfers.Go(func() {
			for _, i := range []int{1, 2} {
				_ = c.Node(0).TransferLeadership(limit(t, time.Second), name(i)) // the disks may be too slow
			}
		})
		time.Sleep(11*tick - tick/2)
		if _, err := cl.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "me", Version: held.Version, NewTTL: time.Minute}); err != nil {
			t.Error(err)
		}
	})
}

// The leader's answer is on its way when a follower's machine is suspended. The caller's machine
// runs on, and cannot know of that.
func TestSuspendedFollowerTellsWhatIsLeftNow(t *testing.T) {
	const ttl, asleep = 10 * time.Second, 6 * time.Second
	for name, ask := range map[string]func(*testing.T, pb.RaftLockClient, int64) (*durationpb.Duration, error){
		"acquire": func(t *testing.T, rpc pb.RaftLockClient, _ int64) (*durationpb.Duration, error) {
			res, err := rpc.Acquire(t.Context(), &pb.AcquireRequest{LockId: "b", ClientId: "me", Ttl: durationpb.New(ttl)})
			return res.GetLock().GetRemaining(), err
		},
		"renew": func(t *testing.T, rpc pb.RaftLockClient, token int64) (*durationpb.Duration, error) {
			res, err := rpc.Renew(t.Context(), &pb.RenewRequest{LockId: "a", ClientId: "me", Version: token, NewTtl: durationpb.New(ttl)})
			return res.GetLock().GetRemaining(), err
		},
		"read": func(t *testing.T, rpc pb.RaftLockClient, _ int64) (*durationpb.Duration, error) {
			res, err := rpc.GetLockInfo(t.Context(), &pb.GetLockInfoRequest{LockId: "a"})
			return res.GetLockInfo().GetRemaining(), err
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				leader := c.Leader()
				follower, cfg := (leader+1)%3, c.ClientConfig()
				conn, err := grpc.NewClient("passthrough:///"+cfg.Endpoints[follower],
					append(cfg.DialOptions, grpc.WithTransportCredentials(insecure.NewCredentials()))...)
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				held := take(t, c.ClientOn(follower), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: ttl})
				c.Delay(leader, follower, tick, 0)
				time.AfterFunc(tick/2, func() { c.Pause(follower) })
				time.AfterFunc(asleep, func() { clusterhooks.Of(c).Wake(follower) })
				told, err := ask(t, pb.NewRaftLockClient(conn), held.Version)
				if left := told.AsDuration(); err != nil || left > ttl-asleep || left < ttl-asleep-time.Second {
					t.Errorf("told that %v are left of %v after %v: %v", left, ttl, asleep, err)
				}
			}, testcluster.WithGRPC())
		})
	}
}

// endsDuringSuspends makes a call while some members are suspended faster than the cluster commits.
// Their disks are the fastest, so they have most of the log.
func endsDuringSuspends(t *testing.T, c *testcluster.Cluster, size int, suspended []int, call func() error) error {
	t.Helper()
	for i := range size {
		if !slices.Contains(suspended, i) {
			c.DelayDisk(i, beat, 0)
		}
	}
	done := make(chan error, 1)
	time.AfterFunc(beat, func() { done <- call() })
	for i := 0; i < 300 && len(done) == 0; i++ {
		for _, member := range suspended {
			c.Pause(member)
		}
		time.Sleep(tick / 2)
		for _, member := range suspended {
			clusterhooks.Of(c).Wake(member)
		}
		time.Sleep(tick / 2)
	}
	if len(done) == 0 {
		t.Error("the leadership goes back and forth as long as the suspends go on")
	}
	return <-done
}

// The successor hands the leadership back before it has served. The request must not send it there
// again and again.
func TestHandOverToAMemberThatIsSuspendedAgainAndAgainEnds(t *testing.T) {
	for what, ask := range map[string]func(context.Context, *raftlock.Node) error{
		"transfer": func(ctx context.Context, n *raftlock.Node) error { return n.TransferLeadership(ctx, name(1)) },
		"removal":  func(ctx context.Context, n *raftlock.Node) error { return n.RemoveMember(ctx, name(0)) },
	} {
		t.Run(what, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				c.TransferLeadership(0)
				node := c.Node(2)
				err := endsDuringSuspends(t, c, 3, []int{1}, func() error { return ask(t.Context(), node) })
				if err != nil && !errors.Is(err, raftlock.ErrChangeRefused) {
					t.Error(err)
				}
			})
		})
	}
}

// Two members on one host are suspended together. They must not pass the leadership to each other.
func TestTwoMembersThatAreSuspendedAgainAndAgainHandOverToAThird(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		cl := c.ClientOn(2)
		hold(t, cl, "a", "me")
		err := endsDuringSuspends(t, c, 5, []int{0, 1}, func() error {
			_, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
			return err
		})
		if err != nil {
			t.Error(err)
		}
	})
}

// A member that cannot read the end of a renewed grant tells the TTL. That must count from before
// the renewal's stamp, and include every suspend.
func TestUnreadEndOfARenewalAfterASuspend(t *testing.T) {
	const ttl, trip = 10 * time.Second, 6 * tick
	for name, again := range map[string]time.Duration{"before the call": 0, "also during the read": 5 * time.Second} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				leader := c.Leader()
				cl := c.ClientOn(leader)
				held := take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: ttl})
				synctest.Wait() // no message may be left for the leader, so that the renewal is its first turn after the suspend
				c.Delay((leader+1)%3, leader, trip, 0)
				c.Delay((leader+2)%3, leader, trip, 0)
				c.Pause(leader)
				time.Sleep(tick)
				clusterhooks.Of(c).Wake(leader)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				time.AfterFunc(trip+tick, func() { // the renewal is committed, and the read is under way
					c.Pause(leader)
					time.Sleep(again)
					clusterhooks.Of(c).Wake(leader)
					time.Sleep(tick)
					cancel()
				})
				end := time.Now().Add(ttl)
				res, err := cl.Renew(ctx, &client.RenewRequest{LockID: "a", ClientID: "me", Version: held.Version, NewTTL: ttl})
				if err != nil {
					t.Fatal(err)
				}
				if over := res.Lock.ExpiresAt.Sub(end); over > tick || over < -2*tick {
					t.Errorf("the told end is %v after the TTL", over)
				}
			})
		})
	}
}

// Member 0 has handed over because it was suspended, and takes no hand-over for a while. It has most
// of the log, so the leader asks it first.
func TestHandOverGoesOnToTheNextMember(t *testing.T) {
	for what, leave := range map[string]func(*testing.T, *testcluster.Cluster, int) error{
		"close": func(_ *testing.T, c *testcluster.Cluster, leader int) error {
			defer c.Crash(leader)
			return c.Node(leader).Close()
		},
		"removal": func(t *testing.T, c *testcluster.Cluster, leader int) error {
			return c.Node(0).RemoveMember(t.Context(), name(leader))
		},
	} {
		t.Run(what, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				c.TransferLeadership(0)
				cl := c.Node(0).Client()
				_ = endsDuringSuspends(t, c, 3, []int{0}, func() error {
					_, err := cl.GetLocks(t.Context(), &client.GetLocksRequest{})
					return err
				})
				time.Sleep(2 * election)
				old := c.Leader()
				c.DelayDisk(3-old, tick, 0) // it may need three writes to be elected, and has one election timeout
				if err := leave(t, c, old); err != nil {
					t.Fatal(err)
				}
				time.Sleep(beat)
				if leader, _ := c.Node(3 - old).Leader(); leader != name(3-old) {
					t.Errorf("the leader is %q, want %s", leader, name(3-old))
				}
			})
		})
	}
}

// With slow disks, a successor needs long to find out that it cannot serve. Its predecessor must
// still refuse the leadership then, or the two would pass it back and forth.
func TestMemberTakesNoHandOverWhileItsSuspendsGoOn(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		node := c.Node(1)
		_ = endsDuringSuspends(t, c, 3, []int{0}, func() error {
			time.Sleep(25 * election) // its own clock runs half of that time
			done := make(chan error, 1)
			go func() { done <- node.TransferLeadership(t.Context(), name(0)) }()
			for ; len(done) == 0; time.Sleep(tick) {
				if leader, _ := node.Leader(); leader == name(0) {
					t.Error("it has taken the leadership again")
					break
				}
			}
			return <-done // it is refused either way
		})
	})
}

// A leader that closes holds renewals back for its hand-over, and waits only 2 s for that. With long
// election timeouts, the hand-over has neither succeeded nor failed by then. The next leader counts
// that time.
func TestRule10RenewalSurvivesALeaderThatClosesDuringItsHandOver(t *testing.T) {
	const ttl, hop = 10 * time.Second, time.Millisecond
	for name, fault := range map[string]func(*testcluster.Cluster){
		"its disk hangs": func(c *testcluster.Cluster) { c.HangDisk(0) },
		"its successor is cut off": func(c *testcluster.Cluster) {
			time.AfterFunc(2*hop+hop/2, func() { c.Isolate(1) }) // it has written the entry of the hand-over
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
				c.TransferLeadership(0)
				c.Delay(testcluster.Everyone, testcluster.Everyone, hop, 0)
				for i := 2; i < 5; i++ {
					c.Delay(i, 0, time.Duration(i)*hop, 0)
				}
				leader, cl := c.Node(0), c.ClientOn(3)
				held := take(t, cl, &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: ttl})
				time.Sleep(ttl - time.Second)
				fault(c)
				var closing sync.WaitGroup
				closing.Go(func() { _ = leader.Close() }) // it fails if the disk hangs
				time.Sleep(10 * hop)
				if _, err := cl.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "me", Version: held.Version, NewTTL: ttl}); err != nil {
					t.Error(err)
				}
				closing.Wait()
				c.Crash(0)
			}, clustertest.WithTick(250*time.Millisecond))
		})
	}
}

// The leader is closed during a transfer to a member that cannot take over. Another one can.
func TestCloseDuringATransferAsksTheOtherMembers(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		time.Sleep(2 * election)
		leader := c.Node(0)
		c.HangDisk(1)
		var transfer sync.WaitGroup
		defer transfer.Wait()
		transfer.Go(func() { _ = leader.TransferLeadership(t.Context(), name(1)) }) // it cannot succeed
		time.Sleep(tick)
		if err := leader.Close(); err != nil {
			t.Error(err)
		}
		time.Sleep(beat)
		if next, _ := c.Node(2).Leader(); next != name(2) {
			t.Errorf("the leader is %q, want %s", next, name(2))
		}
		c.Crash(0)
	})
}

// The successor deposes the leader that closes, and is lost. The third member lacks the last entry,
// so the old leader is elected again. It must not end as the leader: the third can take over now.
func TestLeaderThatIsElectedAgainWhileItClosesHandsOver(t *testing.T) {
	const hop = time.Millisecond
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		time.Sleep(2 * election)
		leader := c.Node(0)
		c.Isolate(2)
		c.Delay(0, 1, hop, 0)
		c.Delay(1, 0, hop, 0)
		closed := make(chan error, 1)
		go func() { closed <- leader.Close() }()
		time.Sleep(4*hop + hop/2) // the entry, its answer, the order to take over, the request for a vote
		if leader.IsLeader() {
			t.Error("the leader is not deposed")
		}
		c.Heal()
		c.Isolate(1)
		if err := <-closed; err != nil {
			t.Error(err)
		}
		if next, _ := c.Node(2).Leader(); next != name(2) {
			t.Errorf("the leader is %q, want %s", next, name(2))
		}
		c.Crash(0)
	})
}

// Whoever calls a paused member waits as long as the pause, from a program that
// does not embed too; no time passes for the member, and its timers are due then.
func TestPauseHoldsUpEverybody(t *testing.T) {
	const pause = 2 * time.Second
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		for i, cl := range []client.Client{c.Client(), remote(t, c, nil, 0)} {
			give(t, cl, hold(t, cl, "a", "me")) // it is connected
			begun := time.Now()
			c.Pause(0)
			c.Pause(0)
			time.AfterFunc(pause, func() { c.Resume(0) })
			give(t, cl, hold(t, cl, "a", "me"))
			if took := time.Since(begun); took != pause {
				t.Errorf("client %d waits for %v", i, took)
			}
			c.Resume(0)
			begun = time.Now()
			give(t, cl, hold(t, cl, "a", "me"))
			if took := time.Since(begun); took != 0 {
				t.Errorf("client %d waits for %v after the pause", i, took)
			}
		}
	}, testcluster.WithGRPC())
}
