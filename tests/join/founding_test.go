package join

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/bootstrap"
	"github.com/raftlock/raftlock/internal/join/operator"
	"github.com/raftlock/raftlock/testcluster"
)

// wantWaiting checks that an instance has no cluster, and says why.
func wantWaiting(t *testing.T, i *testcluster.Instance, words string) {
	t.Helper()
	time.Sleep(10 * time.Second)
	if _, err := i.Client().Health(t.Context(), &client.HealthRequest{}); i.Node() != nil || !strings.Contains(fmt.Sprint(err), words) {
		t.Fatalf("a %s says %v, want %q", i.Role(), err, words)
	}
}

func TestInstancesWaitForOneInit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{})
		wantWaiting(t, start(d, 3)[0], "raftlock init")
		check(t, d.Init(0))
		if err := d.Init(0); !errors.Is(err, operator.ErrServes) {
			t.Errorf("the second init: %v", err)
		}
	})
}

func TestAutoInitNeedsThreeAndAllAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{InitPause: time.Second})
		first := start(d, 2)[0]
		wantWaiting(t, first, "needs 3 instances")
		d.Partition(start(d, 4)[1:]...)
		wantWaiting(t, first, "has not answered")
		d.Heal()
		d.Settle()
	})
}

func TestLostMajorityNeedsAnOperator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const pause = 8 * time.Second
		d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{InitPause: pause})
		start(d, 4)
		held, err := client.Hold(t.Context(), d.Settle()[0].Client(), "kept", client.WithTTL(pause))
		check(t, err)
		d.Kill(d.Settle()...)
		survivor := d.Instances()[0] // it was only a client
		d.Kill(survivor)
		d.Restart(survivor)
		wantWaiting(t, start(d, 3)[0], "recover --live")
		if err := d.Init(0); !errors.Is(err, bootstrap.ErrClusterExists) {
			t.Errorf("init beside a survivor: %v", err)
		}

		d.Stop(d.Instances()...)
		begun := time.Now()
		if token := take(t, start(d, 3)[0]); token <= held.Token() || time.Since(begun) < pause {
			t.Errorf("token %d after %v; the old one is %d", token, time.Since(begun), held.Token())
		}
		_ = held.Release(t.Context()) // it is lost
	})
}

func TestOneOrTwoInstancesAreACluster(t *testing.T) {
	for n := 1; n <= 2; n++ {
		synctest.Test(t, func(t *testing.T) {
			d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{})
			all := start(d, n)
			for _, wrong := range []int{0, 3 - n} {
				if err := d.InitExpect(0, wrong); !strings.Contains(fmt.Sprint(err), "--expect") {
					t.Fatalf("%d instances, and --expect %d: %v", n, wrong, err)
				}
			}
			check(t, d.InitExpect(0, n))
			verify := keepsLock(t, d)
			d.Stop(all...)
			for _, old := range all {
				d.Restart(old)
			}
			verify()
			time.Sleep(time.Second)
			for _, i := range d.Instances() {
				if health, err := i.Client().Health(t.Context(), &client.HealthRequest{}); err != nil || !strings.Contains(health.Message, "survives no failure") {
					t.Errorf("%+v, %v", health, err)
				}
			}
		})
	}
}
