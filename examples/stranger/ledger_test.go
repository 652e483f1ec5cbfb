package stranger

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

func TestPostingSurvivesTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3, testcluster.WithGRPC())
		cluster.RequireReleased()
		poster := &Poster{Locks: cluster.Dial(cluster.ClientConfig()), Ledger: &Ledger{}}
		for range 3 {
			crashed := cluster.CrashLeader()
			if err := poster.Post(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			cluster.Restart(crashed)
		}
		if sum := poster.Ledger.Sum(); sum != 3 {
			t.Errorf("the sum is %d, want 3", sum)
		}
	})
}

func TestPausedHolderCannotPost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		machine, ledger := cluster.Client(), &Ledger{}
		held, err := client.Hold(t.Context(), machine, "ledger", client.WithTTL(ttl))
		if err != nil {
			t.Fatal(err)
		}
		machine.Pause()
		other := &Poster{Locks: cluster.Client(), Ledger: ledger}
		if err := other.Post(t.Context(), 1); err != nil { // waits for the TTL
			t.Fatal(err)
		}
		if err := ledger.Add(t.Context(), held.Token(), 1); !errors.Is(err, fence.ErrStale) {
			t.Errorf("the write of the paused holder: %v", err)
		}
		machine.Resume()
		if err := held.Err(); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("after the pause the hold says %v", err)
		}
	})
}
