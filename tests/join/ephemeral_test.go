package join

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func startEphemeral(d *testcluster.Deployment, n int) (started []*testcluster.Instance) {
	for range n {
		started = append(started, d.StartEphemeral(""))
	}
	return started
}

// ephemeral is deployed for instances whose disks go with them.
func ephemeral(t *testing.T, instances int, test func(*testing.T, *testcluster.Deployment)) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{})
		startEphemeral(d, instances)
		check(t, d.InitExpect(0, instances))
		verify := keepsLock(t, d)
		test(t, d)
		verify()
	})
}

func TestClusterShrinksToOneAndGrowsBack(t *testing.T) {
	ephemeral(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		for stays := range 2 { // the leader, and then a follower
			leaving, begun := slices.Delete(d.Settle(), stays, stays+1), time.Now()
			if d.Stop(leaving...); time.Since(begun) < 4*time.Second || time.Since(begun) > 6*time.Second {
				t.Errorf("closing took %v, want a little more than 4 s", time.Since(begun))
			}
			d.Settle()
			startEphemeral(d, 2)
		}
	})
}

func TestSilentVoterGoesOnlyWhenAnotherResigns(t *testing.T) {
	ephemeral(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		voters := d.Settle()
		d.Kill(voters[2])
		time.Sleep(25 * time.Second)
		if n := voters[0].Node().Metrics(t.Context()).Raft.Voters; n != 3 {
			t.Errorf("silence has left %d voters", n)
		}
		d.Stop(voters[0])
	})
}

func TestLastVoterWaitsAndKeepsItsLog(t *testing.T) {
	ephemeral(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		all, begun := d.Instances(), time.Now()
		d.Stop(all...)
		seated := slices.DeleteFunc(all, func(i *testcluster.Instance) bool { return i.Node() == nil })
		if len(seated) != 1 || time.Since(begun) < 20*time.Second {
			t.Fatalf("%d have kept their seats, after %v", len(seated), time.Since(begun))
		}
		d.Restart(seated[0])
	})
}

func TestVoterWithoutAMajorityKeepsItsLog(t *testing.T) {
	ephemeral(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		all := d.Instances()
		d.Kill(all[1:]...)
		d.Stop(all[0])
		d.Restart(all[0])
		d.Restart(all[1])
		d.StartEphemeral("")
	})
}

func TestSeatsReturnToLastingDisks(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		lasting, others := d.Instances(), startEphemeral(d, 3)
		for _, old := range lasting {
			d.Settle()
			d.Stop(old)
			d.Restart(old)
		}
		time.Sleep(5 * time.Second)
		for _, i := range others {
			if i.Role() != "client" {
				t.Errorf("%s is a %s, although a lasting disk is free", i.Name(), i.Role())
			}
		}
		d.Kill(others...)
	})
}

func TestFiveVotersShrinkToOneBeforeDockerKills(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{Voters: 5})
		for _, i := range startEphemeral(d, 5) {
			d.DelayDisk(i, 20*time.Millisecond, 0)
		}
		check(t, d.InitExpect(0, 5))
		verify := keepsLock(t, d)
		voters, begun := d.Settle(), time.Now()
		if d.Stop(voters[:4]...); time.Since(begun) > 8*time.Second {
			t.Errorf("closing took %v", time.Since(begun))
		}
		verify()
	})
}

// recoverAt makes a recovery if the instances that have closed took the majority with them.
func recoverAt(t *testing.T, stays *testcluster.Instance, gone ...*testcluster.Instance) {
	t.Helper()
	time.Sleep(5 * time.Second)
	if stays.Probe(t.Context()) != nil {
		check(t, stays.Recover(t.Context(), 0, false, gone...))
	}
}

func TestOnlyVoterThatStaysKeepsItsSeatWithoutALinkToTheLeader(t *testing.T) {
	for from := time.Second; from <= 5*time.Second; from += testsize.Pick(2*time.Second, time.Second/4) {
		ephemeral(t, 3, func(t *testing.T, d *testcluster.Deployment) {
			voters := d.Settle()
			wait := d.BeginStop(voters[:2]...)
			time.Sleep(from)
			d.Partition(voters[0]) // from the one that does not close
			wait()
			if role := voters[2].Role(); role != "voter" {
				t.Errorf("after a cut at %v, it is a %s", from, role)
			}
			d.Heal()
			recoverAt(t, voters[2], voters[:2]...)
		})
	}
}

func TestVoterThatReturnsLateKeepsALog(t *testing.T) {
	for back := 19 * time.Second; back <= 20*time.Second; back += testsize.Pick(time.Second/2, time.Second/20) {
		ephemeral(t, 3, func(t *testing.T, d *testcluster.Deployment) {
			voters := d.Settle()
			d.Pause(voters[2])
			wait := d.BeginStop(voters[:2]...)
			time.Sleep(back)
			d.Resume(voters[2])
			wait()
			recoverAt(t, voters[2], voters[:2]...)
		})
	}
}

// The voter hears of its removal only from a leader that closes, and that has another successor.
func TestRemovedVoterKeepsItsLogUntilALeaderStays(t *testing.T) {
	ephemeral(t, 4, func(t *testing.T, d *testcluster.Deployment) {
		removed := d.Settle()[2]
		d.Pause(removed)
		time.Sleep(15 * time.Second)
		others := slices.DeleteFunc(d.Instances(), func(i *testcluster.Instance) bool { return i == removed })
		wait := d.BeginStop(others...)
		time.Sleep(15 * time.Second)
		// A stop resumes the process first. It must be closing before the leader can offer it a seat.
		for _, other := range others {
			d.Cut(removed, other)
		}
		closing := d.BeginStop(removed)
		synctest.Wait()
		d.Heal()
		time.Sleep(time.Second)
		closing()
		wait()
		if removed.Node() != nil {
			t.Fatal("it has not heard of its removal")
		}
		back := d.Restart(removed)
		recoverAt(t, back, others...)
	})
}
