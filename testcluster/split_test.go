package testcluster_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/testcluster"
)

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
				putBack := c.KeepDisk(0)
				c.LoseDisk(0) // so that the cluster lets it end with ErrDiskLost
				putBack()
				c.Restart(0)
				becomesReady(t, c.Node(0))

				c.Configure(1)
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
		c.Configure(0)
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
		c.Configure(0)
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
		c.Configure(0)
		c.Restart(0)
		_ = over(t, c.Node(0))
		c.Crash(0)
		c.Configure(0, 1, 2)
		if err := c.TryOpen(0); !errors.Is(err, raftlock.ErrDiskLost) {
			t.Errorf("Open returns %v", err)
		}
	})
}
