package join

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/clustertest"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func addressesOf(d *testcluster.Deployment, instances ...*testcluster.Instance) (addrs []string) {
	for _, i := range instances {
		addrs = append(addrs, clusterhooks.OfDeployment(d).AddressOf(i.Name()))
	}
	return addrs
}

func balancerTo(d *testcluster.Deployment, instances ...*testcluster.Instance) *clustertest.Balancer {
	return clustertest.NewBalancer(clusterhooks.OfDeployment(d).Connect, addressesOf(d, instances...)...)
}

func dialBalancer(t *testing.T, b *clustertest.Balancer) client.Client {
	return b.Dial(t, client.Config{Logger: slog.New(slog.DiscardHandler)})
}

func doWithin(limit time.Duration, cl client.RaftLockClient, lock string, opts ...client.HoldOption) error {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return client.Do(ctx, cl, lock, func(context.Context, int64) error { return nil }, opts...)
}

func TestClientBehindABalancerLeavesAnInstanceThatIsCutOff(t *testing.T) {
	for name, role := range map[string]role{"leader": leader, "follower": follower, "no vote": nonVoter} {
		for _, staysListed := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s,staysListed=%t", name, staysListed), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := testcluster.Deploy(t, 4)
					roles := byRole(d)
					b := balancerTo(d, roles[role])
					caller := dialBalancer(t, b)
					check(t, doWithin(time.Second, caller, "before"))
					held, err := client.Hold(t.Context(), dialBalancer(t, b), "held", client.WithTTL(10*time.Second))
					check(t, err)
					if b.SetTargets(addressesOf(d, roles[otherFollower])...); staysListed {
						b.SetTargets(addressesOf(d, d.Instances()...)...)
					}
					d.Partition(roles[role])
					time.Sleep(12 * time.Second)
					check(t, held.Err())
					check(t, doWithin(10*time.Second, caller, "after", client.WithWait(10*time.Second)))
					check(t, held.Release(t.Context()))
				})
			})
		}
	}
}

func TestCallOutlastsRedialsThatReachTheSameInstance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 4)
		roles := byRole(d)
		b := balancerTo(d, roles[nonVoter])
		cl := dialBalancer(t, b)
		check(t, doWithin(time.Second, cl, "before"))
		d.Partition(roles[nonVoter])
		time.Sleep(5 * time.Second)
		serving := addressesOf(d, roles[follower])
		time.AfterFunc(3*time.Second, func() { b.SetTargets(serving...) })
		check(t, doWithin(10*time.Second, cl, "after", client.NoWait()))
	})
}

func TestClientBehindABalancerDialsOnlyWhenItIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := testcluster.Deploy(t, 4)
		instance := byRole(d)[nonVoter]
		b := balancerTo(d, instance)
		cl := dialBalancer(t, b)
		held, err := client.Hold(t.Context(), cl, "busy")
		check(t, err)
		synctest.Wait() // the call has needed only the first of the client's two connections
		dials := func(period time.Duration) int {
			before := b.Connections()
			for end := time.Now().Add(period); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
				if doWithin(100*time.Millisecond, cl, "busy", client.NoWait()) == nil {
					t.Error("the lock was free")
				}
			}
			return b.Connections() - before
		}
		if n := dials(3 * time.Second); n != 0 {
			t.Errorf("a busy lock has caused %d connections", n)
		}
		d.Partition(instance)
		time.Sleep(5 * time.Second)
		if n := dials(6 * time.Second); n == 0 || n > 8 {
			t.Errorf("an outage of 6 s has caused %d connections, want two every 2 s", n)
		}
		d.Heal()
		d.Settle()
		check(t, held.Release(t.Context()))
	})
}

func TestRolloutBehindABalancerFailsNoCall(t *testing.T) {
	testsize.FullOnly(t)
	for _, size := range testsize.Pick([]int{1, 4}, []int{1, 2, 3, 4, 6}) {
		// A balancer's health check may notice only after an instance has ended.
		for _, isLate := range []bool{false, true} {
			t.Run(fmt.Sprintf("instances=%d,late=%t", size, isLate), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := testcluster.DeployWithArbiter(t, size)
					b := balancerTo(d, d.Instances()...)
					stop := callThrough(t, b)
					for _, old := range d.Instances() {
						<-d.Start("").Ready()
						staying := slices.DeleteFunc(d.Instances(), func(i *testcluster.Instance) bool { return i == old })
						if b.SetTargets(addressesOf(d, staying...)...); isLate {
							b.SetTargets(addressesOf(d, d.Instances()...)...)
						}
						d.Stop(old)
						time.Sleep(time.Second)
						b.SetTargets(addressesOf(d, staying...)...)
					}
					stop()
				})
			})
		}
	}
}

// callThrough has several clients make calls with a deadline of 1 s, until stop is called.
func callThrough(t *testing.T, b *clustertest.Balancer) (stop func()) {
	running, end := context.WithCancel(t.Context())
	var callers sync.WaitGroup
	for i, wait := range []client.HoldOption{client.NoWait(), client.WithWait(time.Second), client.WithPriority(0)} {
		cl := dialBalancer(t, b)
		check(t, doWithin(time.Second, cl, "first")) // one after the other, so that they reach different instances
		callers.Go(func() {
			for n := 0; running.Err() == nil; n++ {
				if err := doWithin(time.Second, cl, fmt.Sprint(i, "/", n), wait); err != nil {
					t.Errorf("call %d of client %d: %v", n, i, err)
				}
				time.Sleep(47 * time.Millisecond)
			}
		})
	}
	return func() {
		end()
		callers.Wait()
	}
}
