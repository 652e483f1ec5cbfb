package testcluster_test

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/testcluster"
)

func TestDelayedDisk(t *testing.T) {
	clustertest.Bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
		cl := c.Client()
		const delay, jitter = 10 * time.Millisecond, 10 * time.Millisecond
		c.DelayDisk(0, delay, jitter)
		different := map[time.Duration]bool{}
		for range 20 {
			begun := time.Now()
			lock := clustertest.Hold(t, cl, "a", "me")
			took := time.Since(begun)
			clustertest.Within(t, "a write", took, delay, 2*(delay+jitter))
			different[took] = true
			clustertest.Give(t, cl, lock)
			time.Sleep(100 * time.Millisecond)
		}
		if len(different) < 10 {
			t.Errorf("only %d different times", len(different))
		}
		c.MendDisk(0)
		begun := time.Now()
		clustertest.Give(t, cl, clustertest.Hold(t, cl, "a", "me"))
		clustertest.Within(t, "a write to the mended disk", time.Since(begun), 0, 0)
	})
}

// afterPowerCut is how much a follower keeps of ten entries that it was writing.
func afterPowerCut(t *testing.T, seed uint64) (left string) {
	t.Helper()
	clustertest.Bubble(t, 3, func(t *testing.T, c *testcluster.Cluster) {
		leader := c.Leader()
		follower, cl := (leader+1)%3, c.ClientOn(leader)
		kept := clustertest.Hold(t, cl, "kept", "me")
		time.Sleep(time.Second)
		c.LoseUnsynced(follower)
		before, _ := c.Logged(follower) // in the midst of nothing
		c.Restart(follower)
		<-c.Node(follower).Ready()
		time.Sleep(time.Second)
		c.DelayDisk(follower, 100*time.Millisecond, 0)
		for i := range 10 {
			clustertest.Hold(t, cl, fmt.Sprint(i), "me")
			synctest.Wait()
		}
		time.Sleep(150 * time.Millisecond) // within the write of what came during the first
		c.LoseUnsynced(follower)
		entries, _ := c.Logged(follower)
		left = fmt.Sprint(entries - before)
		if entries <= before {
			t.Errorf("there are %d entries after %d were acknowledged", entries, before)
		}
		c.MendDisk(follower)
		c.Restart(follower)
		<-c.Node(follower).Ready()
		c.TransferLeadership(follower)
		if info := clustertest.Look(t, c.ClientOn(follower), "kept"); info.Version != kept.Version {
			t.Errorf("what was acknowledged: %+v", info)
		}
	}, testcluster.WithSeed(seed))
	return left
}

// A power cut leaves part of what was being written, chosen by the seed, and
// everything that was acknowledged.
func TestLoseUnsynced(t *testing.T) {
	found := map[string][]uint64{}
	for seed := range uint64(12) {
		left := afterPowerCut(t, seed)
		if again := afterPowerCut(t, seed); again != left {
			t.Errorf("seed %d leaves %s, and then %s", seed, left, again)
		}
		found[left] = append(found[left], seed)
	}
	if len(found) < 5 {
		t.Errorf("twelve seeds leave nothing but %v", found)
	}
}

// A member of a cluster of one that is cut off from power within a write may have
// written it or not; who asked for it does not know.
func TestLoseUnsyncedOfOne(t *testing.T) {
	found := map[int]int{}
	for seed := range uint64(12) {
		clustertest.Bubble(t, 1, func(t *testing.T, c *testcluster.Cluster) {
			kept := clustertest.Hold(t, c.Client(), "kept", "me")
			c.HangDisk(0)
			call := clustertest.Waiting(t.Context(), c.Node(0).Client(), client.AcquireRequest{LockID: "a", ClientID: "me", TTL: clustertest.LongTTL})
			c.LoseUnsynced(0)
			if o := clustertest.Ended(t, call, time.Second); !errors.Is(o.Err, client.ErrOutcomeUnknown) {
				t.Errorf("who asked for it is told %v", o.Err)
			}
			c.MendDisk(0)
			c.Restart(0)
			cl := c.Client()
			if info := clustertest.Look(t, cl, "kept"); info.Version != kept.Version {
				t.Errorf("what was acknowledged: %+v", info)
			}
			list, err := cl.GetLocks(t.Context(), &client.GetLocksRequest{})
			if err != nil {
				t.Fatal(err)
			}
			found[len(list.Locks)]++
		}, testcluster.WithSeed(seed))
	}
	if found[1] == 0 || found[2] == 0 || len(found) != 2 {
		t.Errorf("so many locks, so many times: %v", found)
	}
}
