package gocronlock

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-co-op/gocron/v2"

	"github.com/raftlock/raftlock/testcluster"
)

func TestElectorMovesTheJobsWhenTheLeaderIsCutOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := testcluster.New(t, 3)
		machines := []*testcluster.Client{cluster.Client(), cluster.Client()}
		var runs [2]atomic.Int32
		var electors sync.WaitGroup
		t.Cleanup(electors.Wait)
		for i, locks := range machines {
			elector := new(Elector)
			electors.Go(func() {
				if err := elector.Run(t.Context(), locks, "cron"); !errors.Is(err, context.Canceled) {
					t.Error(err)
				}
			})
			everyMinute(t, gocron.WithDistributedElector(elector), 0, 0, &runs[i])
			time.Sleep(time.Second)
		}
		time.Sleep(4 * time.Minute)
		machines[0].Cut()
		time.Sleep(6 * time.Minute)
		if first, second := runs[0].Load(), runs[1].Load(); first != 4 || second != 6 {
			t.Errorf("%d and %d runs, want 4 and 6", first, second)
		}
	})
}
