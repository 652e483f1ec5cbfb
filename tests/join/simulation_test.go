package join

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/clusterhooks"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func number(variable string, usual int) int {
	if n, err := strconv.Atoi(os.Getenv(variable)); err == nil {
		return n
	}
	return usual
}

// A seed chooses the faults. The order of goroutines, and the ids, differ from run to run.
func TestSimulation(t *testing.T) {
	for i := range number("RAFTLOCK_SIM_SEEDS", testsize.Less(1, 2)) {
		seed := testsize.FirstSeed() + uint64(i)
		t.Run(fmt.Sprint("RAFTLOCK_TEST_SEED=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { simulate(t, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

type world struct {
	*testcluster.Deployment
	t       *testing.T
	dice    *rand.Rand
	ctx     context.Context
	workers sync.WaitGroup
	stop    map[*testcluster.Instance]context.CancelFunc
	down    []*testcluster.Instance // their disks are kept
	cluster atomic.Value
	grants  atomic.Int64
	leaders *leaders // nil without an election

	ephemeral bool
}

func simulate(t *testing.T, dice *rand.Rand) {
	ctx, cancel := context.WithCancel(t.Context())
	w := &world{t: t, dice: dice, ctx: ctx, stop: map[*testcluster.Instance]context.CancelFunc{}}
	defer w.workers.Wait()
	defer cancel()
	cfg := testcluster.DeploymentConfig{Voters: 3 + 2*dice.IntN(2), VoterGrace: time.Second + w.span(), UnlistAfter: 2 * w.span(), InitPause: time.Second}
	cfg.Seed = dice.Uint64()
	if dice.IntN(3) == 0 { // without AutoInit, DNS may also lack instances
		cfg.InitPause, cfg.ListAfter = 0, w.span()
	}
	w.ephemeral = dice.IntN(2) == 0
	w.Deployment = testcluster.NewDeployment(t, cfg)
	clusterhooks.OfDeployment(w.Deployment).KeepReleaseWindow()
	for range 3 + dice.IntN(4) {
		w.add()
	}
	if cfg.InitPause == 0 {
		check(t, w.Init(0))
	}
	w.rage()
	verify := keepsLock(t, w.Deployment)
	w.burstAlone()
	w.loseDisk()
	switch w.rage(); {
	case dice.IntN(2) == 0:
		w.loseMajority()
	case w.ephemeral:
		w.shrinkAndGrow()
	default:
		w.loseDisk()
	}
	if verify(); w.grants.Load() == 0 {
		t.Error("nothing was granted")
	}
}

func (w *world) span() time.Duration { return time.Duration(w.dice.Int64N(int64(2 * time.Second))) }

func (w *world) add() *testcluster.Instance {
	start := w.Start
	if w.ephemeral {
		start = w.StartEphemeral
	}
	i := start(fmt.Sprint("zone", w.dice.IntN(3)))
	w.employ(i)
	return i
}

// employ lets an instance contend for a lock, and watch for a second cluster.
func (w *world) employ(i *testcluster.Instance) {
	ctx, stop := context.WithCancel(w.ctx)
	w.stop[i] = stop
	w.workers.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			if held, err := client.Hold(ctx, i.Client(), "contended", client.WithTTL(time.Second)); err == nil {
				w.grants.Add(1)
				time.Sleep(400 * time.Millisecond)
				_ = held.Release(ctx) // the history has the result
			}
		}
	})
	w.workers.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(200 * time.Millisecond) {
			if n := i.Node(); n != nil && n.ClusterID() != "" && !w.cluster.CompareAndSwap(nil, n.ClusterID()) && w.cluster.Load() != n.ClusterID() {
				w.t.Errorf("%s is in a second cluster", i.Name())
				return
			}
		}
	})
}

func (w *world) some(most int) []*testcluster.Instance {
	all := w.Instances()
	w.dice.Shuffle(len(all), func(a, b int) { all[a], all[b] = all[b], all[a] })
	return all[:min(len(all), 1+w.dice.IntN(most))]
}

func (w *world) end(how func(...*testcluster.Instance), instances ...*testcluster.Instance) {
	how(instances...)
	for _, i := range instances {
		w.stop[i]()
	}
}

// rage makes faults that overlap, and then ends them. A disk that will return counts as an
// instance that runs, so before the first settling, a killed instance restarts at once.
func (w *world) rage() {
	founded := w.cluster.Load() != nil && w.grants.Load() > 0
	for range 5 {
		switch fault := w.dice.IntN(6); {
		case fault == 0:
			w.Partition(w.some(3)...)
		case fault == 1:
			w.Heal()
		case fault == 2:
			w.add()
		case fault == 3 && len(w.down) > 0:
			w.restart()
		case !founded:
			victim := w.some(1)[0]
			w.end(w.Kill, victim)
			w.employ(w.Restart(victim))
		case len(w.down) == 0: // so one stays that has met the cluster
			w.down = w.some(2)
			w.end([]func(...*testcluster.Instance){w.Kill, w.Stop}[fault%2], w.down...)
		}
		untilFault := w.span()
		if w.dice.IntN(8) == 0 {
			w.burst(untilFault)
		}
		w.stall(w.some(1)[0])
		time.Sleep(untilFault)
	}
	mendAll(w.Deployment)
	w.restart()
}

// stall may hold up an instance or its disk, or let both go on.
func (w *world) stall(i *testcluster.Instance) {
	switch w.dice.IntN(6) {
	case 0:
		w.DelayDisk(i, w.span()/20, w.span()/10)
	case 1:
		w.HangDisk(i)
	case 2:
		if w.leaders != nil {
			w.leaders.forget(i)
		}
		w.Pause(i)
	default:
		w.MendDisk(i)
		w.Resume(i)
	}
}

func (w *world) restart() {
	for _, old := range w.down {
		w.employ(w.Restart(old))
	}
	w.down = nil
}

// loseDisk takes voters away for good, as many as the cluster must survive.
func (w *world) loseDisk() {
	voters := w.Settle()
	victim := voters[w.dice.IntN(len(voters))]
	for _, i := range w.some(len(voters)) {
		w.DelayDisk(i, w.span()/100, w.span()/100)
	}
	switch w.dice.IntN(4) {
	case 3:
		w.rollByKilling(voters)
	case 0:
		w.end(w.Kill, victim)
		w.employ(w.RestartEmpty(victim))
	case 1:
		w.end(w.Kill, victim)
		w.add()
	default:
		for len(w.Instances()) < len(voters)+3 {
			w.add()
		}
		w.Settle()
		w.end(w.Stop, voters...)
	}
	w.Settle()
}

// rollByKilling replaces instances without Close. Each goes as soon as the last new one passes its probe.
func (w *world) rollByKilling(old []*testcluster.Instance) {
	w.dice.Shuffle(len(old), func(a, b int) { old[a], old[b] = old[b], old[a] })
	for _, victim := range old {
		w.end(w.Kill, victim)
		time.Sleep(w.span())
		for next, begun := w.add(), time.Now(); next.Probe(w.ctx) != nil; time.Sleep(2 * time.Millisecond) {
			if time.Since(begun) > time.Minute {
				w.t.Fatalf("the rollout is stuck: %v", next.Probe(w.ctx))
			}
		}
	}
}

// shrinkAndGrow closes all instances but one or two for good. One of them may be killed instead,
// or lose its link to those that stay. A log remains, although it may need a recovery.
func (w *world) shrinkAndGrow() {
	voters, staying := w.Settle(), w.some(2)
	leaving := slices.DeleteFunc(w.Instances(), func(i *testcluster.Instance) bool { return slices.Contains(staying, i) })
	switch fault := w.dice.IntN(3); {
	case fault == 0 && len(leaving) > 1:
		w.end(w.Kill, leaving[0])
		w.end(w.Stop, leaving[1:]...)
	case fault == 1 && slices.Contains(voters, staying[0]):
		w.stopWithBrokenLink(leaving, staying[0])
	default:
		w.end(w.Stop, leaving...)
	}
	for range 2 + w.dice.IntN(2) {
		time.Sleep(w.span())
		w.add()
	}
}

func (w *world) stopWithBrokenLink(leaving []*testcluster.Instance, stays *testcluster.Instance) {
	cut := leaving[w.dice.IntN(len(leaving))]
	for _, i := range leaving {
		if node := i.Node(); node != nil && node.IsLeader() {
			cut = i
		}
	}
	w.end(func(instances ...*testcluster.Instance) {
		wait := w.BeginStop(instances...)
		time.Sleep(3 * w.span())
		w.Cut(cut, stays)
		if w.dice.IntN(2) == 0 {
			time.Sleep(10 * w.span())
			w.Heal()
		}
		wait()
	}, leaving...)
	w.Heal()
	recoverAt(w.t, stays, leaving...)
}

var refusedForALeader = regexp.MustCompile("is connected to a leader|is the leader")

// loseMajority kills most voters for good. Two operators recover at once, while an instance restarts.
func (w *world) loseMajority() {
	voters := w.Settle()
	w.dice.Shuffle(len(voters), func(a, b int) { voters[a], voters[b] = voters[b], voters[a] })
	gone := voters[:(len(voters)+1)/2]
	w.end(w.Kill, gone...)
	w.add()
	for _, i := range w.Instances() {
		w.DelayDisk(i, w.span()/20, w.span()/20) // so that the steps take time
	}
	time.Sleep(4 * time.Second)
	ctx, interrupt := context.WithTimeout(w.ctx, w.span())
	defer interrupt()
	var operators sync.WaitGroup
	for _, at := range w.some(2) {
		operators.Go(func() { _ = at.Recover(ctx, time.Second, false, gone...) }) // either may fail
	}
	time.Sleep(w.span() / 2)
	victim := w.some(1)[0]
	w.end(w.Kill, victim)
	w.employ(w.Restart(victim))
	operators.Wait()
	mendAll(w.Deployment)
	time.Sleep(5 * time.Second)
	if err := w.some(1)[0].Recover(w.ctx, time.Second, false, gone...); err != nil && !refusedForALeader.MatchString(err.Error()) {
		w.t.Fatalf("the repeat: %v", err)
	}
}
