package busyhost

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/base/runqueue"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// Each answer of the arbiter waits for the run queue several times, and the spike outlasts the grace period.
func TestSpikeCausesNoTakeover(t *testing.T) {
	testsize.FullOnly(t)
	defer runqueue.SetVirtualDelay(0)
	for _, c := range []struct {
		instances int
		crash     bool
	}{{2, false}, {3, false}, {3, true}} {
		synctest.Test(t, func(t *testing.T) {
			d := testcluster.DeployWithArbiter(t, c.instances)
			voters := d.Settle()
			held, err := client.Hold(t.Context(), voters[1].Client(), "kept")
			if err != nil {
				t.Fatal(err)
			}
			runqueue.SetVirtualDelay(delay)
			d.Arbiter().Delay(4 * delay)
			for _, i := range voters {
				d.DelayDisk(i, delay/2, 0)
			}
			if time.Sleep(30 * time.Second); c.crash {
				d.Kill(voters[0])
			}
			time.Sleep(90 * time.Second)
			for _, i := range d.Instances() {
				if m := i.Metrics(t.Context()).Instance.Arbiter; m.LastTakeover.Reason != "bootstrap" || m.MandateLeft < 20*time.Second || m.Error != "" {
					t.Errorf("%+v: %+v", c, m)
				}
			}
			runqueue.SetVirtualDelay(0)
			if err := held.Release(t.Context()); err != nil {
				t.Errorf("%+v: %v", c, err)
			}
		})
	}
}
