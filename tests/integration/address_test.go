package integration_test

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// addElsewhere removes member i, and adds its name again with another address.
func addElsewhere(t *testing.T, c *testcluster.Cluster, i int) (addr string) {
	t.Helper()
	n := c.Node(c.Leader())
	if err := n.RemoveMember(limit(t, time.Minute), name(i)); err != nil {
		t.Fatal(err)
	}
	c.LoseDisk(i)
	addr = clusterhooks.Of(c).Move(i)
	if err := n.AddMember(limit(t, time.Minute), name(i), addr); err != nil {
		t.Fatal(err)
	}
	c.Restart(i)
	return addr
}

// reaches waits until member i reaches another one, which must be at addr.
func reaches(t *testing.T, c *testcluster.Cluster, i, other int, addr string) {
	t.Helper()
	until(t, name(i)+" reaches "+addr, func() bool {
		members, err := c.Node(i).Members(limit(t, time.Second))
		return err == nil && len(members) > other && members[other].Up && members[other].PeerAddress == addr
	})
}

// certifiedOrNot runs a test without certificates, and with them.
func certifiedOrNot(t *testing.T, size int, test func(t *testing.T, c *testcluster.Cluster)) {
	t.Helper()
	t.Run("no certificates", func(t *testing.T) { bubble(t, size, test) })
	t.Run("certificates", func(t *testing.T) { bubble(t, size, test, clustertest.WithPeerCertificates()) })
}

// The members that run need no restart, although their configuration has the old address.
func TestNameComesBackAtAnotherAddress(t *testing.T) {
	snapshotSizes(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		addr := addElsewhere(t, c, 2)
		reaches(t, c, 0, 2, addr)
		reaches(t, c, 1, 2, addr)
		votes(t, c, 3)
	})
}

// A member that was cut off meanwhile can get the log only from the new address.
func TestLeaderCameBackAtAnotherAddress(t *testing.T) {
	snapshotSizes(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.Isolate(1)
		addr := addElsewhere(t, c, 2)
		votes(t, c, 5)
		c.TransferLeadership(2)
		churn(t, c.ClientOn(2), 50)
		c.Heal()
		reaches(t, c, 1, 2, addr)
	})
}

// A member was added and has moved since. The log keeps its first address, which must not
// win: not at a member that reads that entry late, and not after a replacement.
func TestMovedMemberIsNotSoughtWhereItWasAdded(t *testing.T) {
	snapshotSizes(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.Crash(1)
		added := c.Add()
		votes(t, c, 4)
		c.Crash(added)
		addr := clusterhooks.Of(c).Move(added)
		c.Crash(0)
		c.Crash(2)
		for _, i := range []int{0, 2, added, 1} {
			clusterhooks.Of(c).Configure(i, 0, 1, 2, added)
			c.Restart(i)
			time.Sleep(time.Second)
		}
		reaches(t, c, 1, added, addr)

		c.LoseDisk(added)
		replace(t, c, 0, added)
		c.Restart(added)
		for i := range 3 {
			reaches(t, c, i, added, addr)
		}
	})
}

// A member has moved, and is added again at its first address. A follower applies the removal
// and the addition in one turn. Its rosters before and after look like a replacement.
func TestNameComesBackAtItsFirstAddress(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const slow = 1
		added := c.Add()
		votes(t, c, 4)
		first := "mem://" + name(added)
		c.Crash(added)
		clusterhooks.Of(c).Move(added)
		c.Crash(slow)
		clusterhooks.Of(c).Configure(slow, 0, 1, 2, added)
		c.Restart(slow)
		<-c.Node(slow).Ready()
		c.TransferLeadership(0)
		n := c.Node(0)
		if err := n.ReplaceMember(limit(t, time.Minute), name(added)); err != nil { // so two are a majority
			t.Fatal(err)
		}

		c.HangDisk(slow)
		if err := errors.Join(n.RemoveMember(limit(t, time.Minute), name(added)), n.AddMember(limit(t, time.Minute), name(added), first)); err != nil {
			t.Fatal(err)
		}
		c.MendDisk(slow)
		members, err := c.Node(slow).Members(limit(t, time.Minute))
		if err != nil || members[added].PeerAddress != first {
			t.Errorf("members: %+v, %v", members, err)
		}
	})
}

// A member has moved and was replaced. One that missed the replacement first hears of it from
// a peer that still has the old address. It must not keep that address when all know the new one.
func TestOutdatedAddressFromPeerDoesNotStay(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		const away, outdated, moved = 1, 3, 4
		reconfigure := func(i int) {
			if i != moved {
				c.Crash(i)
			}
			clusterhooks.Of(c).Configure(i, 0, 1, 2, 3, 4)
			c.Restart(i)
			time.Sleep(time.Second)
		}
		c.Crash(moved)
		addr := clusterhooks.Of(c).Move(moved)
		for _, i := range []int{moved, 0, away, 2} {
			reconfigure(i)
		}
		c.TransferLeadership(0)
		c.Isolate(away)
		c.LoseDisk(moved)
		if err := c.Node(0).ReplaceMember(limit(t, time.Minute), name(moved)); err != nil {
			t.Fatal(err)
		}
		c.Restart(moved)
		votes(t, c, 5)
		c.TransferLeadership(moved)

		c.Crash(outdated)
		c.Heal()
		c.Partition([]int{away, outdated}, []int{0, 2, moved})
		c.Restart(outdated)
		time.Sleep(3 * time.Second)
		c.Heal()
		reconfigure(outdated)
		time.Sleep(5 * time.Second)
		members, err := c.Node(away).Members(limit(t, time.Second))
		if err != nil || members[moved].PeerAddress != addr {
			t.Errorf("members: %+v, %v", members, err)
		}
	})
}

// A member that was not ready meanwhile has read its configuration before the change, too.
func TestNameComesBackElsewhereWhileAMemberStarts(t *testing.T) {
	snapshotSizes(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.Crash(1)
		c.Isolate(1)
		c.Restart(1)
		addr := addElsewhere(t, c, 2)
		votes(t, c, 5)
		c.TransferLeadership(2)
		churn(t, c.ClientOn(2), 50)
		c.Heal()
		reaches(t, c, 1, 2, addr)
	})
}

// addElsewhereDuringStart is addElsewhere while member slow is connected, but not ready.
func addElsewhereDuringStart(t *testing.T, c *testcluster.Cluster, slow, i int) (addr string) {
	t.Helper()
	c.Crash(slow)
	churn(t, c.ClientOn(0), 5)
	c.DelayDisk(slow, 2*time.Second, 0)
	c.Restart(slow)
	time.Sleep(1200 * time.Millisecond) // all have greeted it
	addr = addElsewhere(t, c, i)
	c.MendDisk(slow)
	return addr
}

// No other peer greets the slow member again. So only the new member tells it the address.
func TestNameComesBackElsewhereWhileAMemberCatchesUp(t *testing.T) {
	for range testsize.Pick(1, 100) { // with several processors, its first hello may race with its start
		certifiedOrNot(t, 5, func(t *testing.T, c *testcluster.Cluster) {
			c.TransferLeadership(0)
			reaches(t, c, 1, 2, addElsewhereDuringStart(t, c, 1, 2))
		})
	}
}

// The place was empty when the slow member stopped.
func TestEmptyPlaceComesBackElsewhereWhileAMemberCatchesUp(t *testing.T) {
	certifiedOrNot(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.LoseDisk(2)
		replace(t, c, 0, 2)
		churn(t, c.ClientOn(1), 5) // its disk has the replacement
		reaches(t, c, 1, 2, addElsewhereDuringStart(t, c, 1, 2))
	})
}

// A name was added again and has moved since. A member that missed both has the right address.
func TestNameComesBackAndMovesWhileAMemberIsDown(t *testing.T) {
	snapshotSizes(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.Crash(1)
		addElsewhere(t, c, 2)
		votes(t, c, 5)
		c.Crash(2)
		addr := clusterhooks.Of(c).Move(2)
		for _, i := range []int{0, 3, 4} {
			c.Crash(i)
		}
		for _, i := range []int{0, 3, 4, 2, 1} {
			clusterhooks.Of(c).Configure(i, 0, 1, 2, 3, 4)
			c.Restart(i)
			time.Sleep(time.Second)
		}
		reaches(t, c, 1, 2, addr)
	})
}

// A member was replaced and has moved. One that missed both starts with the right address.
// A peer with the old one is the first and the last to talk to it.
func TestOutdatedPeerDoesNotOverruleTheConfiguration(t *testing.T) {
	costly(t)
	certifiedOrNot(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		const away, moved, outdated = 1, 2, 4
		c.TransferLeadership(0)
		c.Crash(away)
		c.LoseDisk(moved)
		replace(t, c, 0, moved)
		clusterhooks.Of(c).Move(moved)
		c.Restart(moved)
		for _, i := range []int{0, 3} {
			c.Crash(i)
			clusterhooks.Of(c).Configure(i, 0, 1, 2, 3, 4)
			c.Restart(i)
			<-c.Node(i).Ready()
		}
		c.TransferLeadership(0)
		votes(t, c, 5)
		c.TransferLeadership(moved)

		clusterhooks.Of(c).Configure(away, 0, 1, 2, 3, 4)
		c.Partition([]int{away, outdated}, []int{0, moved, 3})
		c.Restart(away)
		time.Sleep(3 * time.Second)
		c.Heal()
		for _, i := range []int{0, moved, 3} {
			c.Delay(i, away, time.Millisecond, 0)
		}
		for range 70 {
			c.Crash(outdated)
			c.Restart(outdated)
			time.Sleep(30 * time.Millisecond)
		}
		c.Crash(outdated)
		select {
		case <-c.Node(away).Ready():
		case <-time.After(10 * time.Second):
			t.Fatal("it does not find the leader")
		}
	})
}

// addAndMove adds a fourth member and moves it. All members restart with its new address.
func addAndMove(t *testing.T, c *testcluster.Cluster) (moved int, addr string) {
	t.Helper()
	moved = c.Add()
	votes(t, c, 4)
	for i := range 4 {
		c.Crash(i)
	}
	addr = clusterhooks.Of(c).Move(moved)
	for i := range 4 {
		clusterhooks.Of(c).Configure(i, 0, 1, 2, moved)
		c.Restart(i)
	}
	c.TransferLeadership(0)
	time.Sleep(time.Second)
	return moved, addr
}

// A member becomes ready while a peer has told it of more changes than it has read. A peer
// tells where a moved member is now, the log where it was added. That is no new address.
func TestMemberThatStartsDuringAChangeFindsAMovedMember(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const slow = 1
		moved, addr := addAndMove(t, c)
		c.Crash(slow)
		c.DelayDisk(slow, 150*time.Millisecond, 0)
		c.Restart(slow)
		until(t, "it meets the leader", func() bool {
			leader, _ := c.Node(slow).Leader()
			return leader != ""
		})
		time.Sleep(50 * time.Millisecond)
		c.Add()
		<-c.Node(slow).Ready()
		c.MendDisk(slow)
		votes(t, c, 5)

		c.LoseDisk(moved)
		replace(t, c, 0, moved)
		c.Restart(moved)
		reaches(t, c, slow, moved, addr)
	})
}

// A new member does not tell of empty places. That must not look like a removal, after which
// the address in the log would count.
func TestNewcomerDoesNotHideThePlaceOfAMovedMember(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const slow = 1
		moved, addr := addAndMove(t, c)
		c.LoseDisk(moved)
		replace(t, c, 0, moved)
		c.DelayDisk(slow, 50*time.Millisecond, 0) // the new member is faster than its log
		<-c.Node(c.Add()).Ready()
		c.MendDisk(slow)
		c.Restart(moved)
		votes(t, c, 5)
		reaches(t, c, slow, moved, addr)
	})
}

// A moved member was replaced, and leads. One that has the right address was cut off meanwhile.
// A peer with the old address talks to it last.
func TestOutdatedPeerDoesNotMisleadAMemberThatWasCutOff(t *testing.T) {
	certifiedOrNot(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		const away, moved, outdated = 1, 2, 4
		c.Crash(moved)
		addr := clusterhooks.Of(c).Move(moved)
		for _, i := range []int{moved, 0, 3, away} {
			if i != moved {
				c.Crash(i)
			}
			clusterhooks.Of(c).Configure(i, 0, 1, 2, 3, 4)
			c.Restart(i)
		}
		c.TransferLeadership(0)
		reaches(t, c, away, moved, addr)
		c.Isolate(away)
		c.LoseDisk(moved)
		replace(t, c, 0, moved)
		c.Restart(moved)
		votes(t, c, 5)
		c.TransferLeadership(moved)

		greet := func() {
			c.Crash(outdated)
			c.Restart(outdated)
		}
		c.Heal()
		c.Cut(away, moved)
		c.Cut(moved, away)
		time.Sleep(1500 * time.Millisecond) // the others have greeted it
		greet()
		time.Sleep(5500 * time.Millisecond) // its dial to the right address has timed out
		c.Heal()
		until(t, "it hears the leader", func() bool {
			leader, _ := c.Node(away).Leader()
			return leader == name(moved)
		})
		greet()
		time.Sleep(100 * time.Millisecond)
		c.Crash(outdated)
		if _, err := c.Node(away).Members(limit(t, 3*time.Second)); err != nil {
			t.Fatalf("it does not find the leader: %v", err)
		}
	})
}

// A member is removed while a list is on its way. The list may still have it, but then with its address.
func TestListHasTheAddressOfAMemberThatIsRemovedMeanwhile(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		follower := (leader + 1) % 3
		c.Delay(leader, follower, 10*time.Millisecond, 0)
		for after := time.Duration(0); after < 30*time.Millisecond; after += 3 * time.Millisecond {
			if err := c.Node(follower).AddMember(t.Context(), "x", "somewhere"); err != nil {
				t.Fatal(err)
			}
			removed := make(chan error)
			go func() {
				time.Sleep(after)
				removed <- c.Node(leader).RemoveMember(t.Context(), "x")
			}()
			members, err := c.Node(follower).Members(t.Context())
			if err = errors.Join(err, <-removed); err != nil {
				t.Fatal(err)
			}
			if last := members[len(members)-1]; last.Name == "x" && last.PeerAddress != "somewhere" {
				t.Errorf("with a removal after %v, the list has %+v", after, last)
			}
		}
	})
}

// Open asks the others about a list that the disk does not know. A goroutine that waits for a
// mutex meanwhile would stop the bubble's time, and the answer would never come.
func TestClusterCanBeUsedWhileARestartWaits(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		var beside sync.WaitGroup
		restartSlowly(t, c, &beside)
		beside.Go(func() { c.Crash(1) }) // it waits for the start
		c.Leader()
		beside.Wait()
	})
}

// A restart that waits for LoseDisk must not get the disk that is being lost.
func TestRestartBehindLoseDiskGetsAnEmptyDisk(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		var beside sync.WaitGroup
		restartSlowly(t, c, &beside)
		beside.Go(func() { c.LoseDisk(1) })
		synctest.Wait()
		c.Restart(1)
		beside.Wait()
		select {
		case <-c.Node(1).Ready():
			t.Error("the member serves on its old disk")
		case <-c.Node(1).Done():
		}
	})
}

// restartSlowly begins a restart of member 1 that waits for the answers of the others.
func restartSlowly(t *testing.T, c *testcluster.Cluster, beside *sync.WaitGroup) {
	t.Helper()
	c.TransferLeadership(0)
	c.Crash(1)
	added := c.Add()
	votes(t, c, 4)
	clusterhooks.Of(c).Configure(1, 0, 2, added)
	for _, peer := range []int{0, 2, added} {
		c.Delay(peer, 1, time.Millisecond, 0)
	}
	beside.Go(func() { c.Restart(1) })
	synctest.Wait()
}
