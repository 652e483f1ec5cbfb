package group

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func number(variable string, usual int) int {
	if n, err := strconv.Atoi(os.Getenv(variable)); err == nil {
		return n
	}
	return usual
}

// A seed chooses the faults. The order of goroutines differs from run to run.
func TestSimulation(t *testing.T) {
	for i := range number("RAFTLOCK_SIM_SEEDS", 2) {
		seed := testsize.FirstSeed() + uint64(i)
		t.Run(fmt.Sprint("RAFTLOCK_TEST_SEED=", seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { simulate(t, seed) })
			synctest.Test(t, func(t *testing.T) { simulateColdStart(t, seed) })
			synctest.Test(t, func(t *testing.T) {
				simulateChangingList(fixtureOn(t, testcluster.New(t, 1, testcluster.WithSeed(seed))), rand.New(rand.NewPCG(seed, 0)))
			})
		})
	}
}

// simulateColdStart starts a service as embed.Run does: its replicas call Spread before they have a cluster.
func simulateColdStart(t *testing.T, seed uint64) {
	d := testcluster.NewDeployment(t, testcluster.DeploymentConfig{Seed: seed, Arbiter: true, WithoutJoin: true})
	d.Arbiter().Delay(2 * time.Millisecond)
	dice, f := rand.New(rand.NewPCG(seed, 0)), fixtureOn(t, nil)
	ids, apart := numbered("i", 2+dice.IntN(3)), 300*time.Millisecond<<dice.IntN(6)
	for _, id := range ids {
		items, lists := sixty[:24], make(chan []string, 1)
		if seed%2 == 0 {
			lists <- items
			items = nil
		}
		defer f.spread(d.Start("").Client(), id, items, WithSticky(time.Minute), WithItems(lists), OnError(func(string, error) {}))()
		time.Sleep(apart)
	}
	f.even(20*time.Second, 24, ids...)
}

const leadership = "(leader)"

// world watches a deployment from outside.
type world struct {
	*testcluster.Deployment
	t    *testing.T
	dice *rand.Rand
	all  sync.WaitGroup

	mu     sync.Mutex
	apps   map[*testcluster.Instance]*app // that run
	tokens map[string]int64
}

// app is the service in one instance.
type app struct {
	election *Election
	items    []string
	stop     context.CancelFunc
	paused   bool
	works    map[string]context.Context
}

func simulate(t *testing.T, seed uint64) {
	w := &world{t: t, dice: rand.New(rand.NewPCG(seed, 0)), apps: map[*testcluster.Instance]*app{}, tokens: map[string]int64{}}
	w.Deployment = testcluster.NewDeployment(t, testcluster.DeploymentConfig{Seed: seed, VoterGrace: 3 * time.Second, InitPause: time.Second})
	defer w.all.Wait()
	for range 4 {
		w.employ(w.Start(""))
	}
	defer func() {
		for _, a := range w.apps {
			a.stop()
		}
	}()
	w.calm()
	for range 6 {
		w.fault()
	}
	w.calm()
	w.loseMajority()
	w.calm()
}

// employ gives an instance one of two lists, as in a rollout.
func (w *world) employ(i *testcluster.Instance) {
	ctx, stop := context.WithCancel(w.t.Context())
	opts := []Option{WithID(i.Name()), WithTTL(4 * time.Second), WithPreference(w.dice.Int32N(2), 2*time.Second)}
	a := &app{election: NewElection(i.Client(), "g", opts...), items: sixty[3*w.dice.IntN(2):][:9], stop: stop, works: map[string]context.Context{}}
	slow := time.Duration(w.dice.IntN(2)) * time.Second
	work := func(ctx context.Context, item string, token int64) error {
		w.begin(ctx, a, item, token)
		<-ctx.Done()
		time.Sleep(slow)
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.apps[i] = a
	w.all.Go(func() { _ = Spread(ctx, i.Client(), "g", a.items, work, opts...) })
	w.all.Go(func() {
		_ = a.election.Run(ctx, func(ctx context.Context, token int64) error { return work(ctx, leadership, token) })
	})
}

func (w *world) begin(ctx context.Context, a *app, item string, token int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if ctx.Err() == nil && token <= w.tokens[item] {
		w.t.Errorf("%s: token %d follows %d", item, token, w.tokens[item])
	}
	a.works[item], w.tokens[item] = ctx, max(token, w.tokens[item])
	w.owned()
}

// owned checks that nothing has two owners, and returns what has one. w.mu is held.
func (w *world) owned() map[string]int {
	owners, leaders := map[string]int{}, 0
	for _, a := range w.apps {
		for item, ctx := range a.works {
			if !a.paused && ctx.Err() == nil {
				owners[item]++
			}
		}
		if !a.paused && a.election.IsLeader() {
			leaders++
		}
	}
	for item, n := range owners {
		if n > 1 || leaders > 1 {
			w.t.Errorf("%s has %d owners, and %d instances lead", item, n, leaders)
		}
	}
	return owners
}

func (w *world) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		w.change(func() {})
	}
}

func (w *world) change(how func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	how()
	w.owned()
}

func (w *world) kill(instances ...*testcluster.Instance) {
	for _, i := range instances {
		a := w.apps[i]
		w.change(func() { delete(w.apps, i) })
		defer a.stop()
	}
	w.Kill(instances...)
}

func (w *world) fault() {
	all := w.Instances()
	victim, span := all[w.dice.IntN(len(all))], time.Duration(w.dice.Int64N(int64(8*time.Second)))
	a := w.apps[victim]
	switch w.dice.IntN(5) {
	case 0: // a step of a rollout
		w.employ(w.Start(""))
		w.pass(span)
		a.stop()
		w.Stop(victim)
		w.change(func() { delete(w.apps, victim) })
	case 1:
		w.Settle()
		w.kill(victim)
		w.pass(span)
		w.employ(w.Start(""))
	case 2:
		w.change(func() { a.paused = true })
		w.Pause(victim)
		w.pass(span)
		w.Resume(victim)
		w.change(func() { a.paused = false })
	case 3:
		w.Partition(append(all[:w.dice.IntN(2)], victim)...)
		w.pass(span)
		w.Heal()
	default:
		a.election.Resign()
	}
	w.pass(span / 4)
}

func (w *world) loseMajority() {
	gone := w.Settle()[:2]
	w.kill(gone...)
	w.employ(w.Start(""))
	w.pass(4 * time.Second)
	if err := w.Instances()[0].Recover(w.t.Context(), 4*time.Second, false, gone...); err != nil {
		w.t.Fatal(err)
	}
}

// calm waits until there is a leader, and each listed item runs.
func (w *world) calm() {
	var missing []string
	for range 60 {
		w.pass(time.Second)
		w.change(func() {
			missing = []string{leadership}
			for _, a := range w.apps {
				missing = append(missing, a.items...)
			}
			owned := w.owned()
			missing = slices.DeleteFunc(missing, func(item string) bool { return owned[item] == 1 })
		})
		if len(missing) == 0 {
			return
		}
	}
	w.t.Fatalf("nobody runs %v", missing)
}
