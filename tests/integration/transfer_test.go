package integration_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func TestTransferLeadership(t *testing.T) {
	for _, asked := range []string{"leader", "the one that is to lead", "another"} {
		t.Run("asked at "+asked, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				from := c.Leader()
				to := (from + 1) % 3
				at := map[string]int{"leader": from, "the one that is to lead": to, "another": (from + 2) % 3}[asked]
				held := hold(t, c.Client(), "lock", "owner")
				begun := time.Now()
				if err := c.Node(at).TransferLeadership(limit(t, time.Minute), name(to)); err != nil {
					t.Fatal(err)
				}
				if took := time.Since(begun); took > 10*tick {
					t.Errorf("it took %v", took)
				}
				if got := c.Leader(); got != to {
					t.Errorf("member %d leads, want %d", got, to)
				}
				give(t, c.Client(), held)
				if err := c.Node(at).TransferLeadership(limit(t, time.Minute), name(to)); err != nil {
					t.Errorf("once more: %v", err)
				}
			})
		})
	}
}

func TestTransferRefused(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		from := c.Leader()
		n := c.Node(from)
		if err := n.TransferLeadership(limit(t, time.Minute), "nobody"); !errors.Is(err, raftlock.ErrNoSuchMember) || !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("to nobody: %v", err)
		}
		if err := n.RemoveMember(limit(t, time.Minute), strings.Repeat("\x00", 1<<20)); !errors.Is(err, raftlock.ErrNoSuchMember) || len(err.Error()) > 2000 {
			t.Errorf("the error repeats a long name: %.100v", err)
		}
		down := (from + 1) % 3
		c.Crash(down)
		time.Sleep(time.Second) // until that is noticed
		if err := n.TransferLeadership(limit(t, time.Minute), name(down)); !errors.Is(err, raftlock.ErrChangeRefused) || !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("to one that is down: %v", err)
		}
		if c.Leader() != from {
			t.Error("a refused transfer has moved the leadership")
		}
	})
}

// The leadership can be handed over at any moment, also at the one at which raft
// counts anew who is there.
func TestTransferAtAnyMoment(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for i := 0; i < 400; i += testsize.Pick(5, 1) {
			time.Sleep(election + time.Duration(i)*beat/4)
			to := (c.Leader() + 1) % 3
			if err := c.Node(to).TransferLeadership(limit(t, time.Minute), name(to)); err != nil {
				t.Fatalf("transfer %d: %v", i, err)
			}
		}
	})
}

// The member that is to lead crashes while the hand-over's entry is on its way to the disks.
func TestRefusedTransferLeavesTheLeader(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		time.Sleep(time.Second)
		from := c.Leader()
		to := (from + 1) % 3
		for i := range 3 {
			c.DelayDisk(i, 3*tick, 0)
		}
		done := make(chan error, 1)
		go func() { done <- c.Node(from).TransferLeadership(limit(t, time.Minute), name(to)) }()
		synctest.Wait()
		c.Crash(to)
		if err := <-done; !errors.Is(err, raftlock.ErrChangeRefused) {
			t.Fatalf("the transfer: %v", err)
		}
		time.Sleep(time.Second)
		if got := c.Leader(); got != from {
			t.Errorf("a refused transfer has moved the leadership from member %d to %d", from, got)
		}
	})
}

// Two members each ask that the other one leads. They must not pass the leadership back and
// forth until the calls time out: no lock is granted meanwhile.
func TestOpposedTransfersEnd(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		time.Sleep(time.Second)
		a, b := (c.Leader()+1)%3, (c.Leader()+2)%3
		c.Delay(testcluster.Everyone, testcluster.Everyone, 8*time.Millisecond, 0)
		done := make(chan error, 2)
		go func() { done <- c.Node(a).TransferLeadership(limit(t, 3*time.Second), name(b)) }()
		go func() { done <- c.Node(b).TransferLeadership(limit(t, 3*time.Second), name(a)) }()
		if err := errors.Join(<-done, <-done); err != nil {
			t.Error(err)
		}
	})
}

// The deadline passes at any step of a transfer, also while no leader is known.
func TestTransferThatTimesOutSaysWhatItKnows(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.Delay(testcluster.Everyone, testcluster.Everyone, 2*time.Millisecond, 0)
		for deadline := time.Millisecond; deadline < 3*tick; deadline += 2 * time.Millisecond {
			from := c.Leader()
			err := c.Node(from).TransferLeadership(limit(t, deadline), name((from+1)%3))
			time.Sleep(3 * election)
			if err != nil && !errors.Is(err, client.ErrOutcomeUnknown) && c.Leader() != from {
				t.Errorf("the leadership has moved, and after %v the call said: %v", deadline, err)
			}
		}
	})
}

// The member that is to lead crashes while the leader waits for its disk, and is back at once.
func TestRefusedTransferIsNotMadeLater(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		time.Sleep(time.Second)
		from := c.Leader()
		to := (from + 1) % 3
		c.HangDisk(to)
		done := make(chan error, 1)
		go func() { done <- c.Node(from).TransferLeadership(limit(t, time.Minute), name(to)) }()
		time.Sleep(tick)
		c.Crash(to)
		if err := <-done; !errors.Is(err, raftlock.ErrChangeRefused) {
			t.Fatalf("the transfer: %v", err)
		}
		c.MendDisk(to)
		c.Restart(to)
		time.Sleep(time.Second)
		if got := c.Leader(); got != from {
			t.Errorf("a refused transfer has moved the leadership from member %d to %d", from, got)
		}
	})
}

// Each of two callers is far from the member that it wants to lead, and near the other one. So
// a new leader first gets the request that sends the leadership away.
func TestOpposedTransfersOverSlowLinksEnd(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		lead := c.Leader()
		wants := map[int]int{(lead + 3) % 5: (lead + 1) % 5, (lead + 4) % 5: (lead + 2) % 5}
		c.Delay(testcluster.Everyone, testcluster.Everyone, time.Millisecond/2, 0)
		for at, to := range wants {
			c.Delay(at, to, 8*time.Millisecond, 0)
			c.Delay(to, at, 8*time.Millisecond, 0)
		}
		time.Sleep(time.Second)
		done := make(chan error, 2)
		for at, to := range wants {
			go func() { done <- c.Node(at).TransferLeadership(limit(t, 3*time.Second), name(to)) }()
		}
		if err := errors.Join(<-done, <-done); err != nil {
			t.Error(err)
		}
	})
}

// At each new leader, other changes take longer than an election timeout. The transfer that
// is fulfilled must not wait behind them, and behind the opposed one.
func TestOpposedTransfersBehindOtherChangesEnd(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(2)
		for i := range 3 {
			c.DelayDisk(i, 2*tick, 0)
		}
		ctx, stop := context.WithCancel(t.Context())
		var others, transfers sync.WaitGroup
		defer others.Wait()
		defer stop()
		for i := range 16 {
			n, place := c.Node(i%2), fmt.Sprint("place", i)
			if err := n.AddMember(ctx, place, "mem://"+place); err != nil {
				t.Fatal(err)
			}
			others.Go(func() {
				for n.ReplaceMember(ctx, place) == nil {
				}
			})
		}
		for i := range 2 {
			transfers.Go(func() {
				if err := c.Node(i).TransferLeadership(limit(t, 5*time.Second), name(1-i)); err != nil {
					t.Errorf("the transfer to %s: %v", name(1-i), err)
				}
			})
		}
		transfers.Wait()
	})
}

// The followers count on while the leader waits for its disk, and holds the renewal back.
func TestRenewalInTimeSurvivesASlowHandOver(t *testing.T) {
	renewDuringASlowHandOver(t, (*testcluster.Cluster).Leader)
}

// The same for a renewal that a follower has forwarded. It must not pause before its repeat.
func TestForwardedRenewalInTimeSurvivesASlowHandOver(t *testing.T) {
	renewDuringASlowHandOver(t, follower)
}

func renewDuringASlowHandOver(t *testing.T, at func(*testcluster.Cluster) int) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		from, to := c.Leader(), follower(c)
		cl := c.ClientOn(at(c))
		held := take(t, cl, &client.AcquireRequest{LockID: "lock", ClientID: "owner", TTL: time.Second})
		time.Sleep(time.Second - 2*tick)
		c.DelayDisk(from, 7*tick, 0)
		done := make(chan error, 1)
		go func() { done <- c.Node(from).TransferLeadership(limit(t, time.Minute), name(to)) }()
		time.Sleep(tick)
		_, err := cl.Renew(limit(t, time.Minute), &client.RenewRequest{LockID: "lock", ClientID: "owner", Version: held.Version, NewTTL: longTTL})
		if err := errors.Join(err, <-done); err != nil {
			t.Error(err)
		}
	})
}

// The same for a renewal that was repeated once before, because its stream broke.
func TestRepeatedRenewalInTimeSurvivesAHandOver(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		from, to := c.Leader(), follower(c)
		cl := c.Node(to).Client()
		renewOverABrokenStream(t, c, from, to, cl, cl)
	})
}

// The same over the network. The member repeats only once, and the client knows no other member.
func TestRemoteRenewalInTimeSurvivesAHandOver(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		from, to := c.Leader(), follower(c)
		cfg := c.ClientConfig()
		cfg.Endpoints = cfg.Endpoints[to : to+1]
		cl := c.Dial(cfg)
		renewOverABrokenStream(t, c, from, to, c.ClientOn(from), cl)
	}, testcluster.WithGRPC())
}

// The leader keeps the renewal for longer than a call waits for a leader. When it steps down,
// the renewal must go on to the successor without a pause.
func TestRenewalInTimeSurvivesAStalledHandOver(t *testing.T) {
	for place, dial := range map[string]func(t *testing.T, c *testcluster.Cluster, from int) client.Client{
		"remote, leader": func(t *testing.T, c *testcluster.Cluster, from int) client.Client { return remote(t, c, nil, from) },
		"follower": func(_ *testing.T, c *testcluster.Cluster, from int) client.Client {
			c.Delay((from+1)%5, (from+2)%5, time.Millisecond, 0) // it hears of the change from the old leader
			return c.ClientOn((from + 2) % 5)
		},
	} {
		t.Run(place, func(t *testing.T) {
			bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
				renewInAStalledHandOver(t, c, dial(t, c, c.Leader()))
			}, testcluster.WithGRPC())
		})
	}
}

// Only the leader reaches a majority. Its successor loses the election, and it is elected
// again. It must not hand over again and again until the call times out.
func TestHandOverToAMemberThatCannotWinIsRefused(t *testing.T) {
	for op, change := range map[string]func(context.Context, *raftlock.Node) error{
		"transfer": func(ctx context.Context, n *raftlock.Node) error { return n.TransferLeadership(ctx, name(1)) },
		"removal":  func(ctx context.Context, n *raftlock.Node) error { return n.RemoveMember(ctx, name(0)) },
	} {
		for at := range 2 {
			bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
				c.TransferLeadership(0)
				for i := 1; i < 5; i++ {
					for j := i + 1; j < 5; j++ {
						c.Cut(i, j)
						c.Cut(j, i)
					}
				}
				time.Sleep(time.Second)
				if err := change(limit(t, 10*time.Second), c.Node(at)); !errors.Is(err, raftlock.ErrChangeRefused) {
					t.Errorf("the %s at %s: %v", op, name(at), err)
				}
			})
		}
	}
}

// As above, but the disks are slow. The leader gives up before its successor asks for votes.
// That one has asked for the transfer. It misses the refusal, and asks again.
func TestSlowHandOverToAMemberThatCannotWinIsRefused(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		for i := 1; i < 5; i++ {
			c.DelayDisk(i, 64*time.Millisecond, 0)
			c.Delay(0, i, 4*time.Millisecond, 0)
			c.Delay(i, 0, 4*time.Millisecond, 0)
			for j := i + 1; j < 5; j++ {
				c.Cut(i, j)
				c.Cut(j, i)
			}
		}
		time.Sleep(time.Second)
		if err := c.Node(1).TransferLeadership(limit(t, 5*time.Second), name(1)); !errors.Is(err, raftlock.ErrChangeRefused) {
			t.Errorf("the transfer: %v", err)
		}
	})
}

// A hand-over fails. The leader loses its majority, and is elected again long after the
// hand-over. Meanwhile it has led, or the cluster had no leader.
func TestOldHandOverRefusesNoTransfer(t *testing.T) {
	for _, long := range []struct{ lead, outage time.Duration }{{lead: 2 * time.Second}, {outage: 5 * time.Second}} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			c.TransferLeadership(0)
			held := hold(t, c.ClientOn(0), "lock", "owner")
			c.HangDisk(1)
			time.Sleep(time.Second)
			if err := c.Node(0).TransferLeadership(limit(t, time.Minute), name(1)); !errors.Is(err, raftlock.ErrChangeRefused) {
				t.Fatalf("the first transfer: %v", err)
			}
			c.MendDisk(1)
			time.Sleep(long.lead)

			c.Cut(testcluster.Everyone, testcluster.Everyone)
			_, _ = c.Node(0).Client().Release(limit(t, time.Second), releaseOf(held)) // it makes this log the longest
			time.Sleep(long.outage)
			c.Heal()
			c.Cut(1, 2)
			c.Cut(2, 1)
			if err := c.Node(0).TransferLeadership(limit(t, time.Minute), name(1)); err != nil {
				t.Errorf("the second transfer, after an outage of %v: %v", long.outage, err)
			}
		})
	}
}

// A member is back, and the leader reaches it. The others have dialled it in vain for longer, and
// pause. Their votes must not be lost for that.
func TestTransferToAMemberThatHasJustComeBack(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		const leader, back = 0, 4
		c.Crash(back)
		time.Sleep(1300 * time.Millisecond) // the longest pause has just begun
		c.Crash(leader)
		c.Restart(leader) // its pauses are short again
		c.TransferLeadership(leader)
		c.Restart(back)
		<-c.Node(back).Ready()
		until(t, "the leader reaches it", func() bool { return memberOf(t, c, back).Up })
		time.Sleep(5 * tick) // it answers a heartbeat
		if err := c.Node(leader).TransferLeadership(limit(t, time.Minute), name(back)); err != nil {
			t.Error(err)
		}
	})
}

// The closing leader hears of its successor, but cannot reach it. It has nothing more to wait for.
func TestCloseDoesNotWaitForASuccessorThatItCannotReach(t *testing.T) {
	for after := time.Duration(0); after < 8*time.Millisecond; after += time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			c := testcluster.New(t, 3)
			leader := c.Leader()
			c.Delay(testcluster.Everyone, testcluster.Everyone, time.Millisecond, 0)
			time.Sleep(100 * time.Millisecond)
			drop := time.AfterFunc(after, func() { c.Drop(leader, testcluster.Everyone, 1) })
			defer drop.Stop()
			defer c.Crash(leader)
			begun := time.Now()
			if err := c.Node(leader).Close(); err != nil || time.Since(begun) >= 2*time.Second {
				t.Errorf("connections break after %v: Close takes %v, and returns %v", after, time.Since(begun), err)
			}
		})
	}
}
