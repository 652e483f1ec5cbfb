package group

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

// ledger has the latest work on each item in a Scenario.
type ledger struct {
	t          *testing.T
	faultsOver atomic.Bool

	mu     sync.Mutex
	latest map[string]entry
	steps  map[string]int
}

type entry struct {
	ctx     context.Context
	process *testcluster.Process
	token   int64
}

func (l *ledger) begin(item string, e entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !e.process.Running() || e.ctx.Err() != nil {
		return
	}
	if last, ok := l.latest[item]; ok && (e.token <= last.token || last.process.Running() && last.ctx.Err() == nil) {
		l.t.Errorf("%s runs at %s with token %d, and at %s with %d", item, last.process.Name(), last.token, e.process.Name(), e.token)
	}
	l.latest[item] = e
}

// work is slow to start and to stop. It always fails at one process, and now and then at the others.
func (l *ledger) work(p *testcluster.Process) func(context.Context, string, int64) error {
	return func(ctx context.Context, item string, token int64) error {
		l.begin(item, entry{ctx, p, token})
		dice := rand.New(rand.NewPCG(uint64(token), 0))
		time.Sleep(time.Duration(dice.IntN(2)) * time.Second)
		defer time.Sleep(time.Duration(dice.IntN(3)) * time.Second)
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			if testcluster.Step(ctx) != nil || p.Index() == 0 || !l.faultsOver.Load() && dice.IntN(40) == 0 {
				return errBroken
			}
			l.mu.Lock()
			l.steps[item]++
			l.mu.Unlock()
		}
		return nil
	}
}

func (l *ledger) takeSteps() map[string]int {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer clear(l.steps)
	return maps.Clone(l.steps)
}

func TestExploreSpread(t *testing.T) {
	balance, items := placements["balance"], sixty[:10]
	for name, opts := range map[string][]Option{"balance": {balance}, "sticky": {sticky}, "mixed": {balance, sticky}} {
		t.Run(name, func(t *testing.T) {
			if name != "mixed" {
				testsize.FullOnly(t)
			}
			testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
				l := &ledger{t: t, latest: map[string]entry{}, steps: map[string]int{}}
				s.OnRecovered(func() {
					l.faultsOver.Store(true)
					l.takeSteps()
					time.Sleep(time.Minute)
					steps := l.takeSteps()
					if slices.ContainsFunc(items, func(item string) bool { return steps[item] < 20 }) {
						t.Errorf("in a minute, the items have worked for these seconds: %v", steps)
					}
				})
				s.Run(4, func(ctx context.Context, p *testcluster.Process) error {
					return Spread(ctx, p.Client(), "g", items, l.work(p), WithID(p.Name()), opts[p.Index()%len(opts)])
				})
			}, testcluster.WithSeeds(testsize.FirstSeed(), number("RAFTLOCK_SIM_SEEDS", 1)), testcluster.WithDuration(90*time.Second))
		})
	}
}
