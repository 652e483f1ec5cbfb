package group_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

func TestItemIsStuckOnlyAfterItsRunHasEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 1).Client()
		ctx, sigterm := context.WithCancel(t.Context())
		var stopped time.Time
		var reported []time.Duration
		_ = group.Spread(ctx, locks, "shop", []string{"a"}, func(ctx context.Context, _ string, _ int64) error {
			defer time.Sleep(time.Minute) // now it hangs
			return schedule.Run(ctx, locks, "digest", "1 0 * * *", func(context.Context, time.Time, int64) error {
				stopped = time.Now()
				sigterm()
				time.Sleep(2 * time.Minute)
				return nil
			}, schedule.WithDrain(5*time.Minute))
		}, group.OnError(func(_ string, err error) {
			if reported = append(reported, time.Since(stopped).Round(time.Second)); !errors.Is(err, group.ErrStuck) {
				t.Error(err)
			}
		}))
		if len(reported) != 1 || reported[0] != 150*time.Second {
			t.Errorf("the item was reported after %v", reported)
		}
	})
}
