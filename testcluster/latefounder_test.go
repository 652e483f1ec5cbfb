package testcluster_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/testcluster"
)

// forgetFirstStart has member 2 of three forget a first start, which then ends all the same.
// It is down afterwards, and member 0 leads.
func forgetFirstStart(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	const lead, other, late = 0, 1, 2
	for i := range 3 {
		c.Crash(i)
	}
	c.Unstart(lead)
	c.Unstart(late)
	mount := c.KeepDisk(other)
	c.LoseDisk(other)
	c.Cut(lead, other)
	for i := range 3 {
		c.Restart(i)
	}
	time.Sleep(5 * tick) // it needs two rounds
	c.Crash(late)
	if c.HasCluster(late) {
		t.Fatal("it has not forgotten the first start")
	}
	c.Crash(other)
	mount()
	c.Heal()
	c.Restart(other)
	becomesReady(t, c.Node(lead))
	c.TransferLeadership(lead)
}

// The founder knows no disk of the two others any more. They may have granted locks.
func TestLateFounderMakesNoSecondCluster(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const late = 2
		forgetFirstStart(t, c)
		c.LoseDisk(0)
		c.LoseDisk(1)
		for i := range 3 {
			c.Restart(i)
		}
		time.Sleep(50 * tick)
		_, err := c.Node(late).Members(limit(t, time.Second))
		if err == nil || !strings.Contains(err.Error(), "[n1, n2] had other ones") {
			t.Errorf("the member says: %v", err)
		}
		for i := range 3 {
			c.Crash(i) // or the cleanup waits for a cluster
		}
	})
}

// addUnheard adds a member that never comes. The follower does not hear that it is committed.
func addUnheard(t *testing.T, c *testcluster.Cluster, lead, follower int) {
	t.Helper()
	c.Delay(lead, follower, tick, 0)
	if err := c.Node(lead).AddMember(limit(t, time.Minute), "never", "never:1"); err != nil {
		t.Fatal(err)
	}
	c.Cut(lead, follower)
}

// A member knows of the last change of the members only from a handshake, which does not tell
// who votes. It needs the founder for a majority, and must not take it for a newcomer.
func TestLateFounderJoinsAMemberThatWasToldOfAChange(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const lead, other, late = 0, 1, 2
		forgetFirstStart(t, c)
		addUnheard(t, c, lead, other)
		c.Crash(other)
		c.Heal()
		time.Sleep(time.Second) // the leader steps down
		c.Restart(other)
		time.Sleep(time.Millisecond) // they shake hands
		c.Crash(lead)
		c.Restart(late)
		becomesReady(t, c.Node(late))
	})
}

// A founder joins late and restarts before it has a snapshot. The only other member that runs is
// not in its configuration, and is behind. That one learns nothing from the founder, because
// neither configuration has the address of a learner.
func TestLateFounderAnswersAMemberThatIsBehind(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const lead, other, late = 0, 1, 2
		forgetFirstStart(t, c)
		added := c.Add()
		votes(t, c, 4)
		if err := c.Node(lead).RemoveMember(limit(t, time.Minute), name(other)); err != nil {
			t.Fatal(err)
		}
		c.Crash(other)
		learner, _, addr := c.Enter()
		if err := c.Node(lead).AddMember(limit(t, time.Minute), name(learner), addr); err != nil {
			t.Fatal(err)
		}
		c.Configure(learner, added)
		c.Cut(lead, learner)
		c.Restart(learner)
		until(t, "its admission", func() bool { return memberOf(t, c, learner).NodeID != 0 })
		c.Crash(learner)
		time.Sleep(time.Second)
		addUnheard(t, c, lead, added)
		c.Cut(added, lead)
		c.Cut(added, late)
		c.Cut(late, added)
		c.HangDisk(lead)
		c.Configure(late, lead, other)
		c.Restart(late)
		until(t, "that it joins", func() bool { return c.Node(late).ClusterID() != "" })
		c.Crash(lead)
		c.Crash(late)
		c.Heal()
		c.Restart(late)
		becomesReady(t, c.Node(late))
	})
}

// replaceBehindALeader replaces member 2, which has forgotten the first start. Member 0 is paused,
// and believes that it still leads. Member 2 is down, and knows only the member that is returned.
func replaceBehindALeader(t *testing.T, c *testcluster.Cluster) int {
	t.Helper()
	const lead, other, late = 0, 1, 2
	forgetFirstStart(t, c)
	added := c.Add()
	votes(t, c, 4)
	second := c.Add()
	votes(t, c, 5)
	c.TransferLeadership(lead)
	c.Pause(lead)
	for _, i := range []int{other, added, second} {
		c.Cut(lead, i)
		c.Cut(i, lead)
	}
	c.TransferLeadership(other)
	replace(t, c, other, late)
	c.Cut(other, late)
	c.Configure(late, added)
	return added
}

// A founder that has forgotten the first start is replaced, and takes the place again with the
// same id. A deposed leader sends it a snapshot from before the replacement.
func TestLateFounderOutlivesItsEarlierReplacement(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const lead, late = 0, 2
		replaceBehindALeader(t, c)
		c.Restart(late)
		until(t, "that it joins", func() bool { return c.Node(late).ClusterID() != "" })
		time.Sleep(10 * tick)
		c.Resume(lead)
		time.Sleep(time.Second)
		c.Heal()
		until(t, "that it votes", func() bool {
			lives(t, c, late)
			return memberOf(t, c, late).Voter
		})
		time.Sleep(10 * tick)
		lives(t, c, late)
	})
}

// joinThroughADeposedLeader goes on after replaceBehindALeader.
func joinThroughADeposedLeader(t *testing.T, c *testcluster.Cluster, added int) {
	t.Helper()
	const lead, other, late = 0, 1, 2
	c.Delay(added, late, 2*tick, 0)
	c.Restart(late)
	until(t, "its admission", func() bool { return memberOf(t, c, late).NodeID != 0 })
	c.Crash(late)
	c.Configure(late, lead, other)
	c.Delay(lead, late, time.Millisecond, 0) // the founder joins before that leader has dialed it
	c.Restart(late)
	time.Sleep(time.Second)
	c.Resume(lead)
	until(t, "that it joins", func() bool { return c.Node(late).ClusterID() != "" })
	time.Sleep(time.Second)
}

// The same, but the founder misses its second admission, and joins through the deposed leader.
// Only a peer has told it that it has the place again. After a restart, it applies its log again.
func TestLateFounderRestartsWithItsEarlierReplacementInTheLog(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const late = 2
		joinThroughADeposedLeader(t, c, replaceBehindALeader(t, c))
		c.Heal()
		until(t, "that it votes", func() bool {
			lives(t, c, late)
			return memberOf(t, c, late).Voter
		})
		time.Sleep(10 * tick)
		c.Crash(late)
		c.Isolate(late) // or a peer may tell it in time
		c.Restart(late)
		time.Sleep(10 * tick)
		c.Heal()
		becomesReady(t, c.Node(late))
	})
}

// The same, but the founder crashes when its log has the replacement, and not yet the admission.
func TestLateFounderCrashesBetweenItsReplacementAndItsAdmission(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const other, late = 1, 2
		added := replaceBehindALeader(t, c)
		cl, large := c.ClientOn(other), map[string]string{}
		for i := range input.MaxEntries {
			large[fmt.Sprint(i)] = strings.Repeat("x", 256)
		}
		for i := range 1 << 20 / (256 * len(large)) { // more than one message takes
			if _, err := cl.Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(i), ClientID: "a", Metadata: large}); err != nil {
				t.Fatal(err)
			}
		}
		joinThroughADeposedLeader(t, c, added)
		c.Heal()
		c.Delay(testcluster.Everyone, late, tick, 0)
		until(t, "that it applies its replacement", func() bool { return strings.Contains(c.LogText(), "member=n3 changed=n3") })
		c.Crash(late)
		c.Restart(late)
		until(t, "that it votes", func() bool {
			lives(t, c, late)
			return memberOf(t, c, late).Voter
		})
	})
}
