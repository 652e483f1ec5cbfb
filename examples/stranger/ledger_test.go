package stranger

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/fence"
	"github.com/raftlock/raftlock/testcluster"
)

func TestPostingSurvivesTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3, testcluster.WithGRPC())
		cluster.RequireReleased()
		ledger := &Ledger{}
		poster := &Poster{Locks: cluster.Dial(cluster.ClientConfig()), Ledger: ledger}
		for range 3 {
			crashed := cluster.CrashLeader()
			if err := poster.Post(t.Context(), 1); err != nil {
				t.Fatal(err)
			}
			cluster.Restart(crashed)
		}
		if sum := ledger.Sum(); sum != 3 {
			t.Errorf("the sum is %d, want 3", sum)
		}
	})
}

// steppedLedger lets faults strike at each posting, and notes the tokens that the ledger accepts.
type steppedLedger struct {
	Ledger
	mu     sync.Mutex
	tokens []int64
}

func (l *steppedLedger) Add(ctx context.Context, token int64, amount int) error {
	if err := testcluster.Step(ctx); err != nil {
		return err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	err := l.Ledger.Add(ctx, token, amount)
	if err == nil {
		l.tokens = append(l.tokens, token)
	}
	return err
}

func TestPostingUnderFaults(t *testing.T) {
	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
		ledger := &steppedLedger{}
		s.OnRecovered(func() {
			before := ledger.Sum()
			time.Sleep(10 * time.Second)
			if ledger.Sum() == before {
				t.Error("nobody posts after the faults")
			}
		})
		s.Run(3, func(ctx context.Context, p *testcluster.Process) error {
			poster := &Poster{Locks: p.Client(), Ledger: ledger}
			for ctx.Err() == nil {
				_ = poster.Post(ctx, 1) // a fault may fail it
				time.Sleep(5 * time.Second)
			}
			return nil
		})
		if ledger.Sum() != len(ledger.tokens) || !slices.IsSorted(ledger.tokens) {
			t.Errorf("the sum is %d after the tokens %v", ledger.Sum(), ledger.tokens)
		}
	}, testcluster.WithSeeds(1, 3))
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
