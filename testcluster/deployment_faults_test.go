package testcluster_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock"
	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

func TestDeploymentHasSlowAndHangingDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 3)
		voters := d.Settle()
		cl := voters[0].Client()
		for _, i := range voters {
			d.DelayDisk(i, 10*time.Millisecond, 0)
		}
		begun := time.Now()
		clustertest.Hold(t, cl, "slow", "me")
		clustertest.Within(t, "a call", time.Since(begun), 10*time.Millisecond, 30*time.Millisecond)
		for _, i := range voters {
			d.HangDisk(i)
		}
		call := clustertest.Waiting(t.Context(), cl, client.AcquireRequest{LockID: "hung", ClientID: "me"})
		time.Sleep(300 * time.Millisecond)
		clustertest.StillWaits(t, call)
		for _, i := range voters {
			d.MendDisk(i)
		}
		clustertest.Granted(t, call, 0)
	})
}

func TestDeploymentPausesAnInstanceWithItsHolders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 3)
		voters := d.Settle()
		held, err := client.Hold(t.Context(), voters[0].Client(), "a", client.WithTTL(time.Second))
		if err != nil {
			t.Fatal(err)
		}
		d.Pause(voters[0])
		call := clustertest.Waiting(clustertest.Limit(t, time.Second), voters[0].Client(), client.AcquireRequest{LockID: "b", ClientID: "me"})
		time.Sleep(4 * time.Second)
		clustertest.Hold(t, voters[1].Client(), "a", "next")
		clustertest.StillWaits(t, call)
		if held.Err() != nil || !voters[0].Node().IsLeader() {
			t.Errorf("the paused leader has noticed something; its hold: %v", held.Err())
		}
		d.Resume(voters[0])
		if clustertest.Ended(t, call, 0); !errors.Is(held.Err(), client.ErrLockLost) {
			t.Errorf("the hold after the pause: %v", held.Err())
		}
		d.Settle()
	})
}

func TestDeploymentEndsAnInstanceWhateverItSuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 3)
		for _, fault := range []func(*testcluster.Instance){d.Pause, d.HangDisk} {
			for _, end := range []func(...*testcluster.Instance){d.Kill, d.Stop} {
				voters := d.Settle()
				fault(voters[1])
				clustertest.Hold(t, voters[0].Client(), "a", "me")
				end(voters[1])
				d.Restart(voters[1])
			}
		}
		d.Settle()
	})
}

func TestDeploymentHasLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{InitPause: time.Second, Limits: raftlock.Limits{MaxTTL: time.Minute}})
		for range 3 {
			d.Start("")
		}
		_, err := d.Settle()[0].Client().Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "me", TTL: time.Hour})
		if !errors.Is(err, client.ErrInvalidTTL) {
			t.Errorf("a TTL above the limit: %v", err)
		}
	})
}
