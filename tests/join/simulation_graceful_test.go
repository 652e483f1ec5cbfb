package join

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/join/mandate"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// Instances start, drain and stop in any order, and nothing crashes. So no start may find the cluster
// abandoned, and no work that has finished may run again.
func TestSimulationOfGracefulStops(t *testing.T) {
	for i := range number("RAFTLOCK_SIM_SEEDS", testsize.Less(1, testsize.Raced(1, 4))) {
		seed := testsize.FirstSeed() + uint64(i)
		t.Run(fmt.Sprint("RAFTLOCK_TEST_SEED=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { simulateGracefulStops(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

// The last voter stays for the run, and gives the replacement a vote meanwhile. Whether the run ends before,
// during or after that handover depends on the moment and on the database.
func TestReplacementThatStartsDuringADrainGetsTheCluster(t *testing.T) {
	for n := range testsize.Raced(2, 6) {
		synctest.Test(t, func(t *testing.T) {
			g := &graceful{site: newSite(t, testcluster.DeploymentConfig{Arbiter: true, WithoutJoin: true})}
			defer g.running.Wait()
			g.Arbiter().Delay(time.Duration(50-8*n) * time.Millisecond)
			start(g.Deployment, 2)
			old := g.Settle()
			g.beginRun(old[0], 15*time.Second)
			time.Sleep(time.Second)
			stopped := g.BeginStop(old...)
			time.Sleep(7*time.Second + time.Duration(n)*170*time.Millisecond)
			g.Start("")
			stopped()
			g.checkCluster()
			if reason := g.record().Began.Reason; reason != mandate.Bootstrap {
				t.Errorf("the replacement has needed a takeover: %s", reason)
			}
		})
	}
}

type graceful struct {
	*site
	dice     *rand.Rand
	running  sync.WaitGroup // the runs and the stops
	runs     int
	finished sync.Map // the names of the runs whose function has succeeded
}

func simulateGracefulStops(t *testing.T, dice *rand.Rand) {
	g := &graceful{dice: dice}
	g.site = newSite(t, testcluster.DeploymentConfig{
		Arbiter: true, WithoutJoin: dice.IntN(4) > 0, Seed: dice.Uint64(), ListAfter: g.upTo(2 * time.Second), UnlistAfter: g.upTo(4 * time.Second),
	})
	defer g.running.Wait()
	g.Arbiter().Delay(2*time.Millisecond + g.upTo([]time.Duration{48 * time.Millisecond, 2 * time.Second}[dice.IntN(2)]))
	for range 3 {
		start(g.Deployment, max(1+dice.IntN(4)-len(g.Instances()), 0))
		g.Settle()
		for range 2 + dice.IntN(6) {
			g.step()
			g.pass(g.upTo([]time.Duration{200 * time.Millisecond, 2 * time.Second, 10 * time.Second}[dice.IntN(3)]))
		}
		if len(g.Instances()) == 0 {
			g.Start("")
		}
		g.pass(time.Second)
		g.running.Wait()
		g.checkCluster()
	}
}

func (g *graceful) upTo(d time.Duration) time.Duration { return time.Duration(g.dice.Int64N(int64(d))) }

func (g *graceful) step() {
	all := g.Instances()
	g.dice.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
	switch kind := g.dice.IntN(4); {
	case len(all) == 0, kind == 0:
		for range 1 + g.dice.IntN(3) {
			g.note("starts", g.Start(""))
		}
	case kind == 1:
		g.stop(all[:1+g.dice.IntN(len(all))])
	default:
		g.stop(all)
	}
}

func (g *graceful) note(event string, i *testcluster.Instance) {
	g.t.Logf("%s %s (%s) %s", time.Now().Format("04:05.000"), i.Name(), i.Role(), event)
}

// stop sends SIGTERM to instances, some of which are in a run. Their hosts use embed.Run, or only Close.
func (g *graceful) stop(instances []*testcluster.Instance) {
	for _, i := range instances {
		if g.dice.IntN(2) == 0 {
			g.beginRun(i, g.upTo(15*time.Second))
		}
	}
	time.Sleep(200 * time.Millisecond)
	for _, i := range instances {
		g.note("stops", i)
		if g.dice.IntN(2) == 0 {
			clusterhooks.OfDeployment(g.Deployment).BeginDrain(i.Name())
		}
		wait := g.BeginStop(i)
		g.running.Go(func() { wait(); g.note("has exited", i) })
	}
}

func (g *graceful) beginRun(i *testcluster.Instance, takes time.Duration) {
	g.runs++
	name := fmt.Sprint("run/", g.runs)
	g.running.Go(func() {
		_, _ = client.Once(g.t.Context(), i.Client(), name, time.Hour, func(ctx context.Context, _ int64) error {
			if time.Sleep(takes); ctx.Err() == nil {
				g.finished.Store(name, true)
			}
			return ctx.Err()
		}, client.WithWait(time.Second)) // checkCluster sees whether it was recorded
	})
}

// pass lets time pass, and watches for a takeover of an abandoned cluster.
func (g *graceful) pass(d time.Duration) {
	if time.Sleep(d); g.record().Began.Reason == mandate.Abandoned {
		g.t.Fatal("the cluster was abandoned")
	}
}

func (g *graceful) checkCluster() {
	c := g.Instances()[0].Client()
	g.grantsWithin(arbiterGrace, c) // an abandoned cluster would need a TTL more
	g.pass(0)
	for name := range g.finished.Range {
		g.finished.Delete(name)
		if ran, err := client.Once(g.t.Context(), c, name.(string), time.Hour, doNothing, client.WithWait(healTime)); ran || err != nil {
			g.t.Fatalf("%s has run again: %v, %v", name, ran, err)
		}
	}
}
