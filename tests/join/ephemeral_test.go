package join

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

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
			if d.Stop(leaving...); time.Since(begun) < 10*time.Second || time.Since(begun) > 15*time.Second {
				t.Errorf("closing took %v, want a little more than half of LeaveTimeout", time.Since(begun))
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
