package integration_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/testcluster"
)

// A disk is lost during the first start, after some members know the cluster. Either none
// was started, and the first start begins anew; or the others serve, and wait for
// ReplaceMember.
func TestDiskLostDuringTheFirstStart(t *testing.T) {
	for victim, after := range []time.Duration{60, 75, 90} {
		t.Run(fmt.Sprint(after*time.Millisecond), func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				for i := range 3 {
					c.LoseDisk(i)
				}
				c.Delay(testcluster.Everyone, testcluster.Everyone, 10*time.Millisecond, 5*time.Millisecond)
				for i := range 3 {
					c.Restart(i)
				}
				time.Sleep(after * time.Millisecond)
				c.LoseDisk(victim)
				c.Restart(victim)
				c.Heal()
				<-c.Node((victim + 1) % 3).Ready()
				<-c.Node((victim + 2) % 3).Ready()
			})
		})
	}
}

// becomesReady fails the test unless a member can serve soon.
func becomesReady(t *testing.T, n *raftlock.Node) {
	t.Helper()
	select {
	case <-n.Ready():
	case <-n.Done():
		t.Fatalf("the member has ended: %v", n.Err())
	case <-time.After(30 * time.Second):
		t.Fatal("the member is not ready")
	}
}

// A member crashes in the last step of the first start. When it comes back, all members that
// it knows were removed. It can ask nobody, but the new members dial it.
func TestLateFounderWhoseOthersWereAllRemoved(t *testing.T) {
	bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for i := range 3 {
			c.Crash(i)
		}
		clusterhooks.Of(c).Unstart(2)
		c.Restart(0)
		c.Restart(1)
		added := c.Add()
		c.Add()
		votes(t, c, 5)
		for i := range 2 {
			if err := c.Node(added).RemoveMember(limit(t, time.Minute), name(i)); err != nil {
				t.Fatal(err)
			}
			_ = over(t, c.Node(i))
		}
		c.Restart(2)
		becomesReady(t, c.Node(2))
	})
}

// One member crashes in the last step of the first start, so no leader gets a stream to
// it. A removal must still take two steps. Otherwise a power cut takes it back, and the members
// that stay wait for the vote of one that has gone.
func TestPowerCutAfterARemovalWhileAFounderNeverRan(t *testing.T) {
	bubble(t, 4, func(t *testing.T, c *testcluster.Cluster) {
		const gone, never = 2, 3
		for i := range 4 {
			c.Crash(i)
			clusterhooks.Of(c).Unstart(i)
		}
		c.Delay(never, testcluster.Everyone, 100*time.Millisecond, 0)
		for i := range 4 {
			c.Restart(i)
		}
		time.Sleep(250 * time.Millisecond) // it has answered all, and still asks them in turn
		c.Crash(never)
		c.TransferLeadership(0)
		for i := range 3 {
			c.DelayDisk(i, 20*time.Millisecond, 0)
		}
		if err := c.Node(0).RemoveMember(limit(t, time.Minute), name(gone)); err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			c.Crash(i)
		}
		c.Restart(0)
		c.Restart(1)
		becomesReady(t, c.Node(0))
	})
}

// callsInVain has a client make a call that no member can serve.
func callsInVain(t *testing.T, cl client.Client) {
	t.Helper()
	if _, err := cl.Acquire(limit(t, 8*time.Second), &client.AcquireRequest{LockID: "early", ClientID: "a"}); err == nil {
		t.Fatal("a member has served")
	}
}

// A client calls during a first start that begins anew, with another cluster id. It must not
// keep the first id. That holds even if the member that it has met was started.
func TestClientOutlivesAFirstStartThatBeginsAnew(t *testing.T) {
	for _, met := range []string{"not started", "started"} {
		t.Run(met, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
				for i := range 3 {
					c.Crash(i)
					clusterhooks.Of(c).Unstart(i)
				}
				if met == "started" {
					clusterhooks.Of(c).MarkStarted(0)
				}
				c.Restart(0)
				cl := remote(t, c, nil, 0, 1, 2)
				callsInVain(t, cl)
				c.LoseDisk(0)
				for i := range 3 {
					c.Restart(i)
				}
				becomesReady(t, c.Node(0))
				serving(t, cl)
			}, grpcOnly()...)
		})
	}
}

// forgetFirstStart has member 2 of three forget a first start, which then ends all the same.
// It is down afterwards, and member 0 leads.
func forgetFirstStart(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	const lead, other, late = 0, 1, 2
	for i := range 3 {
		c.Crash(i)
	}
	clusterhooks.Of(c).Unstart(lead)
	clusterhooks.Of(c).Unstart(late)
	mount := clusterhooks.Of(c).KeepDisk(other)
	c.LoseDisk(other)
	c.Cut(lead, other)
	for i := range 3 {
		c.Restart(i)
	}
	time.Sleep(5 * tick) // it needs two rounds
	c.Crash(late)
	if clusterhooks.Of(c).HasCluster(late) {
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
		if err == nil || !strings.Contains(err.Error(), "[n1, n2] previously used other directories") {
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
		learner, _, addr := clusterhooks.Of(c).Enter()
		if err := c.Node(lead).AddMember(limit(t, time.Minute), name(learner), addr); err != nil {
			t.Fatal(err)
		}
		clusterhooks.Of(c).Configure(learner, added)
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
		clusterhooks.Of(c).Configure(late, lead, other)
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
	clusterhooks.Of(c).Configure(late, added)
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
	clusterhooks.Of(c).Configure(late, lead, other)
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
		until(t, "that it applies its replacement", func() bool { return strings.Contains(clusterhooks.Of(c).LogText(), "member=n3 changed=n3") })
		c.Crash(late)
		c.Restart(late)
		until(t, "that it votes", func() bool {
			lives(t, c, late)
			return memberOf(t, c, late).Voter
		})
	})
}

// endsUnready restarts a member that was found to be a second cluster. It must end again,
// and serve nobody before that.
func endsUnready(t *testing.T, c *testcluster.Cluster, i int) {
	t.Helper()
	c.Restart(i)
	if err := over(t, c.Node(i)); !errors.Is(err, raftlock.ErrDiskLost) {
		t.Fatalf("started again, the member has ended with %v", err)
	}
	select {
	case <-c.Node(i).Ready():
		t.Fatal("started again, the member has served")
	default:
	}
}

// A cluster has shrunk to one member. Another cluster dials it by mistake, and ends it.
// When the mistake is corrected, it serves again. It does not wait for its first members.
func TestLastMemberServesAgainAfterAWrongAddress(t *testing.T) {
	for _, size := range []int{2, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			bubble(t, size, func(t *testing.T, c *testcluster.Cluster) {
				c.TransferLeadership(0)
				for i := 1; i < size; i++ {
					if err := c.Node(0).RemoveMember(limit(t, time.Minute), name(i)); err != nil {
						t.Fatal(err)
					}
					c.LoseDisk(i)
				}
				c.Crash(0)
				putBack := clusterhooks.Of(c).KeepDisk(0)
				c.LoseDisk(0) // so that the cluster lets it end with ErrDiskLost
				putBack()
				c.Restart(0)
				becomesReady(t, c.Node(0))

				clusterhooks.Of(c).Configure(1)
				c.Restart(1)
				if err := c.Node(1).AddMember(limit(t, time.Minute), name(0), "mem://n1"); err != nil {
					t.Fatal(err)
				}
				_ = over(t, c.Node(0))
				endsUnready(t, c, 0)

				c.LoseDisk(1)
				c.Restart(1)
				c.Restart(0)
				becomesReady(t, c.Node(0))
				c.Crash(1)
			})
		})
	}
}

// A wiped founder starts alone, and its start script adds the others again. So it hears from
// its own dial that it is a second cluster. It must remember that, too.
func TestWipedFounderThatDialsFirst(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		grow(t, c)
		c.LoseDisk(0)
		time.Sleep(3300 * time.Millisecond) // the others dial it once a second by now
		clusterhooks.Of(c).Configure(0)
		c.Restart(0)
		if err := c.Node(0).AddMember(limit(t, time.Minute), name(1), "mem://n2"); err != nil {
			t.Fatal(err)
		}
		_ = over(t, c.Node(0))
		c.Crash(1)
		endsUnready(t, c, 0)
	})
}

// A client first meets a wiped founder that knows that it was a second cluster. It must
// not keep the id of that cluster.
func TestClientThatFirstMeetsADoubtedFounder(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		grow(t, c)
		c.LoseDisk(0)
		clusterhooks.Of(c).Configure(0)
		c.Restart(0)
		_ = over(t, c.Node(0))
		c.Crash(1)
		c.Crash(2)
		c.Restart(0)
		cl := remote(t, c, nil, 0, 1, 2)
		callsInVain(t, cl)
		c.Crash(0)
		c.Restart(1)
		c.Restart(2)
		becomesReady(t, c.Node(1))
		time.Sleep(10 * time.Second) // the client connects again
		serving(t, cl)
	}, grpcOnly()...)
}

// The operator gives a second cluster the list of all members, but keeps its directory. The
// error must not tell them to start it alone again.
func TestSecondClusterWithTheFullList(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		grow(t, c)
		c.LoseDisk(0)
		clusterhooks.Of(c).Configure(0)
		c.Restart(0)
		_ = over(t, c.Node(0))
		c.Crash(0)
		clusterhooks.Of(c).Configure(0, 1, 2)
		if err := clusterhooks.Of(c).TryOpen(0); !errors.Is(err, raftlock.ErrDiskLost) {
			t.Errorf("Open returns %v", err)
		}
	})
}
