package prommetrics_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/group"
	"github.com/raftlock/raftlock/prommetrics"
	"github.com/raftlock/raftlock/testcluster"
)

func TestItemWhoseWorkKeepsFailingIsUnowned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster, ended := testcluster.New(t, 3), make(chan error)
		ctx, stop := context.WithCancel(t.Context())
		go func() {
			ended <- group.Spread(ctx, cluster.Client(), "shop", []string{"a", "b", "broken"}, func(ctx context.Context, item string, _ int64) error {
				if item != "broken" {
					<-ctx.Done()
				}
				return nil
			})
		}()
		time.Sleep(10 * time.Second)
		got := jobGauges(t, prommetrics.NewGroups(cluster.Client()))
		if got["raftlock_group_items"] != 3 || got["raftlock_group_unowned_items"] != 1 {
			t.Errorf("got %v", got)
		}
		stop()
		<-ended
	})
}

func TestElectionAloneHasNoSeries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 3).Client()
		err := group.NewElection(locks, "shop").Run(t.Context(), func(context.Context, int64) error {
			if got := jobGauges(t, prommetrics.NewGroups(locks)); len(got) != 0 {
				t.Errorf("got %v", got)
			}
			return nil
		})
		if err != nil {
			t.Error(err)
		}
	})
}
