package testcluster_test

import (
	"testing"
	"time"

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
	until(t, "that it forgets", func() bool { return c.Node(late).ClusterID() == "" })
	c.Crash(late)
	c.Crash(other)
	mount()
	c.Heal()
	c.Restart(other)
	becomesReady(t, c.Node(lead))
	c.TransferLeadership(lead)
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
