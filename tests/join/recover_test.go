package join

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func wantRefusal(t *testing.T, err error, words string) {
	t.Helper()
	if !strings.Contains(fmt.Sprint(err), words) {
		t.Fatalf("%v, want %q", err, words)
	}
}

func TestLiveRecoveryKeepsLocksAndOldVotersBecomeClients(t *testing.T) {
	deployed(t, 5, func(t *testing.T, d *testcluster.Deployment) {
		const pause = 5 * time.Second
		voters, at := d.Settle(), d.Start("")
		d.Settle()
		wantRefusal(t, at.Recover(t.Context(), pause, false), "hears a leader")
		held, err := client.Hold(t.Context(), at.Client(), "a", client.WithTTL(time.Minute))
		check(t, err)
		time.Sleep(time.Second)
		d.Kill(voters[:2]...)
		wantWaiting(t, at, "recover --live")
		wantRefusal(t, at.Recover(t.Context(), pause, false, voters[0]), "--gone "+voters[1].Name())

		begun := time.Now()
		check(t, at.Recover(t.Context(), pause, false, voters[:2]...))
		next, err := client.Hold(t.Context(), at.Client(), "b")
		check(t, err)
		if next.Token() <= held.Token() || time.Since(begun) < pause {
			t.Errorf("token %d after %v; the old one is %d", next.Token(), time.Since(begun), held.Token())
		}
		check(t, errors.Join(held.Err(), held.Release(t.Context()), next.Release(t.Context())))

		// The old majority returns. Its roster names no instance that still runs.
		d.Settle()
		d.Stop(voters[2])
		back := []*testcluster.Instance{d.Restart(voters[0]), d.Restart(voters[1])}
		d.Partition(back...)
		time.Sleep(8 * time.Second)
		d.Heal()
		time.Sleep(8 * time.Second)
		for _, old := range back {
			if old.Role() != "client" {
				t.Errorf("%s is still a %s", old.Name(), old.Role())
			}
		}
	})
}

func TestLiveRecoveryWithoutALogKeepsTheClusterID(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 4)
		voters := d.Settle()
		id := voters[0].Node().ClusterID()
		d.Kill(voters...)
		last, newcomer := d.Instances()[0], d.Start("")
		time.Sleep(3 * time.Second)
		d.Kill(last) // the newcomer has only heard of the cluster
		wantRefusal(t, newcomer.Recover(t.Context(), 0, false), "--empty")
		check(t, newcomer.Recover(t.Context(), 0, true))
		if take(t, newcomer); newcomer.Node().ClusterID() != id {
			t.Errorf("the ID has changed from %s to %s", id, newcomer.Node().ClusterID())
		}
	})
}

func TestSurvivorThatMissedAHandOverGivesNoSecondHolder(t *testing.T) {
	deployed(t, 3, func(t *testing.T, d *testcluster.Deployment) {
		const ttl = 20 * time.Second
		voters := d.Settle()
		survivor, locks := voters[2], voters[0].Client()
		first, err := client.Hold(t.Context(), locks, "a", client.WithTTL(ttl/2))
		check(t, err)
		time.Sleep(time.Second)
		d.Partition(survivor)
		check(t, first.Release(t.Context()))
		missed, err := locks.Acquire(t.Context(), &client.AcquireRequest{LockID: "a", ClientID: "second", TTL: ttl})
		check(t, err)
		d.Kill(voters[:2]...)
		d.Heal()
		time.Sleep(4 * time.Second)
		check(t, survivor.Recover(t.Context(), ttl, false, voters[:2]...))

		info, err := survivor.Client().GetLockInfo(t.Context(), &client.GetLockInfoRequest{LockID: "a"})
		if check(t, err); info.Version != first.Token() {
			t.Fatalf("the survivor has not missed the hand-over: %+v", info)
		}
		next, err := client.Hold(t.Context(), survivor.Client(), "a")
		check(t, err)
		if next.Token() <= missed.Lock.Version || time.Now().Before(missed.Lock.ExpiresAt) {
			t.Errorf("token %d is granted at %v, after %+v", next.Token(), time.Now(), missed.Lock)
		}
		check(t, next.Release(t.Context()))
	})
}
