package testcluster_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func TestReplaceStopsTheServiceFirst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var started, saved atomic.Int32
		d := testcluster.Deploy(t, 3)
		d.Serve(func(ctx context.Context, i *testcluster.Instance) error {
			started.Add(1)
			<-ctx.Done()
			time.Sleep(3 * time.Second)
			return client.Do(context.WithoutCancel(ctx), i.Client(), "last save", func(context.Context, int64) error {
				saved.Add(1)
				return nil
			})
		})
		for _, old := range d.Instances() {
			d.Replace(old)
		}
		d.Kill(d.Instances()[0])
		time.Sleep(5 * time.Second)
		if started.Load() != 6 || saved.Load() != 3 {
			t.Errorf("%d services have started and %d have saved, want 6 and 3", started.Load(), saved.Load())
		}
	})
}
