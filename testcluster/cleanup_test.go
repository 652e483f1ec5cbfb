package testcluster_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

// releaseCounter counts the releases of a client.
type releaseCounter struct {
	client.Client
	n atomic.Int32
}

func (c *releaseCounter) Release(ctx context.Context, req *client.ReleaseRequest) (*client.ReleaseResult, error) {
	c.n.Add(1)
	return c.Client.Release(ctx, req)
}

// A failed release goes on in the background. It must not call a test's wrapper for another day.
func TestFailedReleaseEndsWithTheTest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{TB: t}
		cl := &releaseCounter{Client: testcluster.New(r, 1).Client()}
		held, err := client.Hold(t.Context(), cl, "a")
		if err != nil {
			t.Fatal(err)
		}
		r.end()
		_ = held.Release(t.Context())
		time.Sleep(time.Minute)
		if n := cl.n.Load(); n != 1 {
			t.Errorf("%d releases after the end of the test", n)
		}
	})
}

// A member that ends by itself, as one does that panics, is not taken for one of the
// test's own crashes, whatever the test does with it afterwards.
func TestEndThatNothingExplains(t *testing.T) {
	for name, then := range map[string]func(c *testcluster.Cluster, i int){
		"at the end":     func(*testcluster.Cluster, int) {},
		"when restarted": func(c *testcluster.Cluster, i int) { c.MendDisk(i); c.Restart(i) },
		"when crashed":   func(c *testcluster.Cluster, i int) { c.Crash(i) },
		"when disk lost": func(c *testcluster.Cluster, i int) { c.LoseDisk(i) },
	} {
		synctest.Test(t, func(t *testing.T) {
			r := &recorder{TB: t}
			c := testcluster.New(r, 3)
			i := c.Leader()
			c.FailDiskWith(i, errors.New("nobody has heard of this"))
			clustertest.Hold(t, c.ClientOn((i+1)%3), "lock", "owner")
			<-c.Node(i).Done()
			then(c, i)
			r.end()
			t.Log(name)
			r.wants(t, true, "member", "stopped unexpectedly", "nobody has heard of this")
		})
	}
}
