package integration_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// names lists the members that a node knows.
func memberList(t *testing.T, n *raftlock.Node) (names []string, voters int) {
	t.Helper()
	members, err := n.Members(t.Context())
	if err != nil {
		t.Fatalf("members: %v", err)
	}
	for _, m := range members {
		names = append(names, m.Name)
		if m.Voter {
			voters++
		}
	}
	return names, voters
}

func TestRemoveMember(t *testing.T) {
	for _, which := range []string{"follower", "leader"} {
		for _, asked := range []string{"leader", "follower"} {
			t.Run(which+" by "+asked, func(t *testing.T) {
				bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
					lead := c.Leader()
					gone := map[string]int{"follower": (lead + 1) % 3, "leader": lead}[which]
					at := map[string]int{"leader": lead, "follower": (lead + 2) % 3}[asked]
					held := hold(t, c.Client(), "lock", "owner")
					if err := c.Node(at).RemoveMember(limit(t, time.Minute), name(gone)); err != nil {
						t.Fatal(err)
					}
					n := c.Node(gone)
					select {
					case <-n.Done():
					case <-time.After(5 * time.Second):
						t.Fatal("the removed member goes on")
					}
					if !errors.Is(n.Err(), raftlock.ErrRemoved) {
						t.Errorf("it has ended with %v", n.Err())
					}
					if log := clusterhooks.Of(c).LogText(); strings.Contains(log, "level=ERROR") || strings.Contains(log, "level=WARN") {
						t.Error("a healthy removal logs an error or a warning")
					}
					stays := c.Leader()
					if names, voters := memberList(t, c.Node(stays)); len(names) != 2 || voters != 2 {
						t.Errorf("left are %v, %d voters", names, voters)
					}
					give(t, c.ClientOn(stays), held)
					if err := c.Node(stays).RemoveMember(limit(t, time.Minute), name(gone)); !errors.Is(err, raftlock.ErrNoSuchMember) {
						t.Errorf("once more: %v", err)
					}
				})
			})
		}
	}
}

// The others dial the empty place at once, and reach the old member there.
func TestReplacingARunningMemberCausesNoWarning(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		lead, gone := c.Leader(), follower(c)
		c.Delay(gone, lead, tick, 0) // so it is greeted before its own hello is answered
		c.Delay(gone, 3-lead-gone, tick, 0)
		old := c.Node(gone)
		if err := c.Node(lead).ReplaceMember(limit(t, time.Minute), name(gone)); err != nil {
			t.Fatal(err)
		}
		if err := over(t, old); !errors.Is(err, raftlock.ErrRemoved) {
			t.Errorf("it has ended with %v", err)
		}
		if strings.Contains(clusterhooks.Of(c).LogText(), "level=WARN") {
			t.Error("a healthy replacement logs a warning")
		}
	})
}

// A member that was away when it was removed is told by the others, and its own
// log does not let it start after that either.
func TestRemovedWhileAway(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		lead := c.Leader()
		gone := (lead + 1) % 3
		c.Crash(gone)
		if err := c.Node(lead).RemoveMember(limit(t, time.Minute), name(gone)); err != nil {
			t.Fatal(err)
		}
		c.Restart(gone)
		n := c.Node(gone)
		select {
		case <-n.Done():
		case <-time.After(10 * time.Second):
			t.Fatal("the removed member goes on")
		}
		if !errors.Is(n.Err(), raftlock.ErrRemoved) {
			t.Errorf("it has ended with %v", n.Err())
		}
	})
}

// What would leave the cluster without a majority is refused, and changes nothing.
func TestRemoveRefused(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		if err := c.Node(0).RemoveMember(limit(t, time.Minute), "n1"); !errors.Is(err, raftlock.ErrChangeRefused) {
			t.Errorf("the last one: %v", err)
		}
		if names, voters := memberList(t, c.Node(0)); len(names) != 1 || voters != 1 {
			t.Errorf("a refused change has changed %v", names)
		}
	})
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		lead := c.Leader()
		down, other := (lead+1)%3, (lead+2)%3
		c.Crash(down)
		time.Sleep(time.Second) // until that is noticed
		for _, err := range []error{
			c.Node(lead).RemoveMember(limit(t, time.Minute), name(other)),
			c.Node(lead).RemoveMember(limit(t, time.Minute), name(lead)),
			c.Node(lead).ReplaceMember(limit(t, time.Minute), name(other)),
			c.Node(other).ReplaceMember(limit(t, time.Minute), name(other)),
		} {
			if !errors.Is(err, raftlock.ErrChangeRefused) || !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("one of the two that are up: %v", err)
			}
		}
		if err := c.Node(lead).AddMember(limit(t, time.Minute), name(other), "mem://elsewhere"); !errors.Is(err, raftlock.ErrMemberExists) {
			t.Errorf("add one that exists: %v", err)
		}
		if names, voters := memberList(t, c.Node(lead)); len(names) != 3 || voters != 3 {
			t.Errorf("refused changes have changed %v", names)
		}
		hold(t, c.Client(), "lock", "owner")
	})
}

// An unanswered change is taken up by the next leader.
func TestRemoveWhileLeaderCrashes(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Microsecond, tick / 2, tick} {
		bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
			lead := c.Leader()
			gone, at := (lead+1)%5, (lead+2)%5
			done := make(chan error, 1)
			go func() { done <- c.Node(at).RemoveMember(limit(t, time.Minute), name(gone)) }()
			if delay > 0 {
				time.Sleep(delay)
			} else {
				synctest.Wait()
			}
			c.Crash(lead)
			if err := <-done; err != nil {
				t.Errorf("after %v: %v", delay, err)
			}
			if names, voters := memberList(t, c.Node(at)); len(names) != 4 || voters != 4 {
				t.Errorf("left are %v", names)
			}
			c.Restart(lead)
		})
	}
}

// A leader that is cut off does not know for a while that it is replaced. It must not answer
// from the members that it knows.
func TestReplacedLeaderConfirmsNoChange(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		old := c.Leader()
		n := c.Node(old)
		if err := n.AddMember(limit(t, time.Minute), "x", "mem://x"); err != nil {
			t.Fatal(err)
		}
		c.SkewRate(old, -990_000) // so that it is the last to notice
		c.Isolate(old)
		if err := c.Node((old+1)%3).RemoveMember(limit(t, time.Minute), "x"); err != nil {
			t.Fatal(err)
		}
		if err := n.AddMember(limit(t, tick), "x", "mem://x"); err == nil {
			t.Error("AddMember has succeeded, and the cluster has no such member")
		}
		if err := n.TransferLeadership(limit(t, tick), name(old)); err == nil {
			t.Error("TransferLeadership has succeeded, and another member leads")
		}
		c.SkewRate(old, 0)
	})
}

// A member whose disk hangs answers heartbeats, and commits nothing. Without the healthy
// follower the cluster would stop, and could not take the removal back.
func TestRemoveRefusedWhileADiskHangs(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		lead := c.Leader()
		hung, healthy := (lead+1)%3, (lead+2)%3
		c.HangDisk(hung)
		held := hold(t, c.ClientOn(lead), "lock", "owner")
		time.Sleep(time.Second) // until that is noticed
		if err := c.Node(lead).RemoveMember(limit(t, time.Second), name(healthy)); !errors.Is(err, raftlock.ErrChangeRefused) {
			t.Fatalf("the removal: %v", err)
		}
		give(t, c.ClientOn(lead), held)
		c.MendDisk(hung)
		time.Sleep(time.Second)
		if err := c.Node(lead).RemoveMember(limit(t, time.Minute), name(healthy)); err != nil {
			t.Errorf("when the disk works again: %v", err)
		}
	})
}

// A leader that has just been started has not seen for how long that disk hangs.
func TestRestartedLeaderSeesAHangingDisk(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		first := c.Leader()
		hung, next := (first+1)%3, (first+2)%3
		c.HangDisk(hung)
		held := hold(t, c.ClientOn(first), "lock", "owner")
		time.Sleep(time.Second)
		c.Crash(next)
		c.Restart(next)
		<-c.Node(next).Ready()
		c.TransferLeadership(next)
		if err := c.Node(next).RemoveMember(limit(t, time.Second), name(first)); !errors.Is(err, raftlock.ErrChangeRefused) {
			t.Fatalf("the removal: %v", err)
		}
		give(t, c.ClientOn(next), held)
		c.MendDisk(hung)
	})
}

// Two members are to be removed, and each is the other's successor. Both removals wait for a
// slow disk. The two must not pass the leadership back and forth meanwhile.
func TestRemovalsOfTwoSuccessorsEnd(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		byID := []int{0, 1, 2, 3, 4} // among equals, the lowest id is the successor
		slices.SortFunc(byID, func(a, b int) int { return cmp.Compare(memberOf(t, c, a).NodeID, memberOf(t, c, b).NodeID) })
		gone, asked, slow, down := byID[:2], c.Node(byID[2]), byID[3], byID[4]
		c.TransferLeadership(gone[0])
		c.Crash(down)
		c.DelayDisk(byID[2], 2*tick, 0)
		c.DelayDisk(slow, 65*time.Millisecond, 0)
		time.Sleep(time.Second)
		var removals sync.WaitGroup
		for _, i := range gone {
			removals.Go(func() {
				err := asked.RemoveMember(limit(t, 10*time.Second), name(i))
				if err != nil && !errors.Is(err, raftlock.ErrChangeRefused) { // the slow member may count as behind
					t.Errorf("the removal of %s: %v", name(i), err)
				}
			})
			time.Sleep(time.Millisecond)
		}
		removals.Wait()
	})
}

// The leader's own removal lets others go first. Requests that keep coming must not starve it.
func TestLaterRemovalsDoNotStarveTheLeadersOwn(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const leader, asked = 0, 1
		c.TransferLeadership(leader)
		for i := range 3 {
			c.DelayDisk(i, tick, 0)
		}
		n := c.Node(asked)
		ctx, stop := context.WithCancel(t.Context())
		var others sync.WaitGroup
		defer others.Wait()
		defer stop()
		for _, place := range []string{"a", "b", "c"} {
			if err := n.AddMember(ctx, place, "mem://"+place); err != nil {
				t.Fatal(err)
			}
			others.Go(func() {
				for n.ReplaceMember(ctx, place) == nil {
				}
			})
		}
		time.Sleep(10 * tick)
		if err := n.RemoveMember(limit(t, 5*time.Second), name(leader)); err != nil {
			t.Error(err)
		}
	})
}

// A learner that has caught up gets its vote, even if some request always waits.
func TestRequestsDoNotStarveAPromotion(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for i := range 3 {
			c.DelayDisk(i, tick, 0)
		}
		n := c.Node(0)
		ctx, stop := context.WithCancel(t.Context())
		var others sync.WaitGroup
		defer others.Wait()
		defer stop()
		for _, place := range []string{"a", "b", "c", "d"} {
			others.Go(func() {
				for n.AddMember(ctx, place, "mem://"+place) == nil && n.RemoveMember(ctx, place) == nil {
				}
			})
		}
		c.Add()
		time.Sleep(2 * time.Second)
		if _, voters := memberList(t, n); voters != 4 {
			t.Errorf("%d members vote, want 4", voters)
		}
	})
}

func renewOverABrokenStream(t *testing.T, c *testcluster.Cluster, from, to int, taker, cl client.Client) {
	held := take(t, taker, &client.AcquireRequest{LockID: "lock", ClientID: "owner", TTL: time.Second})
	time.Sleep(time.Second - 8*tick)
	c.DelayDisk(from, 7*tick, 0)
	done := make(chan error, 1)
	go func() { done <- c.Node(from).TransferLeadership(limit(t, time.Minute), name(to)) }()
	time.Sleep(tick / 2)
	c.Drop(to, from, 1)
	time.AfterFunc(tick/10, c.Heal)
	_, err := cl.Renew(limit(t, time.Minute), &client.RenewRequest{LockID: "lock", ClientID: "owner", Version: held.Version, NewTTL: longTTL})
	if err := errors.Join(err, <-done); err != nil {
		t.Error(err)
	}
}

func renewInAStalledHandOver(t *testing.T, c *testcluster.Cluster, cl client.Client) {
	from := c.Leader()
	others := func(do func(int)) {
		for i := 2; i < 5; i++ {
			do((from + i) % 5)
		}
	}
	held := take(t, cl, &client.AcquireRequest{LockID: "lock", ClientID: "owner", TTL: time.Second})
	time.Sleep(time.Second - 2*tick)
	others(c.HangDisk)
	done := make(chan error, 1)
	go func() { done <- c.Node(from).TransferLeadership(limit(t, time.Minute), name((from+1)%5)) }()
	time.Sleep(tick)
	time.AfterFunc(6*time.Second, func() { others(c.MendDisk) })
	_, err := cl.Renew(limit(t, time.Minute), &client.RenewRequest{LockID: "lock", ClientID: "owner", Version: held.Version, NewTTL: longTTL})
	if err := errors.Join(err, <-done); err != nil {
		t.Error(err)
	}
}

// A request may be held up on a stream that breaks, and arrive long after its repeat.
func TestLateRequestUndoesNoRemoval(t *testing.T) {
	for _, after := range []time.Duration{10 * time.Millisecond, 12 * time.Millisecond} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			c.TransferLeadership(0)
			time.Sleep(time.Second)
			c.Delay(0, 1, 7*time.Millisecond, 0) // the request leaves after its read, at 12 ms
			c.Delay(2, 0, 5*time.Millisecond, 0)
			n, added := c.Node(1), make(chan error, 1)
			go func() { added <- n.AddMember(limit(t, time.Minute), "n4", "there") }()
			time.Sleep(after)
			c.Reorder(1, 0, 1, 5*time.Second)
			time.Sleep(3 * time.Millisecond)
			c.Heal()
			if err := errors.Join(<-added, n.RemoveMember(limit(t, time.Minute), "n4")); err != nil {
				t.Fatal(err)
			}
			time.Sleep(6 * time.Second)
			if names, _ := memberList(t, n); len(names) != 3 {
				t.Errorf("the members are %v", names)
			}
		}, testcluster.WithSeed(5))
	}
}

// In an idle cluster, no write has shown that a disk hangs. It may be the leader's own.
func TestIdleClusterRefusesARemovalWhileADiskHangs(t *testing.T) {
	for hung := range 2 {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			c.TransferLeadership(0)
			time.Sleep(time.Second)
			c.HangDisk(hung)
			time.Sleep(time.Second)
			if err := c.Node(1-hung).RemoveMember(limit(t, 5*time.Second), name(2)); !errors.Is(err, raftlock.ErrChangeRefused) {
				t.Fatalf("the removal while the disk of %s hangs: %v", name(hung), err)
			}
			hold(t, c.ClientOn(2), "lock", "owner")
		})
	}
}

// A member writes an entry, and then its disk hangs. The slower disks of the others have not
// committed that entry when the removal comes. It proves nothing about that member.
func TestEarlierWriteAllowsNoRemoval(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const leader, hung, gone = 0, 1, 2
		c.TransferLeadership(leader)
		c.DelayDisk(leader, 5*tick, 0)
		c.DelayDisk(gone, 5*tick, 0)
		time.Sleep(time.Second)
		n, acquired := c.Node(leader), make(chan error, 1)
		go func() {
			_, err := n.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "owner", TTL: time.Minute})
			acquired <- err
		}()
		time.Sleep(tick)
		c.HangDisk(hung)
		if err := n.RemoveMember(limit(t, 5*time.Second), name(gone)); !errors.Is(err, raftlock.ErrChangeRefused) {
			t.Fatalf("the removal: %v", err)
		}
		if err := <-acquired; err != nil {
			t.Error(err)
		}
		hold(t, c.ClientOn(leader), "b", "owner")
	})
}

// The leader's disk has just begun to hang, and one member hears only that leader. The three
// others can elect the next leader, but only if none of them is removed.
func TestLeaderWhoseDiskHangsRemovesNobody(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		const leader, cutOff, asked, gone = 0, 1, 2, 3
		c.TransferLeadership(leader)
		time.Sleep(time.Second)
		for i := asked; i < 5; i++ {
			c.Cut(i, cutOff)
			c.Cut(cutOff, i)
		}
		c.HangDisk(leader)
		if err := c.Node(asked).RemoveMember(limit(t, 10*time.Second), name(gone)); !errors.Is(err, raftlock.ErrChangeRefused) {
			t.Fatalf("the removal: %v", err)
		}
		hold(t, c.ClientOn(asked), "lock", "owner")
	})
}

// A removal has two steps. A caller that gives up between them must not hear that nothing was done.
func TestRemovalThatTimesOutHalfwayIsUnknown(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.Crash(2)
		time.Sleep(time.Second)
		c.DelayDisk(1, 50*time.Millisecond, 0)
		n, removed := c.Node(0), make(chan error, 1)
		ctx, giveUp := context.WithCancel(t.Context())
		defer giveUp()
		go func() { removed <- n.RemoveMember(ctx, name(2)) }()
		for i := range 8 { // one of them comes between the steps
			time.Sleep(20 * time.Millisecond)
			go func() { _ = n.AddMember(ctx, name(3+i), "there") }() // it may be given up
		}
		until(t, "the first step", func() bool {
			_, voters := memberList(t, n)
			return voters == 2
		})
		giveUp()
		if err := <-removed; !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the removal: %v", err)
		}
	})
}

// A removal that is given up halfway leaves a learner. It lacks few entries, but its disk
// hangs. With a vote, it would stop the cluster.
func TestLearnerWhoseDiskHangsGetsNoVote(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.HangDisk(2)
		c.Pause(2)
		time.Sleep(time.Second)
		c.DelayDisk(1, 50*time.Millisecond, 0)
		n := c.Node(0)
		err := n.RemoveMember(limit(t, 75*time.Millisecond), name(2))
		time.Sleep(time.Second)
		if names, voters := memberList(t, n); len(names) != 3 || voters != 2 {
			t.Fatalf("%d of %v vote after the removal: %v", voters, names, err)
		}
		if err := n.RemoveMember(limit(t, time.Minute), name(1)); err != nil {
			t.Fatal(err)
		}
		c.Resume(2)
		time.Sleep(time.Second)
		hold(t, n.Client(), "lock", "owner")
		c.MendDisk(2)
		votes(t, c, 2)
	})
}

// A command that arrives long after its repeat must not undo what its caller has done since.
func TestLateCommandUndoesNothing(t *testing.T) {
	enqueue := func(ctx context.Context, cl client.Client) error {
		_, err := cl.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: "a", ClientID: "you", Timeout: time.Minute})
		return err
	}
	cancel := func(ctx context.Context, cl client.Client) error {
		_, err := cl.CancelWait(ctx, &client.CancelWaitRequest{LockID: "a", ClientID: "you"})
		return err
	}
	for name, tc := range map[string]struct {
		late, then func(context.Context, client.Client) error
		waiters    int32
	}{"EnqueueWaiter": {enqueue, cancel, 0}, "CancelWait": {cancel, enqueue, 1}} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				c.TransferLeadership(0)
				time.Sleep(time.Second)
				ctx, cl, done := limit(t, time.Minute), c.Node(1).Client(), make(chan error, 1)
				_, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Minute})
				if err := errors.Join(err, enqueue(ctx, cl)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(10 * time.Millisecond)
				c.Reorder(1, 0, 1, 5*time.Second)
				go func() { done <- tc.late(ctx, cl) }()
				time.Sleep(time.Millisecond)
				c.Heal()
				if err := errors.Join(<-done, tc.then(ctx, cl)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(6 * time.Second)
				if info, err := cl.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"}); err != nil || info.WaiterCount != tc.waiters {
					t.Errorf("want %d waiters: %+v, %v", tc.waiters, info, err)
				}
			}, testcluster.WithSeed(5))
		})
	}
}

// A CancelWait is held up on a stream that never breaks, until its leader leads again.
func TestLateCommandAtALeaderThatLeadsAgain(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		time.Sleep(time.Second)
		ctx, cl, done := limit(t, time.Minute), c.Node(1).Client(), make(chan error, 1)
		enqueue := func() error {
			_, err := cl.EnqueueWaiter(ctx, &client.EnqueueWaiterRequest{LockID: "a", ClientID: "you", Timeout: time.Minute})
			return err
		}
		_, err := cl.Acquire(ctx, &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Minute})
		if err := errors.Join(err, enqueue()); err != nil {
			t.Fatal(err)
		}
		c.Delay(1, 0, 2*time.Second, 0)
		go func() {
			_, err := cl.CancelWait(ctx, &client.CancelWaitRequest{LockID: "a", ClientID: "you"})
			done <- err
		}()
		time.Sleep(time.Millisecond)
		c.TransferLeadership(2)
		if err := errors.Join(<-done, enqueue()); err != nil {
			t.Fatal(err)
		}
		c.TransferLeadership(0)
		c.Heal()
		time.Sleep(5 * time.Second)
		if info, err := cl.GetLockInfo(ctx, &client.GetLockInfoRequest{LockID: "a"}); err != nil || info.WaiterCount != 1 {
			t.Errorf("want 1 waiter: %+v, %v", info, err)
		}
	})
}

// A replacement comes between the two steps of a removal, and keeps the place. The removal
// must not say that the member is gone.
func TestRemovalThatAReplacementOvertakesIsNoSuccess(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		for i := range 3 {
			c.DelayDisk(i, 2*tick, 0)
		}
		n, removed := c.Node(0), make(chan error, 1)
		go func() { removed <- n.RemoveMember(t.Context(), name(2)) }()
		time.Sleep(time.Millisecond)
		replace(t, c, 0, 2)
		err := <-removed
		if names, _ := memberList(t, n); len(names) != 3 || !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Fatalf("the removal returns %v, and the members are %v", err, names)
		}
		err = n.RemoveMember(t.Context(), name(2))
		if names, _ := memberList(t, n); len(names) != 2 || err != nil {
			t.Errorf("its repeat returns %v, and the members are %v", err, names)
		}
	})
}

// gRPC sends no text that is not UTF-8. With such an address, no client could list the members.
func TestAddressThatIsNotUTF8IsRefused(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		if err := c.Node(0).AddMember(t.Context(), name(1), "host\xff:7101"); !errors.Is(err, client.ErrInvalidArgument) {
			t.Errorf("AddMember returns %v", err)
		}
	})
}

// A member asks for its own removal, and a replacement ends it first. It hears of that from
// its log, or from a peer that refuses it. Either way its name keeps a place.
func TestOwnRemovalThatAReplacementOvertakesIsNoSuccess(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			c.TransferLeadership(0)
			time.Sleep(time.Second)
			c.Delay(2, 0, 3*tick, 0) // the request is on its way from 30 ms to 60 ms
			n, removed := c.Node(2), make(chan error, 1)
			go func() { removed <- n.RemoveMember(t.Context(), name(2)) }()
			time.Sleep(4 * tick)
			if cutOff {
				c.Isolate(2)
			}
			replace(t, c, 0, 2)
			time.Sleep(time.Second)
			c.Heal()
			err := <-removed
			if names, _ := memberList(t, c.Node(0)); len(names) != 3 || !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("cut off %v: the removal returns %v, and the members are %v", cutOff, err, names)
			}
		})
	}
}

// The same, but a newcomer tells the member of its end. Until it has the log, a newcomer knows
// no empty place.
func TestOwnRemovalThatANewcomerReportsIsNoSuccess(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const lead, other, gone = 0, 1, 2
		c.TransferLeadership(lead)
		newcomer, newName, addr := clusterhooks.Of(c).Enter()
		if err := c.Node(lead).AddMember(t.Context(), newName, addr); err != nil {
			t.Fatal(err)
		}
		clusterhooks.Of(c).Configure(newcomer, lead)
		c.Delay(lead, newcomer, 2*tick, 0)
		c.Restart(newcomer)
		until(t, "its admission", func() bool { return memberOf(t, c, newcomer).NodeID != 0 })
		c.Crash(newcomer) // before it has joined
		time.Sleep(time.Second)
		c.Delay(gone, lead, 3*tick, 0) // the request is on its way from 30 ms to 60 ms
		n, removed := c.Node(gone), make(chan error, 1)
		go func() { removed <- n.RemoveMember(t.Context(), name(gone)) }()
		time.Sleep(4 * tick)
		for _, i := range []int{lead, other} {
			c.Cut(gone, i)
			c.Cut(i, gone)
		}
		replace(t, c, lead, gone)
		c.HangDisk(newcomer)
		c.Restart(newcomer)
		if err := over(t, n); !errors.Is(err, raftlock.ErrRemoved) {
			t.Errorf("the member has ended with %v", err)
		}
		err := <-removed
		if names, _ := memberList(t, c.Node(lead)); len(names) != 4 || !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("the removal returns %v, and the members are %v", err, names)
		}
	})
}

// The leader is lost after some seconds. The repeat gets only the rest of RequestTimeout.
func TestChangeEndsWithTheRequestTimeout(t *testing.T) {
	const requestTimeout = 30 * time.Second
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		time.Sleep(time.Second)
		c.HangDisk(1)
		c.HangDisk(2)
		time.AfterFunc(2*time.Second, func() { c.Isolate(1) })
		begun := time.Now()
		if err := c.Node(1).AddMember(t.Context(), "x", "there"); !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("AddMember returns %v", err)
		}
		within(t, "its time", time.Since(begun), requestTimeout, requestTimeout+tick)
	})
}

// A removal is under way, and takes the place first. The replacement must not say that the
// member can come back, also if that member has asked itself.
func TestReplacementThatARemovalOvertakesIsNoSuccess(t *testing.T) {
	for _, at := range []int{0, 2} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			c.TransferLeadership(0)
			for i := range 3 {
				c.DelayDisk(i, 2*tick, 0)
			}
			n, removed := c.Node(0), make(chan error, 1)
			go func() { removed <- n.RemoveMember(t.Context(), name(2)) }()
			until(t, "the first step of the removal", func() bool { return !memberOf(t, c, 2).Voter })
			err := c.Node(at).ReplaceMember(limit(t, time.Minute), name(2))
			if names, _ := memberList(t, n); len(names) != 2 || !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("the replacement at %s returns %v, and the members are %v", name(at), err, names)
			}
			if err := <-removed; err != nil {
				t.Error(err)
			}
		})
	}
}

// addUnanswered has member 1 add the name "new". Member 0 makes the place, and its answer is lost.
func addUnanswered(t *testing.T, c *testcluster.Cluster) <-chan error {
	t.Helper()
	c.TransferLeadership(0)
	c.Delay(1, 0, 2*tick, 0)
	n, added := c.Node(1), make(chan error, 1)
	go func() { added <- n.AddMember(limit(t, time.Minute), "new", "here:1") }()
	time.Sleep(3 * tick) // it has read, and its request is on the way
	c.Cut(0, 1)
	until(t, "the addition", func() bool {
		names, _ := memberList(t, c.Node(0))
		return len(names) == 4
	})
	return added
}

// The answer to an addition is lost. Before the repeat, the name is removed and added elsewhere.
func TestAdditionThatIsOvertakenIsNoRefusal(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		added := addUnanswered(t, c)
		ctx := limit(t, time.Minute)
		if err := errors.Join(c.Node(0).RemoveMember(ctx, "new"), c.Node(0).AddMember(ctx, "new", "there:1")); err != nil {
			t.Fatal(err)
		}
		c.Heal()
		if err := <-added; !errors.Is(err, client.ErrOutcomeUnknown) || errors.Is(err, raftlock.ErrMemberExists) {
			t.Errorf("the addition was made, and the call says: %v", err)
		}
	})
}

func TestUnansweredAdditionUndoesNoRemoval(t *testing.T) {
	for _, test := range []struct {
		removed string
		want    error
		members []string
	}{
		{"new", client.ErrOutcomeUnknown, []string{"n1", "n2", "n3"}},
		{"other", nil, []string{"n1", "n2", "n3", "new"}},
	} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			added := addUnanswered(t, c)
			n, ctx := c.Node(0), limit(t, time.Minute)
			if err := errors.Join(n.AddMember(ctx, test.removed, "here:1"), n.RemoveMember(ctx, test.removed)); err != nil {
				t.Fatal(err)
			}
			c.Heal()
			err := <-added
			if names, _ := memberList(t, n); !errors.Is(err, test.want) || !slices.Equal(names, test.members) {
				t.Errorf("%q was removed: the members are %v, and the addition says: %v", test.removed, names, err)
			}
		})
	}
}

// No answer reaches a removed member. So a grant for its waiter must not keep its TTL.
func TestWaiterOfARemovedMemberBlocksNoLock(t *testing.T) {
	const leader, removed = 0, 1
	for _, delay := range []time.Duration{0, 5 * time.Millisecond} {
		bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
			c.TransferLeadership(leader)
			cl := c.ClientOn(leader)
			held := hold(t, cl, "a", "holder")
			done := waiting(t.Context(), c.Node(removed).Client(), client.AcquireRequest{LockID: "a", ClientID: "waiter", TTL: time.Minute})
			c.Delay(leader, removed, delay, 0)
			if err := c.Node(leader).RemoveMember(t.Context(), name(removed)); err != nil {
				t.Fatal(err)
			}
			give(t, cl, held)
			got := ended(t, done, 10*time.Second)
			time.Sleep(3 * time.Second)
			if owner := look(t, cl, "a").OwnerID; got.Err != nil && owner != "" {
				t.Errorf("%q holds the lock, but its call has ended with: %v", owner, got.Err)
			}
		})
	}
}

// A try of a removed member may be at the leader already, and be applied after the removal.
func TestTryOfARemovedMemberBlocksNoLock(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const leader, removed = 0, 1
		c.TransferLeadership(leader)
		c.Delay(testcluster.Everyone, testcluster.Everyone, 2*time.Millisecond, 0)
		cl := c.Node(removed).Client()
		var tries sync.WaitGroup
		errs := make([]error, 40)
		for i := range errs {
			tries.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				_, errs[i] = cl.Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "me", TTL: time.Minute})
			})
		}
		if err := c.Node(leader).RemoveMember(t.Context(), name(removed)); err != nil {
			t.Error(err)
		}
		tries.Wait()
		c.Heal()
		time.Sleep(3 * time.Second)
		for i, ended := range errs {
			info, err := c.Node(leader).Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: fmt.Sprint(i)})
			if held := err == nil && info.OwnerID != ""; held != (ended == nil) {
				t.Errorf("lock %d is held: %t, but its call has ended with: %v", i, held, ended)
			}
		}
	})
}

// A waiter gets its lock just before its member is removed. That member can neither confirm the
// grant nor release it. So Hold must not say that nothing was proposed.
func TestHoldAtARemovedMemberAdmitsItsGrant(t *testing.T) {
	const ttl, waitThatNeedsARead = 4 * time.Second, 20 * time.Second // because the clocks may have drifted
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const leader, removed = 0, 1
		c.TransferLeadership(leader)
		cl := c.Node(leader).Client()
		first := make([]*client.Lock, 20)
		for i := range first {
			first[i] = hold(t, cl, fmt.Sprint(i), "first")
		}
		c.Delay(testcluster.Everyone, testcluster.Everyone, 2*time.Millisecond, 0)
		var calls sync.WaitGroup
		errs := make([]error, len(first))
		for i, l := range first {
			calls.Go(func() {
				errs[i] = client.Do(t.Context(), c.Node(removed).Client(), l.LockID, noWork, client.WithTTL(ttl))
			})
			calls.Go(func() {
				time.Sleep(waitThatNeedsARead + time.Duration(i)*time.Millisecond)
				if _, err := cl.Release(t.Context(), releaseOf(l)); err != nil {
					t.Error(err)
				}
			})
		}
		time.Sleep(waitThatNeedsARead)
		if err := c.Node(leader).RemoveMember(t.Context(), name(removed)); err != nil {
			t.Error(err)
		}
		calls.Wait()
		time.Sleep(3 * time.Second)
		left := 0
		for i, err := range errs {
			if look(t, cl, first[i].LockID).OwnerID == "" || err == nil {
				continue
			}
			left++
			if !errors.Is(err, client.ErrOutcomeUnknown) {
				t.Errorf("lock %d is held, but its call has ended with: %v", i, err)
			}
		}
		if left == 0 {
			t.Error("no failed call has left a grant behind, so this test shows nothing")
		}
	})
}

// The member that goes may never confirm a read that is under way. The last voter needs nobody.
func TestLastVoterServesTheReadsThatWait(t *testing.T) {
	for after := tick / 2; after < 5*tick; after += tick {
		bubble(t, 2, func(t *testing.T, c *testcluster.Cluster) {
			leader := c.Leader()
			node := c.Node(leader)
			c.Delay(testcluster.Everyone, testcluster.Everyone, tick/2, 0)
			removed := make(chan error, 1)
			go func() { removed <- node.RemoveMember(limit(t, time.Minute), name(1-leader)) }()
			time.Sleep(after)
			begun := time.Now()
			_, err := node.Members(limit(t, time.Minute))
			if took := time.Since(begun); err != nil || took > 5*tick {
				t.Errorf("a read %v after the request took %v: %v", after, took, err)
			}
			if err := <-removed; err != nil {
				t.Error(err)
			}
		})
	}
}

// Members come, go, crash, lose their disks and their leader in any order, as
// long as a majority is left, with clients at work all the while. New's cleanup
// compares the tables and the members at the end.
func TestChangesAtRandom(t *testing.T) {
	costly(t)
	seeds := testsize.Rand(t)
	for range testsize.Pick(testsize.Less(1, 2), 8) {
		seed := seeds.Uint64()
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				newGardener(t, c, seed).work(testsize.Pick(testsize.Raced(25, 40), 120))
			}, smallSnapshots())
		})
	}
}

// gardener changes a cluster as an operator would, in bad times.
type gardener struct {
	t       *testing.T
	c       *testcluster.Cluster
	dice    *rand.Rand
	traffic *traffic
	members []int // those that belong to the cluster
	down    int   // one of them, or −1
	empty   bool  // that one has lost its disk, and nobody can tell it when it is removed
	removed []int
	added   int
}

func newGardener(t *testing.T, c *testcluster.Cluster, seed uint64) *gardener {
	return &gardener{
		t: t, c: c, dice: rand.New(rand.NewPCG(seed, 0)), traffic: startTraffic(t, c.ClientOn(0), c.ClientOn(1), c.ClientOn(2)),
		members: []int{0, 1, 2}, down: -1,
	}
}

func (g *gardener) work(steps int) {
	for range steps {
		time.Sleep(time.Duration(g.dice.Int64N(int64(300 * time.Millisecond))))
		g.step()
		g.traffic.flows(g.t, 5)
	}
	g.mend()
	g.traffic.flows(g.t, 50)
	g.traffic.stop(g.t)
	for _, i := range g.removed {
		g.c.Restart(i)
		if err := over(g.t, g.c.Node(i)); !errors.Is(err, raftlock.ErrRemoved) {
			g.t.Errorf("removed member %d has ended with %v", i, err)
		}
	}
}

func (g *gardener) step() {
	which := g.members[g.dice.IntN(len(g.members))]
	switch g.dice.IntN(8) {
	case 0:
		if len(g.members) < 6 && g.added < 6 {
			g.added++
			g.members = append(g.members, g.c.Add())
		}
	case 1:
		if len(g.members) > 3 && which != 0 { // one must be left whom those that were removed know
			g.remove(which)
		}
	case 2, 3:
		if g.down < 0 {
			g.c.Crash(which)
			g.down = which
		}
	case 4:
		if g.down < 0 {
			g.c.LoseDisk(which)
			g.down, g.empty = which, true
			g.replace(which)
		}
	case 5, 6:
		g.up()
	case 7:
		g.change(fmt.Sprint("let ", name(which), " lead"), func(n *raftlock.Node) error {
			return n.TransferLeadership(limit(g.t, time.Minute), name(which))
		})
	}
}

// change makes a change at any member; one that is refused for want of others is
// none.
func (g *gardener) change(what string, do func(n *raftlock.Node) error) bool {
	g.t.Helper()
	at := g.members[g.dice.IntN(len(g.members))]
	if at == g.down {
		at = g.c.Leader()
	}
	err := do(g.c.Node(at))
	if err != nil && !errors.Is(err, raftlock.ErrChangeRefused) {
		g.t.Fatalf("%s, asked at %s: %v", what, name(at), err)
	}
	g.t.Logf("%s: %v", what, err)
	return err == nil
}

func (g *gardener) remove(which int) {
	if !g.change("remove "+name(which), func(n *raftlock.Node) error { return n.RemoveMember(limit(g.t, time.Minute), name(which)) }) {
		return
	}
	g.members = slices.DeleteFunc(g.members, func(i int) bool { return i == which })
	away := which == g.down
	if away {
		g.down = -1
	} else if err := over(g.t, g.c.Node(which)); !errors.Is(err, raftlock.ErrRemoved) {
		g.t.Fatalf("removed member %d has ended with %v", which, err)
	}
	if away && !g.empty { // it was never told
		g.removed = append(g.removed, which)
	}
	g.empty = g.empty && !away
}

// replace makes a member's place free; until that can be done it is refused.
func (g *gardener) replace(which int) {
	until(g.t, "that it is replaced", func() bool {
		return g.change("replace "+name(which), func(n *raftlock.Node) error { return n.ReplaceMember(limit(g.t, time.Minute), name(which)) })
	})
}

// up brings the one that is down back; others may go down when it votes.
func (g *gardener) up() {
	if g.down < 0 {
		return
	}
	g.c.Restart(g.down)
	g.mendAll()
}

func (g *gardener) mend() {
	g.up()
	g.mendAll()
}

// mendAll waits until all members are ready and vote.
func (g *gardener) mendAll() {
	g.t.Helper()
	for _, i := range g.members {
		until(g.t, name(i)+" is ready", func() bool {
			select {
			case <-g.c.Node(i).Ready():
				return true
			default:
				return false
			}
		})
	}
	g.down, g.empty = -1, false
	votes(g.t, g.c, len(g.members))
}
