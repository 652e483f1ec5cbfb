package join

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func check(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func take(t *testing.T, at *testcluster.Instance) int64 {
	t.Helper()
	got, err := at.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "kept", ClientID: "holder", TTL: time.Hour})
	check(t, err)
	return got.Lock.Version
}

// keepsLock takes a lock. Its result waits for the voters, and checks that the grant stands.
func keepsLock(t *testing.T, d *testcluster.Deployment) (verify func()) {
	token := take(t, d.Settle()[0])
	synctest.Wait() // the grant needed only a quorum, and a test may recover from the other voter's log
	return func() {
		t.Helper()
		info, err := d.Settle()[0].Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "kept"})
		if err != nil || info.Version != token || info.OwnerID != "holder" {
			t.Fatalf("%+v, %v; want token %d", info, err, token)
		}
	}
}

func deployed(t *testing.T, instances int, test func(*testing.T, *testcluster.Deployment)) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, instances)
		verify := keepsLock(t, d)
		test(t, d)
		verify()
	})
}

func start(d *testcluster.Deployment, n int) (started []*testcluster.Instance) {
	for range n {
		started = append(started, d.Start(""))
	}
	return started
}

func TestRollingUpdateKeepsLocks(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		for range 6 {
			d.Replace(d.Instances()[0])
		}
	})
}

func TestAllVotersCloseAtOnce(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		start(d, 17)
		d.Settle()
		d.Stop(d.Instances()[:17]...)
	})
}

func TestDeadVoterIsReplacedAfterTheGrace(t *testing.T) {
	deployed(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		leader, begun := d.Settle()[0], time.Now()
		d.Kill(leader)
		if d.Settle(); time.Since(begun) < 10*time.Second || time.Since(begun) > 15*time.Second {
			t.Errorf("it took %v", time.Since(begun))
		}
		if back := d.Restart(leader); slices.Contains(d.Settle(), back) {
			t.Error("the old voter does not go on as a client")
		}
	})
}

func TestVotersWithoutSuccessorsKeepTheirSeatsAndMayMove(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		all, begun := d.Instances(), time.Now()
		if d.Stop(all...); time.Since(begun) > 5*time.Second {
			t.Errorf("closing took %v", time.Since(begun))
		}
		for _, old := range all {
			d.Restart(old)
		}
	})
}

func TestNameComesBackWithAnEmptyDisk(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		for _, old := range d.Instances() {
			d.Kill(old)
			select {
			case <-d.RestartEmpty(old).Ready(): // from now on, the next one may go
			case <-time.After(8 * time.Second):
				t.Fatal("it is not readmitted")
			}
		}
	})
}

func TestHoldsAndWaitsOutlastChangesOfTheRole(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		own := d.Start("a")
		held, err := client.Hold(t.Context(), own.Client(), "a", client.WithTTL(3*time.Second))
		check(t, err)
		waited := make(chan error, 1)
		go func() {
			_, err := own.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "w", RequestID: "1", Wait: true, WaitTimeout: time.Hour})
			waited <- err
		}()
		for range 3 { // its zone makes it a voter again each time
			time.Sleep(5 * time.Second)
			if !slices.Contains(d.Settle(), own) {
				t.Fatal("the only instance in its zone does not vote")
			}
			node := own.Node()
			check(t, node.TransferLeadership(t.Context(), own.Name()))
			_ = node.RemoveMember(t.Context(), own.Name()) // it may end before the answer
			<-node.Done()
		}
		if time.Sleep(5 * time.Second); held.Err() != nil || len(waited) > 0 {
			t.Fatalf("hold: %v; ended waits: %d", held.Err(), len(waited))
		}
		check(t, held.Release(t.Context()))
		check(t, <-waited)
	})
}

// Each new instance starts as its predecessor dies, and the next one dies when it passes its probe.
func TestProbeHoldsARolloutWithoutCloseBack(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		for _, old := range d.Instances() {
			next, begun := d.Start(""), time.Now()
			if <-next.Ready(); time.Since(begun) > 4*time.Second {
				t.Errorf("Ready came after %v", time.Since(begun))
			}
			for time.Sleep(time.Second); next.Probe(t.Context()) != nil; time.Sleep(time.Second) {
				if time.Since(begun) > 20*time.Second {
					t.Fatal(next.Probe(t.Context()))
				}
			}
			d.Kill(old)
		}
	})
}

func TestNextVoterMayGoWhenTheProbePasses(t *testing.T) {
	testsize.FullOnly(t)
	for round := range testsize.Pick(18, 36) {
		deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
			old, disk := d.Settle(), []time.Duration{5, 30, 60}[round%3]*time.Millisecond
			for _, i := range old {
				d.DelayDisk(i, disk, 0)
			}
			if round%2 == 0 {
				d.Kill(old[0])
				time.Sleep(3*time.Second + time.Duration(round)*70*time.Millisecond)
			} else {
				d.Pause(old[2]) // its connections stay open, so the leader does not miss it at once
			}
			next := d.Start("")
			d.DelayDisk(next, disk, 0)
			for next.Probe(t.Context()) != nil {
				time.Sleep(time.Millisecond)
			}
			for _, i := range d.Instances() {
				if node := i.Node(); node != nil && node.IsLeader() && node.Metrics(t.Context()).Raft.Voters != 3 {
					t.Error("the probe has passed while the dead voter is counted")
				}
			}
			d.Kill(old[1])
			if round%2 == 1 {
				d.Kill(old[2])
			}
			start(d, 1)
		})
	}
}
