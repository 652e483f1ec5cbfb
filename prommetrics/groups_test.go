package prommetrics_test

import (
	"context"
	"maps"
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

func TestElectionShowsWhetherItHasALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		locks := testcluster.New(t, 3).Client()
		groups := prommetrics.NewGroups(locks)
		check := func(want map[string]float64) {
			t.Helper()
			if got := jobGauges(t, groups); !maps.Equal(got, want) {
				t.Errorf("got %v, want %v", got, want)
			}
		}
		ctx, leave := context.WithCancel(t.Context())
		defer leave()
		err := group.NewElection(locks, "shop").Run(ctx, func(context.Context, int64) error {
			defer leave()
			check(map[string]float64{"raftlock_election_has_leader": 1}) // and no series of items
			return nil
		})
		if err != nil {
			t.Error(err)
		}
		time.Sleep(59 * time.Minute)
		check(map[string]float64{"raftlock_election_has_leader": 0})
		time.Sleep(2 * time.Minute)
		check(nil)
	})
}
