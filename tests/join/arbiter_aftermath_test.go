package join_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

func doNothing(context.Context, int64) error { return nil }

// The survivor has the first requests in its log, and grants them when it takes over.
func TestRequestsThatTimeOutBeforeATakeoverLeaveNoLock(t *testing.T) {
	for _, arbiterOutage := range []time.Duration{0, 40 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			d := testcluster.DeployWithArbiter(t, 2)
			voters := d.Settle()
			clients := []client.Client{voters[0].Client(), d.Dial()}
			for _, locks := range clients {
				if err := client.Do(t.Context(), locks, "first", doNothing); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(5 * time.Second)
			d.Arbiter().Down()
			time.AfterFunc(arbiterOutage, d.Arbiter().Heal)
			d.Kill(voters[1])
			var calls sync.WaitGroup
			for n, locks := range clients {
				calls.Go(func() {
					_ = client.Do(t.Context(), locks, fmt.Sprint("late/", n), doNothing, client.WithWait(time.Second))
				})
				calls.Go(func() {
					err := client.Do(t.Context(), locks, fmt.Sprint("patient/", n), func(ctx context.Context, _ int64) error {
						time.Sleep(12 * time.Second) // past a renewal, which fails if the grant was withdrawn
						return ctx.Err()
					}, client.WithWait(time.Hour))
					if err != nil {
						t.Errorf("a call that has waited: %v", err)
					}
				})
			}
			calls.Wait()
			for n := range clients {
				if err := client.Do(t.Context(), clients[0], fmt.Sprint("late/", n), doNothing, client.NoWait()); err != nil {
					t.Errorf("after an outage of the arbiter of %v: %v", arbiterOutage, err)
				}
			}
		})
	}
}

func TestProbeFailsOnlyWhileAllLocksPause(t *testing.T) {
	const ttl = 4 * time.Minute
	for longTTLs, pauses := range map[int]bool{3: false, 40: true} {
		synctest.Test(t, func(t *testing.T) {
			d := testcluster.DeployWithArbiter(t, 1)
			old := d.Instances()[0]
			for n := range longTTLs {
				if _, err := old.Client().Acquire(t.Context(), &client.AcquireRequest{LockID: fmt.Sprint(n), ClientID: "a", TTL: ttl}); err != nil {
					t.Fatal(err)
				}
			}
			d.Kill(old)
			for range 4 { // the last has no vote
				<-d.Start("").Ready()
			}
			time.Sleep(10 * time.Second)
			for _, i := range d.Instances() {
				err := i.Probe(t.Context())
				if (err != nil) != pauses || pauses && !strings.Contains(err.Error(), "grants nothing for another") {
					t.Errorf("%d long TTLs: the probe of a %s gives %v", longTTLs, i.Role(), err)
				}
			}
			health, err := d.Dial().Health(t.Context(), &client.HealthRequest{})
			if err != nil || (health.PauseLeft > 0) != pauses || strings.Contains(health.Warning, "grants nothing") != pauses {
				t.Fatalf("%d long TTLs: the health is %+v: %v", longTTLs, health, err)
			}
			time.Sleep(health.PauseLeft + time.Second)
			for _, i := range d.Instances() {
				if err := i.Probe(t.Context()); err != nil {
					t.Errorf("after the pause, the probe of a %s gives %v", i.Role(), err)
				}
			}
		})
	}
}

func TestFaultOfAnInstanceAfterDoLosesNoRelease(t *testing.T) {
	type deployment = testcluster.Deployment
	for name, fault := range map[string]func(*deployment, *testcluster.Instance){
		"Kill":      func(d *deployment, i *testcluster.Instance) { d.Kill(i) },
		"Partition": func(d *deployment, i *testcluster.Instance) { d.Partition(i) },
		"Pause":     (*deployment).Pause,
	} {
		synctest.Test(t, func(t *testing.T) {
			d := testcluster.Deploy(t, 3)
			voters := d.Settle()
			time.Sleep(time.Second)
			err := client.Do(t.Context(), voters[0].Client(), "a", doNothing)
			if fault(d, voters[0]); err == nil {
				err = client.Do(t.Context(), voters[1].Client(), "a", doNothing, client.WithWait(10*time.Second))
			}
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
}
