package testcluster_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

// applied is how far a member has applied the log.
func applied(t *testing.T, c *testcluster.Cluster, i int) uint64 {
	t.Helper()
	index, _, err := c.Node(i).StateHash(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return index
}

// What a link loses in one direction the other one still carries.
func TestCutOneWay(t *testing.T) {
	clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		deaf, cl := (leader+1)%3, c.ClientOn(leader)
		before := applied(t, c, deaf)
		c.Cut(leader, deaf)
		clustertest.Hold(t, cl, "a", "me")
		time.Sleep(time.Second)
		if got := applied(t, c, deaf); got != before {
			t.Errorf("cut off from the leader it applies %d after %d", got, before)
		}
		c.Mend(leader, deaf)
		time.Sleep(2 * time.Second)
		if got, want := applied(t, c, deaf), applied(t, c, leader); got != want || got == before {
			t.Errorf("mended it stands at %d, and the leader at %d", got, want)
		}

		leader = c.Leader()
		dumb, cl := (leader+1)%3, c.ClientOn(leader)
		before = applied(t, c, dumb)
		c.Cut(dumb, leader)
		clustertest.Hold(t, cl, "b", "me")
		time.Sleep(time.Second)
		if got := applied(t, c, dumb); got == before {
			t.Error("what the leader sends does not arrive")
		}
		c.Mend(dumb, leader)
	})
}

// Both directions of a leader are needed, each for another reason.
func TestCutOfTheLeader(t *testing.T) {
	for _, into := range []bool{true, false} {
		clustertest.Bubble(t, 5, func(t *testing.T, c *testcluster.Cluster) {
			leader := c.Leader()
			if into {
				c.Cut(testcluster.Everyone, leader)
			} else {
				c.Cut(leader, testcluster.Everyone)
			}
			begun := time.Now()
			cl := c.ClientOn((leader + 1) % 5)
			clustertest.Give(t, cl, clustertest.Hold(t, cl, "a", "me"))
			if c.Leader() == leader {
				t.Errorf("it still leads, cut off (what it hears: %v)", into)
			}
			clustertest.Within(t, "the time without service", time.Since(begun), clustertest.Election, 4*2*clustertest.Election)
			c.Heal()
		})
	}
}

// A commit takes a way there and one back, a call at a follower another one each.
func TestDelayedLinks(t *testing.T) {
	clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		const delay, jitter = 10 * time.Millisecond, 5 * time.Millisecond
		leader := c.Leader()
		follower := (leader + 1) % 3
		acquire := func(i int) time.Duration {
			cl := c.ClientOn(i)
			begun := time.Now()
			lock := clustertest.Hold(t, cl, "a", "me")
			took := time.Since(begun)
			clustertest.Give(t, cl, lock)
			return took
		}
		c.Delay(testcluster.Everyone, testcluster.Everyone, delay, 0)
		time.Sleep(time.Second)
		clustertest.Within(t, "an acquire at the leader", acquire(leader), 2*delay, 2*delay)
		clustertest.Within(t, "an acquire at a follower", acquire(follower), 4*delay, 4*delay)
		c.Delay(testcluster.Everyone, testcluster.Everyone, delay, jitter)
		different := map[time.Duration]bool{}
		for range 20 {
			took := acquire(leader)
			clustertest.Within(t, "an acquire under jitter", took, 2*delay, 2*(delay+jitter))
			different[took] = true
		}
		if len(different) < 10 {
			t.Errorf("only %d different times", len(different))
		}
		c.Delay(leader, (leader+2)%3, time.Second, 0)
		clustertest.Within(t, "an acquire with one link slower", acquire(leader), 2*delay, 2*(delay+jitter))
		c.Heal()
		time.Sleep(2 * time.Second)
		clustertest.Within(t, "an acquire after Heal", acquire(c.Leader()), 0, 0)
	})
}

// What a member is told got lost, and has arrived, comes twice.
func TestDuplicatedFrames(t *testing.T) {
	clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		follower := (leader + 1) % 3
		renews := func() uint64 {
			cl := clustertest.Stubborn(c, follower)
			lock := clustertest.Hold(t, cl, "a", "me")
			before := applied(t, c, leader)
			if _, err := cl.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "me", Version: lock.Version, NewTTL: clustertest.LongTTL}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(100 * time.Millisecond)
			return applied(t, c, leader) - before
		}
		if n := renews(); n != 1 {
			t.Fatalf("a renewal is %d entries", n)
		}
		c.Duplicate(follower, leader, 0.1)
		for try := 0; renews() < 2; try++ {
			if try == 500 { // about one in ten comes twice
				t.Fatal("no renewal has come twice")
			}
		}
		c.Mend(follower, leader)
		time.Sleep(2 * time.Second)
		if n := renews(); n != 1 {
			t.Errorf("mended, a renewal is %d entries", n)
		}
	})
}

// What is held up on a link comes behind what was sent later.
func TestReorderedFrames(t *testing.T) {
	clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		for range 20 { // the first frame on the link may be another one
			if comesBehind(t, c) {
				return
			}
		}
		t.Error("nothing comes behind")
	})
}

// comesBehind reports whether a renewal comes again, late.
func comesBehind(t *testing.T, c *testcluster.Cluster) bool {
	t.Helper()
	leader := c.Leader()
	follower := (leader + 1) % 3
	cl := clustertest.Stubborn(c, follower)
	lock := clustertest.Hold(t, cl, "a", "me")
	synctest.Wait() // or the follower's last acknowledgement is the frame that is held up
	before := applied(t, c, leader)
	c.Reorder(follower, leader, 1, time.Minute)
	renewed := make(chan error, 1)
	go func() {
		_, err := cl.Renew(t.Context(), &client.RenewRequest{LockID: "a", ClientID: "me", Version: lock.Version, NewTTL: clustertest.LongTTL})
		renewed <- err
	}()
	synctest.Wait()
	c.Mend(follower, leader)
	if err := <-renewed; err != nil {
		t.Fatal(err)
	}
	clustertest.Give(t, cl, lock)
	after := applied(t, c, leader)
	if after-before == 3 {
		return false // the delay is drawn, and was shorter than the two calls
	}
	if after-before != 2 {
		t.Errorf("a renewal and a release are %d entries", after-before)
	}
	time.Sleep(time.Minute)
	if info, err := cl.GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); err == nil && info.OwnerID != "" {
		t.Errorf("the renewal that came late: %+v", info)
	}
	return applied(t, c, leader) > after
}
