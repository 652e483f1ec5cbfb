package testcluster_test

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// manySteps makes 40 steps at different sites, and tells delayed which of them a pause has delayed.
func manySteps(ctx context.Context, delayed func(int)) error {
	n := 0
	step := func() error {
		begun, err := time.Now(), testcluster.Step(ctx)
		if n++; time.Since(begun) > time.Second {
			delayed(n)
		}
		return err
	}
	five := func() error {
		return errors.Join(
			step(),
			step(),
			step(),
			step(),
			step(),
		)
	}
	return errors.Join(
		five(),
		five(),
		five(),
		five(),
		five(),
		five(),
		five(),
		five(),
	)
}

func TestExploreAddsSeedsUntilEachStepWasDelayed(t *testing.T) {
	skipUnderRace(t)
	var mu sync.Mutex
	delayed, seeds := map[int]bool{}, map[uint64]bool{}
	testcluster.Explore(t, func(_ *testing.T, s *testcluster.Scenario) {
		seeds[s.Seed()] = true
		s.Run(2, locking(func(ctx context.Context, _ int64) error {
			return manySteps(ctx, func(n int) {
				mu.Lock()
				defer mu.Unlock()
				delayed[n] = true
			})
		}, client.WithTTL(2*time.Second)))
	}, brief()...)
	// A seed has about six pauses that aim. Random draws would need 170 of them.
	if len(delayed) != 40 || len(seeds) > 7 {
		t.Errorf("%d seeds have delayed %d steps", len(seeds), len(delayed))
	}
}

// No fault can strike the step at the end, and only the first run has the one at the start.
func elusiveSteps() serveFunc {
	var ran atomic.Bool
	return func(ctx context.Context, p *testcluster.Process) error {
		if !ran.Swap(true) {
			_ = testcluster.Step(ctx)
		}
		_ = lead(ctx, p)
		time.Sleep(100 * time.Millisecond) // while its release is under way, the step would count as a write under the lock
		return testcluster.Step(ctx)
	}
}

func TestExploreNamesTheStepsThatItCannotDelay(t *testing.T) {
	skipUnderRace(t)
	out, failed := exploreInChild(t, "elusive_steps", "default", "-test.v")
	wantOutput(t, out, `WARNING: no pause has delayed 2 of the service's 3 steps.*there. Use more seeds.*\n.*turns_test.go.*\n.*turns_test.go`)
	if seeds := strings.Count(out, "--- PASS: TestExploreChild/elusive_steps/"); failed || seeds > 1+3 {
		t.Errorf("failed is %v after %d seeds:\n%s", failed, seeds, out)
	}
}

func logSeed(t *testing.T, s *testcluster.Scenario) {
	s.Run(1, lead)
	t.Log("has run seed", s.Seed())
}

func TestSelectedSeedRepeatsThoseThatDecideItsAims(t *testing.T) {
	out, _ := exploreInChild(t, "log_seed$/^seed=2", "default", "-test.v")
	if ran := regexp.MustCompile(`run seed \d+`).FindAllString(out, -1); !slices.Equal(ran, []string{"run seed 1", "run seed 2"}) {
		t.Error(out)
	}
}

// Faults mostly wait in vain for a job whose period is longer than their patience.
func TestExploreWaitsForTheStepsOfARareJob(t *testing.T) {
	skipUnderRace(t)
	var delayed [3]atomic.Bool
	step := func(ctx context.Context, i int) {
		if begun := time.Now(); testcluster.Step(ctx) == nil && time.Since(begun) > time.Second {
			delayed[i].Store(true)
		}
	}
	testcluster.Explore(t, func(_ *testing.T, s *testcluster.Scenario) {
		start := time.Now()
		s.Run(2, func(ctx context.Context, p *testcluster.Process) error {
			return client.Lead(ctx, p.Client(), "leader", func(ctx context.Context, _ int64) error {
				return repeat(ctx, func() {
					if _ = testcluster.Step(ctx); time.Since(start)%time.Minute > 55*time.Second {
						step(ctx, 0)
						step(ctx, 1)
						step(ctx, 2)
					}
				})
			}, client.WithTTL(2*time.Second))
		})
	}, testcluster.WithDuration(time.Minute), testcluster.WithSeeds(1, 4))
	for i := range delayed {
		if !delayed[i].Load() {
			t.Errorf("no pause has delayed step %d", i)
		}
	}
}
