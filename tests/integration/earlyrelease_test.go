package integration_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/history"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/mutex"
	"github.com/raftlock/raftlock/testcluster"
)

// Do returns when the leader has ordered its release.

// hop is how long a message between two members takes in these tests.
const hop = time.Millisecond

// distant delays the messages between members, and waits until the leader is no longer new.
func distant(c *testcluster.Cluster) {
	clusterhooks.Of(c).KeepReleaseWindow()
	for from := range 3 {
		c.Delay(from, (from+1)%3, hop, 0)
		c.Delay(from, (from+2)%3, hop, 0)
	}
	time.Sleep(3 * election)
}

func noWork(context.Context, int64) error { return nil }

// timeOfDo is how long a Do without work takes.
func timeOfDo(t *testing.T, cl client.RaftLockClient, lock string, opts ...client.HoldOption) time.Duration {
	t.Helper()
	begun := time.Now()
	if err := client.Do(t.Context(), cl, lock, noWork, append([]client.HoldOption{client.WithTTL(longTTL)}, opts...)...); err != nil {
		t.Error(err)
	}
	return time.Since(begun)
}

// timeOfHold is how long a lock takes with two commits, if no other entry is in its way.
func timeOfHold(t *testing.T, cl client.RaftLockClient, lock string) time.Duration {
	t.Helper()
	least := time.Hour
	for range 3 {
		begun := time.Now()
		held, err := client.Hold(t.Context(), cl, lock)
		if err != nil {
			t.Fatal(err)
		}
		if err := held.Release(t.Context()); err != nil {
			t.Error(err)
		}
		least = min(least, time.Since(begun))
	}
	return least
}

// streams reports whether the client at this place has a stream. Without one, each release waits for its commit.
func streams(t *testing.T) bool {
	return !isAt(t, "remote, all members, unary") && !isAt(t, "remote, follower, unary")
}

func wantFree(t *testing.T, cl client.RaftLockClient, lock string) {
	t.Helper()
	if info := look(t, cl, lock); info.OwnerID != "" {
		t.Errorf("%s is still held by %s", lock, info.OwnerID)
	}
}

func TestDoWaitsForOneCommit(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		distant(c)
		twoCommits := timeOfHold(t, cl, "a")
		want := twoCommits
		if streams(t) {
			want -= 2 * hop
		}
		set := mutex.New(cl)
		defer set.Close(t.Context())
		for name, do := range map[string]func() error{
			"Do":     func() error { return client.Do(t.Context(), cl, "a", noWork) },
			"NoWait": func() error { return client.Do(t.Context(), cl, "a", noWork, client.NoWait()) },
			"Shared": func() error { return client.Do(t.Context(), cl, "a", noWork, client.Shared()) },
			"mutex":  func() error { return set.Do(t.Context(), "a", noWork) },
		} {
			const calls = 2 * 16 // more than may be under way at once
			begun := time.Now()
			for range calls {
				if err := do(); err != nil {
					t.Fatal(err)
				}
			}
			within(t, "the time of "+name, time.Since(begun)/calls, want, want+hop/2) // an instance's own calls may delay a few
		}
	})
}

func TestReleaseAfterFailedWorkWaitsForItsCommit(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		distant(c)
		twoCommits := timeOfHold(t, cl, "a")
		set := mutex.New(cl)
		defer set.Close(t.Context())
		fails := func(context.Context, int64) error { return errors.New("failed") }
		for name, do := range map[string]func(){
			"an error": func() { _ = client.Do(t.Context(), cl, "a", fails) },
			"a panic": func() {
				defer func() { _ = recover() }()
				_ = client.Do(t.Context(), cl, "a", func(context.Context, int64) error { panic("failed") })
			},
			"a cancellation": func() {
				ctx, cancel := context.WithCancel(t.Context())
				_ = client.Do(ctx, cl, "a", func(context.Context, int64) error { cancel(); return nil })
			},
			"Lead":                func() { _ = client.Lead(t.Context(), cl, "a", noWork) },
			"an error in a mutex": func() { _ = set.Do(t.Context(), "a", fails) },
			"Unlock":              func() { _, _ = set.Lock(t.Context(), "a"), set.Unlock(t.Context(), "a") },
		} {
			begun := time.Now()
			do()
			within(t, "the time with "+name, time.Since(begun), twoCommits, 2*twoCommits)
		}
	})
}

func TestLockIsFreeAfterDo(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		distant(c)
		for i := range 3 {
			other := c.ClientOn(i)
			for name, check := range map[string]func(){
				"a read": func() { wantFree(t, other, "a") },
				"NoWait": func() { timeOfDo(t, other, "a", client.NoWait()) },
				"a listing": func() {
					held, err := other.GetLocks(t.Context(), &client.GetLocksRequest{Filter: &client.LockFilter{OnlyHeld: true}})
					if err != nil || len(held.Locks) > 0 {
						t.Errorf("the listing has %v, %v", held.Locks, err)
					}
				},
			} {
				time.Sleep(2 * election) // after a read, the leader delays no release
				timeOfDo(t, cl, "a")
				if check(); t.Failed() {
					t.Fatalf("%s at member %d has failed", name, i)
				}
			}
		}
	})
}

func TestLockIsFreeAfterDoAndAHandOver(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		distant(c)
		for range 3 {
			time.Sleep(2 * election)
			next := (c.Leader() + 1) % 3
			timeOfDo(t, cl, "a")
			var handOver sync.WaitGroup
			handOver.Go(func() { c.TransferLeadership(next) })
			for range 10 { // before, during and after it
				wantFree(t, c.ClientOn(next), "a")
			}
			handOver.Wait()
		}
	})
}

// Several callers, with jitter on the links and the disks, so that releases meet entries in flight.
func TestLockIsFreeAfterDoUnderLoad(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		clients := []client.RaftLockClient{c.ClientOn(0), c.ClientOn(1), c.ClientOn(2), streaming(t, remote(t, c, nil, 0, 1, 2))}
		for i := range 3 {
			c.Delay(i, (i+1)%3, hop, 3*hop)
			c.DelayDisk(i, hop/10, 5*hop)
		}
		var callers sync.WaitGroup
		for caller := range 4 {
			dice := testsize.Rand(t)
			callers.Go(func() {
				for round := range testsize.Pick(30, 500) {
					lock, next := fmt.Sprint("lock", caller), clients[(caller+dice.IntN(4))%4]
					time.Sleep(time.Duration(dice.IntN(5+caller)) * hop)
					timeOfDo(t, clients[dice.IntN(4)], lock)
					if round%2 == 0 {
						timeOfDo(t, next, lock, client.NoWait())
					} else {
						wantFree(t, next, lock)
					}
				}
			})
		}
		callers.Wait()
	}, testcluster.WithGRPC())
}

func TestReleaseWaitsAtMostTenMillisecondsForAnEntry(t *testing.T) {
	for _, p := range places(t) {
		p.opts = append(p.opts[:len(p.opts):len(p.opts)], clustertest.WithTick(50*time.Millisecond))
		runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
			leader := c.Node(c.Leader())
			locks := func() metrics.Locks { // unlike a read, this does not hurry a release
				synctest.Wait()
				return leader.Metrics(t.Context()).Locks
			}
			time.Sleep(time.Second + 3*time.Millisecond)
			timeOfDo(t, cl, "a", client.WithTTL(usualTTL))
			if streams(t) && locks().Held != 1 {
				t.Error("the release has not waited for another entry")
			}
			time.Sleep(10 * time.Millisecond)
			if locks().Held != 0 {
				t.Error("the release is not applied after 10 ms")
			}
			if holds := locks().Holds; holds.Count != 1 || holds.Seconds != 0 {
				t.Errorf("the hold times are %+v, want one of 0 s", holds)
			}
		})
	}
}

func TestReleaseDoesNotWaitIfSomebodyWantsTheLock(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		time.Sleep(3 * election)
		for _, queuesFirst := range []bool{true, false} {
			var next sync.WaitGroup
			wait := func() { next.Go(func() { within(t, "the wait", timeOfDo(t, c.Client(), "a"), 0, 0) }) }
			err := client.Do(t.Context(), cl, "a", func(context.Context, int64) error {
				if queuesFirst {
					wait()
					synctest.Wait()
				}
				return nil
			})
			if err != nil {
				t.Fatal(err)
			}
			if !queuesFirst {
				wait()
			}
			next.Wait()
		}
	})
}

func TestReleaseOutlivesTheLeaderThatOrderedIt(t *testing.T) {
	for name, fault := range map[string]func(c *testcluster.Cluster, leader int){
		"crash":     (*testcluster.Cluster).Crash,
		"partition": (*testcluster.Cluster).Isolate,
	} {
		t.Run(name, func(t *testing.T) {
			for _, p := range places(t) {
				endsWithLeader := p.is(joinLeader, arbiterLeader, "remote, leader") || p.name == "leader" && name == "partition"
				if endsWithLeader {
					continue
				}
				runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
					distant(c)
					leader, rec := c.Leader(), history.New()
					counted := &countingReleases{Client: cl}
					timeOfDo(t, rec.Client(counted, "caller"), "a")
					fault(c, leader)
					other := rec.Client(c.ClientOn((leader+2)%3), "other")
					look(t, other, "a") // it may still be held
					within(t, "the wait for the lock", timeOfDo(t, other, "a"), 0, 10*time.Second)
					if n := counted.releases.Load(); n != 1 {
						t.Errorf("the wrapper has seen %d releases", n)
					}
					if err := rec.History().Check(history.Bounds{}).Err(); err != nil {
						t.Error(err)
					}
				})
			}
		})
	}
}

func TestReleaseOfDoIsRepeatedThroughALongOutage(t *testing.T) {
	for _, p := range idlingPlaces(t) {
		runAt(t, p, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
			distant(c)
			leader, counted := c.Leader(), &countingReleases{Client: cl}
			time.Sleep(time.Second)
			timeOfDo(t, counted, "a")
			c.Partition([]int{0}, []int{1}, []int{2})
			time.Sleep(6 * time.Second) // longer than the first attempt may take
			others := []int{(leader + 1) % 3, (leader + 2) % 3}
			c.Partition([]int{leader}, others) // they never hear of what that leader has proposed
			serving(t, c.ClientOn(others[0]))
			c.Heal()
			within(t, "the wait for the lock", timeOfDo(t, c.ClientOn(others[0]), "a"), 0, 10*time.Second)
			if n := counted.releases.Load(); n != 1 && streams(t) {
				t.Errorf("the wrapper has seen %d releases", n)
			}
		})
	}
}

// countingReleases counts the calls of Release that have returned. It cancels their contexts, as wrappers do.
type countingReleases struct {
	client.Client
	releases atomic.Int32
}

func (c *countingReleases) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer c.releases.Add(1)
	defer func() { *req = client.ReleaseRequest{} }() // it owns the request again
	return c.Client.Release(ctx, req)
}

func TestCloseWaitsForTheReleaseOfDo(t *testing.T) {
	type caller struct {
		client.RaftLockClient
		close func() error
	}
	for name, open := range map[string]func(t *testing.T, c *testcluster.Cluster, at int) caller{
		"remote": func(t *testing.T, c *testcluster.Cluster, _ int) caller {
			cl := streaming(t, remote(t, c, nil, 0, 1, 2))
			return caller{cl, cl.Close}
		},
		"test client": func(_ *testing.T, c *testcluster.Cluster, at int) caller {
			cl := c.ClientOn(at)
			return caller{cl, cl.Close}
		},
		"client of a node": func(_ *testing.T, c *testcluster.Cluster, at int) caller {
			cl := c.Node(at).Client()
			return caller{cl, cl.Close}
		},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				distant(c)
				leader := c.Leader()
				cl := open(t, c, (leader+1)%3)
				timeOfDo(t, cl, "a")
				c.Crash(leader)
				if err := cl.close(); err != nil {
					t.Error(err)
				}
				wantFree(t, c.ClientOn((leader+2)%3), "a")
			}, testcluster.WithGRPC())
		})
	}
}

func TestCloseOfANodeWaitsForTheReleaseOfDo(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		time.Sleep(3 * election)
		leader := c.Leader()
		at := (leader + 1) % 5
		node := c.Node(at)
		timeOfDo(t, node.Client(), "a")
		c.Crash(leader)
		if err := node.Close(); err != nil {
			t.Error(err)
		}
		c.Crash(at) // or the cluster takes its end for a failure
		wantFree(t, c.ClientOn((leader+2)%5), "a")
	})
}

func TestOrderedReleaseOutlivesItsCaller(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		distant(c)
		process, exit := context.WithCancel(t.Context())
		cfg := c.ClientConfig()
		cfg.Stream = client.StreamOn
		cfg.DialOptions = append(cfg.DialOptions, grpc.WithContextDialer(func(_ context.Context, address string) (net.Conn, error) {
			if err := process.Err(); err != nil {
				return nil, err
			}
			conn, err := clusterhooks.Of(c).Connect(process, address)
			if err == nil {
				context.AfterFunc(process, func() { _ = conn.Close() })
			}
			return conn, err
		}))
		cl, err := client.Dial(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		timeOfDo(t, streaming(t, cl), "a")
		exit()
		time.Sleep(20 * time.Millisecond)
		wantFree(t, c.Client(), "a")
	}, testcluster.WithGRPC())
}

func TestReleaseOfALostLockIsNotReportedAsDone(t *testing.T) {
	eachPlace(t, func(t *testing.T, c *testcluster.Cluster, cl client.Client) {
		distant(c)
		rec := history.New()
		err := client.Do(t.Context(), rec.Client(cl, "caller"), "a", func(ctx context.Context, token int64) error {
			other := c.Client()
			_, err := other.Release(ctx, &client.ReleaseRequest{LockID: "a", ClientID: look(t, other, "a").OwnerID, Version: token, Force: true})
			return err
		})
		if ops := rec.History().Ops; err != nil || ops[len(ops)-1].Outcome != history.Refused {
			t.Errorf("Do has returned %v, and the history is %+v", err, ops)
		}
	})
}

func TestCloseOfARemoteClientWaitsForDueReleases(t *testing.T) {
	for name, run := range map[string]func(context.Context, client.RaftLockClient, string, func(context.Context, int64) error, ...client.HoldOption) error{
		"Do": client.Do, "Lead": client.Lead,
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				distant(c)
				cl := remote(t, c, nil, 0, 1, 2)
				inUse, err := client.Hold(t.Context(), cl, "in use")
				if err != nil {
					t.Fatal(err)
				}
				ctx, stop := context.WithCancel(t.Context())
				go run(ctx, cl, "a", func(ctx context.Context, _ int64) error {
					<-ctx.Done()
					time.Sleep(time.Second) // it cleans up
					return nil
				})
				time.Sleep(time.Second)
				stop()
				begun := time.Now()
				_ = cl.Close() // always nil
				within(t, "Close", time.Since(begun), time.Second, time.Second+20*hop)
				wantFree(t, c.Client(), "a")
				if info := look(t, c.Client(), "in use"); info.Version != inUse.Token() || info.OwnerID == "" {
					t.Errorf("a lock that is in use was released: %+v", info)
				}
			}, testcluster.WithGRPC())
		})
	}
}
