package testcluster_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/schedule"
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

// The service starts its job in a goroutine, so only the instance can wait for it.
func TestStopLetsARunFinishWithinThirtySeconds(t *testing.T) {
	type work = func(context.Context) error
	job := func(ctx context.Context, c client.Client, w work) {
		_ = schedule.Run(ctx, c, "job", "1 0 * * *", func(ctx context.Context, _ time.Time, _ int64) error { return w(ctx) })
	}
	once := func(ctx context.Context, c client.Client, w work) {
		_, _ = client.Once(ctx, c, "job", time.Hour, func(ctx context.Context, _ int64) error { return w(ctx) })
	}
	detached := func(ctx context.Context, c client.Client, w work) { job(context.WithoutCancel(ctx), c, w) }
	nested := func(ctx context.Context, c client.Client, w work) {
		job(ctx, c, func(ctx context.Context) error {
			_, err := client.Once(ctx, c, "item", time.Hour, func(ctx context.Context, _ int64) error { return w(ctx) })
			return err
		})
	}
	stop, kill := (*testcluster.Deployment).Stop, (*testcluster.Deployment).Kill
	for name, c := range map[string]struct {
		call        func(context.Context, client.Client, work)
		end         func(*testcluster.Deployment, ...*testcluster.Instance)
		takes, gets time.Duration
	}{
		"a job":                 {job, stop, 19 * time.Second, 19 * time.Second},
		"Once":                  {once, stop, 19 * time.Second, 19 * time.Second},
		"a job without context": {detached, stop, 19 * time.Second, 19 * time.Second},
		"Once in a job":         {nested, stop, 19 * time.Second, 19 * time.Second},
		"a long job":            {job, stop, time.Hour, 20 * time.Second},
		"a long Once":           {once, stop, time.Hour, 20 * time.Second},
		"a killed job":          {job, kill, time.Hour, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				runners, lasted := make(chan *testcluster.Instance, 3), make(chan time.Duration, 3)
				d := testcluster.Deploy(t, 3)
				d.Serve(func(ctx context.Context, i *testcluster.Instance) error {
					go c.call(ctx, i.Client(), func(ctx context.Context) error {
						begun := time.Now()
						runners <- i
						select {
						case <-time.After(c.takes):
						case <-ctx.Done():
						}
						lasted <- time.Since(begun)
						return nil
					})
					<-ctx.Done()
					return nil
				})
				runner := <-runners
				signalled := time.Now()
				c.end(d, runner)
				if stopped, got := time.Since(signalled), <-lasted; got != c.gets || stopped > c.gets+2*time.Second {
					t.Errorf("the run has got %v, want %v; the instance has stopped after %v", got, c.gets, stopped)
				}
				time.Sleep(45 * time.Second)
				if repeated := len(runners) > 0; repeated != (c.gets < c.takes) {
					t.Errorf("the run was repeated: %t", repeated)
				}
			})
		})
	}
}

// An HTTP server uses most of the time, and the work hangs.
func TestTimeToStopCountsFromSIGTERM(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d, exited := testcluster.DeployWithArbiter(t, 3), make(chan struct{})
		defer close(exited)
		first := d.Instances()[0]
		d.Serve(func(ctx context.Context, i *testcluster.Instance) error {
			if i == first {
				hang := func(context.Context, int64) error { <-exited; return nil }
				go client.Lead(ctx, i.Client(), "leader", hang)
				go client.Once(context.WithoutCancel(ctx), i.Client(), "run", time.Hour, hang)
				<-ctx.Done()
				time.Sleep(15 * time.Second)
				go client.Once(context.WithoutCancel(ctx), i.Client(), "late run", time.Hour, hang)
				time.Sleep(time.Second)
			}
			<-ctx.Done()
			return nil
		})
		time.Sleep(time.Second)
		begun := time.Now()
		if d.Stop(first); time.Since(begun) < 20*time.Second || time.Since(begun) > 25*time.Second {
			t.Errorf("the stop has taken %v", time.Since(begun))
		}
	})
}
