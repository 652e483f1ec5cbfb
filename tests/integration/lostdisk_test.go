package integration_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

// lives fails the test when a member has ended.
func lives(t *testing.T, c *testcluster.Cluster, members ...int) {
	t.Helper()
	for _, i := range members {
		select {
		case <-c.Node(i).Done():
			t.Fatalf("%s has ended: %v", name(i), c.Node(i).Err())
		default:
		}
	}
}

// A newcomer is given its place, and loses its disk again at once. It comes anew to a
// follower that is a little behind and asks the leader for the place, which is taken.
// That is an error of the newcomer, not of the follower.
func TestNewcomerThatLosesItsDiskAgainEndsNobodyElse(t *testing.T) {
	for _, after := range []time.Duration{4, 12, 20, 28} {
		t.Run(fmt.Sprint(after*time.Millisecond), func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				lead := c.Leader()
				lost, other := (lead+1)%3, (lead+2)%3
				c.LoseDisk(lost)
				replace(t, c, lead, lost)
				time.Sleep(time.Second)
				c.Delay(lead, other, 30*time.Millisecond, 0)
				c.Restart(lost)
				time.Sleep(after * time.Millisecond)
				c.LoseDisk(lost)
				c.Restart(lost)
				time.Sleep(2 * time.Second)
				c.Heal()
				time.Sleep(10 * time.Second)
				lives(t, c, lead, other)
			})
		})
	}
}

// A newcomer reaches only a member that has not heard of its place. That one cannot know
// better, and says so; the newcomer waits for the others.
func TestNewcomerBelievesNoMemberThatIsBehind(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		lead := c.Leader()
		lost, behind := (lead+1)%5, (lead+2)%5
		c.LoseDisk(lost)
		rest := []int{lead, (lead + 3) % 5, (lead + 4) % 5}
		c.Partition([]int{lost, behind}, rest)
		replace(t, c, lead, lost)
		c.Restart(lost)
		time.Sleep(time.Minute) // it has asked everybody
		lives(t, c, lost)
		c.Heal()
		<-c.Node(lost).Ready()
	})
}

// An emptied member hears that its disk is lost from a member that can ask a majority.
func TestEmptiedMemberIsToldByAMajority(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		lead := c.Leader()
		lost, down := (lead+1)%3, (lead+2)%3
		c.Crash(down)
		c.LoseDisk(lost)
		c.Restart(lost)
		time.Sleep(10 * time.Second)
		lives(t, c, lost)
		c.Restart(down)
		if err := over(t, c.Node(lost)); !errors.Is(err, raftlock.ErrDiskLost) {
			t.Errorf("it has ended with %v", err)
		}
	})
}

// No majority can confirm the loss. Health must still name the right member, or an operator
// empties the wrong directory.
func TestEmptiedMemberSaysWhoseDiskIsLost(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.Crash(1)
		c.LoseDisk(0)
		c.Restart(0)
		time.Sleep(20 * time.Second)
		health, _ := c.Node(0).Client().Health(t.Context(), &client.HealthRequest{})
		if want := "the peer knows this member with another disk"; !strings.Contains(health.Message, want) {
			t.Errorf("health says %q, want %q", health.Message, want)
		}
		c.Restart(1)
		_ = over(t, c.Node(0))
	})
}

// A replaced member still has the configuration of the first start, and a member that was
// added later leads. The replaced one restarts after its admission, before it has a
// snapshot. Its disk has no addresses yet, and it must answer the leader.
func TestNewcomerThatRestartsFindsALeaderThatItsConfigurationLacks(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		added := c.Add()
		votes(t, c, 4)
		c.TransferLeadership(added)
		c.LoseDisk(0)
		replace(t, c, added, 0)
		c.Cut(added, 0)
		clusterhooks.Of(c).Configure(0, 1, 2)
		c.Restart(0)
		time.Sleep(time.Second) // a follower has admitted it
		c.Crash(0)
		c.Heal()
		c.Restart(0)
		votes(t, c, 4)
	})
}

// A paused follower has the hello of a newcomer in its queue. The newcomer is admitted by
// another member, loses its disk, and is replaced. The old hello must not take the place.
func TestOldHelloTakesNoPlace(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		const paused, lead, lost = 0, 1, 4 // a newcomer asks in the order of the names
		c.TransferLeadership(lead)
		c.LoseDisk(lost)
		c.Pause(paused)
		replace(t, c, lead, lost)
		time.Sleep(time.Second)
		c.Restart(lost)
		<-c.Node(lost).Ready()
		time.Sleep(time.Second)
		c.LoseDisk(lost)
		replace(t, c, lead, lost)
		c.Resume(paused)
		time.Sleep(5 * time.Second)
		c.Restart(lost)
		time.Sleep(5 * time.Second)
		lives(t, c, lost)
		votes(t, c, 5)
	})
}

// A member that is behind knows of an empty place only from a peer. Its request to fill the
// place arrives late, when the newcomer has come by another way and was replaced.
func TestLateAdmissionTakesNoPlace(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.HangDisk(2)
		fresh, _, addr := clusterhooks.Of(c).Enter()
		if err := c.Node(0).AddMember(limit(t, time.Minute), name(fresh), addr); err != nil {
			t.Fatal(err)
		}
		c.Cut(1, 2) // the next handshake tells of the place
		time.Sleep(100 * time.Millisecond)
		c.Mend(1, 2)
		time.Sleep(2 * time.Second)

		c.Delay(2, 0, 5*time.Second, 0)
		clusterhooks.Of(c).Configure(fresh, 2) // at first it asks only the member that is behind
		c.Restart(fresh)
		time.Sleep(100 * time.Millisecond)
		c.Crash(fresh)
		clusterhooks.Of(c).Configure(fresh, 0, 1, 2)
		c.Restart(fresh)
		until(t, "that it has come", func() bool { return memberOf(t, c, fresh).Voter })
		c.MendDisk(2)
		if err := c.Node(0).ReplaceMember(limit(t, time.Minute), name(fresh)); err != nil {
			t.Fatal(err)
		}
		if err := over(t, c.Node(fresh)); !errors.Is(err, raftlock.ErrRemoved) {
			t.Fatal(err)
		}
		time.Sleep(6 * time.Second)
		if m := memberOf(t, c, fresh); m.NodeID != 0 {
			t.Fatalf("the member that was replaced has the place again: %+v", m)
		}
		c.Heal()
		c.LoseDisk(fresh)
		c.Restart(fresh)
		votes(t, c, 4)
	})
}

// A power cut takes from all members that a replacement is committed. Until they have a
// leader, none can say that the newcomer's disk is lost. They are a majority, so it waits.
func TestNewcomerWaitsForAMajorityThatHasNoLeaderYet(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.LoseDisk(2)
		c.DelayDisk(0, 5*time.Millisecond, 0)
		c.DelayDisk(1, 5*time.Millisecond, 0)
		replace(t, c, 0, 2)
		c.Crash(0)
		c.Crash(1)
		c.Cut(0, 1)
		for i := range 3 {
			c.Restart(i)
		}
		time.Sleep(5 * time.Second)
		lives(t, c, 2)
		c.Heal()
		votes(t, c, 3)
	})
}

// A member is replaced twice, and a follower is far behind. While it tries to admit the
// second newcomer, it applies the admission of the first. That does not make a disk lost.
func TestFollowerThatIsBehindEndsNoSecondNewcomer(t *testing.T) {
	bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
		const behind, lead, lost = 0, 1, 4
		c.TransferLeadership(lead)
		c.LoseDisk(lost)
		replace(t, c, lead, lost)
		time.Sleep(time.Second)
		c.Delay(lead, behind, 4*time.Second, 0)
		for _, other := range []int{lost, 2, 3} {
			c.Cut(other, behind) // or they would tell it
		}
		clusterhooks.Of(c).Configure(lost, lead)
		c.Restart(lost)
		time.Sleep(3 * time.Second)
		c.LoseDisk(lost)
		replace(t, c, lead, lost)
		for _, other := range []int{lead, 2, 3} {
			c.Cut(lost, other)
		}
		c.Mend(lost, behind)
		c.Restart(lost)
		time.Sleep(30 * time.Second) // it has asked everybody
		lives(t, c, lost)
		c.Heal()
		votes(t, c, 5)
	})
}

// A handshake with the newcomer takes more than half of its limit, as with a slow name
// server. A member cannot check the address before it must answer, and still admits it.
func TestNewcomerThatIsSlowToDialIsAdmitted(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		c.LoseDisk(2)
		if err := c.Node(0).ReplaceMember(limit(t, time.Minute), name(2)); err != nil {
			t.Fatal(err)
		}
		for i := range 2 {
			c.Delay(i, 2, 1100*time.Millisecond, 0)
			c.Delay(2, i, 1100*time.Millisecond, 0)
		}
		c.Restart(2)
		time.Sleep(20 * time.Second)
		if memberOf(t, c, 2).NodeID == 0 {
			t.Error("the newcomer is not admitted")
		}
		c.Heal()
		votes(t, c, 3)
	})
}

// Two of four members are replaced, and a power cut takes the commit of the second change.
// The other two are no majority of the names, but of the voters. So the newcomer waits.
func TestNewcomerWaitsForAMajorityOfTheVoters(t *testing.T) {
	bubble(t, 4, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		for i := range 4 {
			c.DelayDisk(i, 5*time.Millisecond, 0)
		}
		for _, lost := range []int{2, 3} {
			c.LoseDisk(lost)
			replace(t, c, 0, lost)
		}
		c.Crash(0)
		c.Crash(1)
		c.Cut(1, 0)
		for i := range 4 {
			c.Restart(i)
		}
		time.Sleep(15 * time.Second)
		lives(t, c, 2, 3)
		c.Heal()
		votes(t, c, 4)
	})
}

// Two of four disks are lost, and nobody was replaced. No leader can come, so waiting is useless.
func TestEmptiedMembersEndIfHalfOfTheVotersAreLost(t *testing.T) {
	bubble(t, 4, func(t *testing.T, c *testcluster.Cluster) {
		c.LoseDisk(2)
		c.LoseDisk(3)
		c.Restart(2)
		c.Restart(3)
		for _, lost := range []int{2, 3} {
			if err := over(t, c.Node(lost)); !errors.Is(err, raftlock.ErrDiskLost) {
				t.Errorf("%s has ended with %v", name(lost), err)
			}
		}
	})
}

// A newcomer crashes before it hears of its admission, is replaced, and takes the place again
// with the same id. A deposed leader offers it a snapshot from before the replacement.
func TestNewcomerOutlivesASnapshotFromBeforeItsAdmission(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		fresh, _, addr := clusterhooks.Of(c).Enter()
		admitted := func() bool { return memberOf(t, c, fresh).NodeID != 0 }
		if err := c.Node(0).AddMember(limit(t, time.Minute), name(fresh), addr); err != nil {
			t.Fatal(err)
		}
		clusterhooks.Of(c).Configure(fresh, 2) // it asks only this one
		c.Delay(2, fresh, 2*tick, 0)
		c.Restart(fresh)
		until(t, "the first admission", admitted)
		c.Crash(fresh)
		c.Heal()

		replaceBehindTheLeader(t, c, fresh)
		c.Restart(fresh)
		until(t, "the second admission", admitted)
		time.Sleep(10 * tick)
		outlivesTheOldLeader(t, c, fresh)
	})
}

// The same, but the newcomer misses its second admission too. Then it asks the deposed leader,
// which knows it from the first one.
func TestNewcomerJoinsNoMemberThatKnowsAnOldAdmission(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		fresh, _, addr := clusterhooks.Of(c).Enter()
		if err := c.Node(0).AddMember(limit(t, time.Minute), name(fresh), addr); err != nil {
			t.Fatal(err)
		}
		missAdmission := func() {
			clusterhooks.Of(c).Configure(fresh, 2)
			c.Delay(2, fresh, 2*tick, 0)
			c.Restart(fresh)
			until(t, "an admission", func() bool { return memberOf(t, c, fresh).NodeID != 0 })
			c.Crash(fresh)
		}
		missAdmission()

		replaceBehindTheLeader(t, c, fresh)
		missAdmission()
		clusterhooks.Of(c).Configure(fresh, 0, 1, 2)
		c.Restart(fresh)
		outlivesTheOldLeader(t, c, fresh)
	})
}

// outlivesTheOldLeader resumes member 0. The newcomer must become a voter, and go on running.
func outlivesTheOldLeader(t *testing.T, c *testcluster.Cluster, fresh int) {
	t.Helper()
	c.Resume(0)
	time.Sleep(time.Second)
	c.Heal()
	until(t, "that it votes", func() bool {
		lives(t, c, fresh)
		return memberOf(t, c, fresh).Voter
	})
	time.Sleep(10 * tick)
	lives(t, c, fresh)
}

// replaceBehindTheLeader pauses and cuts off leader 0. Its successor replaces the newcomer.
func replaceBehindTheLeader(t *testing.T, c *testcluster.Cluster, fresh int) {
	t.Helper()
	c.Pause(0)
	for _, other := range []int{1, 2} {
		c.Cut(0, other)
		c.Cut(other, 0)
	}
	c.TransferLeadership(1)
	replace(t, c, 1, fresh)
	c.Cut(1, fresh) // it does not hear of the new term
}

// A newcomer takes its place again with the same id. A member that is behind meets it, and
// applies the replacement afterwards. It must still know which formats the newcomer reads.
func TestMemberThatIsBehindRemembersWhatANewcomerReads(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(0)
		fresh, _, addr := clusterhooks.Of(c).Enter()
		if err := c.Node(0).AddMember(limit(t, time.Minute), name(fresh), addr); err != nil {
			t.Fatal(err)
		}
		clusterhooks.Of(c).Configure(fresh, 2)
		c.Delay(2, fresh, 2*tick, 0)
		c.Restart(fresh)
		until(t, "the first admission", func() bool { return memberOf(t, c, fresh).NodeID != 0 })
		c.Crash(fresh)
		c.Heal()

		c.Cut(0, 1)
		replace(t, c, 0, fresh)
		c.Restart(fresh)
		until(t, "that it votes", func() bool { return memberOf(t, c, fresh).Voter })
		time.Sleep(2 * time.Second) // it meets member 1
		c.Heal()
		time.Sleep(2 * time.Second) // member 1 catches up
		c.TransferLeadership(1)
		take(t, c.ClientOn(1), &client.AcquireRequest{LockID: "pool", ClientID: "a", RequestID: "r", Limit: 2})
	})
}

// A founder forgets a first start, which then ends all the same. It joins after a change of the
// members, and the leader crashes. The third member has that change, but does not know that it is
// committed. It needs the founder to commit it, and can only send a snapshot from before.
func TestFounderThatJoinsLateIsPartOfAMajority(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const lead, other, late = 0, 1, 2
		forgetFirstStart(t, c)
		addUnheard(t, c, lead, other)
		c.HangDisk(lead) // it takes no snapshot
		c.Restart(late)
		until(t, "that it joins", func() bool { return c.Node(late).ClusterID() != "" })
		c.Crash(lead)
		becomesReady(t, c.Node(late))
	})
}

// The same, but the founder asks the third member. That one knows of the change only from a hello,
// which does not say who votes. It cannot ask a majority before the founder has joined.
func TestFounderJoinsThroughAMemberThatIsBehind(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const lead, other, late = 0, 1, 2
		forgetFirstStart(t, c)
		addUnheard(t, c, lead, other)
		time.Sleep(3 * tick) // the commit index reaches the leader's disk
		c.Crash(lead)
		c.Heal()
		c.Restart(lead)
		time.Sleep(5 * tick) // it greets, and does not campaign yet
		c.Crash(lead)
		c.Restart(late)
		becomesReady(t, c.Node(late))
	})
}

// A newcomer crashes before it hears of its admission, and is replaced. Its storage is still
// empty, so it may take the place again. It first asks a member that has missed the replacement.
func TestNewcomerJoinsThroughNoMemberThatIsBehind(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.TransferLeadership(1)
		fresh, _, addr := clusterhooks.Of(c).Enter()
		if err := c.Node(1).AddMember(limit(t, time.Minute), name(fresh), addr); err != nil {
			t.Fatal(err)
		}
		clusterhooks.Of(c).Configure(fresh, 2) // it asks only this one
		c.Delay(2, fresh, 2*tick, 0)
		c.Restart(fresh)
		until(t, "the first admission", func() bool { return memberOf(t, c, fresh).NodeID != 0 })
		c.Crash(fresh)
		c.Heal()
		time.Sleep(10 * tick)

		for _, other := range []int{1, 2} {
			c.Cut(0, other)
			c.Cut(other, 0)
		}
		replace(t, c, 1, fresh)
		clusterhooks.Of(c).Configure(fresh, 0, 1, 2)
		c.Restart(fresh)
		until(t, "that it votes", func() bool {
			lives(t, c, fresh)
			return memberOf(t, c, fresh).Voter
		})
	})
}
