package testcluster_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/testcluster"
)

func TestDelayedStepReturnsBeforeItsHoldEnds(t *testing.T) {
	var newest, stale atomic.Int64
	briefly(locking(func(ctx context.Context, token int64) error {
		newest.Store(token)
		if err := testcluster.Step(ctx); err != nil || newest.Load() == token {
			return err
		}
		stale.Add(1)
		if ctx.Err() != nil {
			t.Error("a driver would drop the delayed request")
		}
		if time.Sleep(time.Millisecond); ctx.Err() == nil {
			t.Error("the process does not notice its lost lock")
		}
		return nil
	}), testcluster.WithSeeds(1, 4))(t)
	if stale.Load() == 0 {
		t.Error("no step was delayed beyond a takeover")
	}
}
