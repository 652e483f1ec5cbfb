package integration_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func readmitting(t *testing.T, size int, test func(*testing.T, *testcluster.Cluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, testcluster.New(t, size, testcluster.WithReadmit())) })
}

func wipe(c *testcluster.Cluster, members ...int) {
	for _, i := range members {
		c.LoseDisk(i)
	}
	for _, i := range members {
		c.Restart(i)
	}
}

// wantReadyAfter checks whether member i serves after d.
func wantReadyAfter(t *testing.T, c *testcluster.Cluster, i int, d time.Duration, want bool) {
	t.Helper()
	time.Sleep(d)
	if health, err := c.Node(i).Client().Health(t.Context(), &client.HealthRequest{}); (err == nil) != want {
		t.Fatalf("%s after %v: %s", name(i), d, health.Message)
	}
}

func TestReadmitKeepsALockWhileAllDisksAreLostInTurn(t *testing.T) {
	readmitting(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		got, err := c.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "holder", TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 3 {
			wipe(c, i)
			wantReadyAfter(t, c, i, 3*time.Second, true)
			if c.Node(c.Leader()).Metrics(t.Context()).Readmissions == 0 {
				t.Error("the leader has not counted it")
			}
		}
		if info, err := c.Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"}); err != nil || info.Version != got.Lock.Version {
			t.Errorf("%+v, %v", info, err)
		}
	})
}

func TestReadmitWaitsForAMajority(t *testing.T) {
	readmitting(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		c.Crash(1)
		wipe(c, 0)
		wantReadyAfter(t, c, 0, 10*time.Second, false)
		c.Restart(1)
		wantReadyAfter(t, c, 0, 5*time.Second, true)
	})
}

func TestReadmitTakesTwoOfFiveButNotTwoOfThree(t *testing.T) {
	for _, size := range []int{3, 5} {
		readmitting(t, size, func(t *testing.T, c *testcluster.Cluster) {
			wipe(c, 0, 1)
			wantReadyAfter(t, c, 0, 10*time.Second, size == 5)
			wantReadyAfter(t, c, 1, 0, size == 5)
		})
	}
}

func TestReadmitTakesANameOnceAMinute(t *testing.T) {
	readmitting(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		lost := (c.Leader() + 1) % 3
		wipe(c, lost)
		wantReadyAfter(t, c, lost, 55*time.Second, true)
		wipe(c, lost)
		wantReadyAfter(t, c, lost, 4*time.Second, false)
		wantReadyAfter(t, c, lost, 4*time.Second, true)
	})
}
