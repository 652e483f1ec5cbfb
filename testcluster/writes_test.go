package testcluster_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/testcluster"
)

func leading(work func(context.Context, int64) error) serveFunc {
	return func(ctx context.Context, p *testcluster.Process) error {
		return client.Lead(ctx, p.Client(), "leader", work, client.WithTTL(5*time.Second))
	}
}

func fortySteps(ctx context.Context, _ int64) error {
	return repeat(ctx, func() { _ = manySteps(ctx, func(int) {}) })
}

func TestWriteThatWasNeverLateIsAGap(t *testing.T) {
	skipUnderRace(t)
	out, failed := exploreInChild(t, "too_few_seeds", "default")
	wantOutput(t, out, `no pause has delayed these writes past the end of their lock.*more seeds.*\n.*turns_test.go`)
	if !failed || strings.Contains(out, "WARNING") {
		t.Errorf("failed is %v:\n%s", failed, out)
	}
}

func writeAtStop(ctx context.Context, _ int64) error {
	_ = repeat(ctx, func() { _ = testcluster.Step(ctx) })
	return testcluster.Step(ctx)
}

func TestExploreNamesAWriteThatItCannotReach(t *testing.T) {
	skipUnderRace(t)
	out, failed := exploreInChild(t, "write_in_first_run", "default", "-test.v")
	wantOutput(t, out, `WARNING: no pause has delayed these writes past the end of their lock.*\n.*writes_test.go`)
	if seeds := strings.Count(out, "--- PASS: TestExploreChild/write_in_first_run/"); failed || seeds > 1+3+3 {
		t.Errorf("failed is %v after %d seeds:\n%s", failed, seeds, out)
	}
}

// writeInFirstRun is like a migration of a database that the test does not create again.
func writeInFirstRun() serveFunc {
	var ran atomic.Bool
	return leading(func(ctx context.Context, _ int64) error {
		if !ran.Swap(true) {
			_ = testcluster.Step(ctx)
		}
		return repeat(ctx, func() { _ = testcluster.Step(ctx) })
	})
}

func TestExploreWaitsForAWriteThatComesAfterTheFaults(t *testing.T) {
	skipUnderRace(t)
	var late atomic.Bool
	briefly(leading(func(ctx context.Context, _ int64) error {
		elected := time.Now()
		return repeat(ctx, func() {
			if _ = testcluster.Step(ctx); time.Since(elected) < 3*time.Minute {
				return
			}
			if begun := time.Now(); testcluster.Step(ctx) == nil && time.Since(begun) > time.Second {
				late.Store(true)
			}
		})
	}))(t)
	if !late.Load() {
		t.Error("no pause has delayed the write")
	}
}

// expectsTheDuration fails in a seed that lasts longer for the sake of a write.
func expectsTheDuration(t *testing.T, s *testcluster.Scenario) {
	begun := time.Now()
	s.Run(2, leading(func(ctx context.Context, _ int64) error {
		return repeat(ctx, func() {
			if _ = testcluster.Step(ctx); time.Since(begun) > 3*time.Minute {
				_ = testcluster.Step(ctx)
			}
		})
	}))
	if time.Since(begun) > 4*time.Minute {
		t.Error("the run was too long")
	}
}

func TestRerunsLastAsLongAsTheirSeed(t *testing.T) {
	skipUnderRace(t)
	out, _ := exploreInChild(t, "check_of_duration", "default")
	wantOutput(t, out, "the bug needs no fault")
}

func TestExploreAcceptsWritesThatNoPauseOutlasts(t *testing.T) {
	testsize.FullOnly(t)
	skipUnderRace(t)
	t.Run("at a stop", briefly(leading(writeAtStop)))
	t.Run("without pauses", briefly(lead, testcluster.WithFaults(testcluster.FaultKill)))
	t.Run("beside a marker", briefly(func(ctx context.Context, p *testcluster.Process) error {
		_, _ = client.Once(ctx, p.Client(), p.Name(), 24*time.Hour, oneStep)
		return repeat(ctx, func() { _ = testcluster.Step(ctx) })
	}))
	t.Run("of the only process", exploring(func(_ *testing.T, s *testcluster.Scenario) { s.Run(1, lead) }, brief()...))
	t.Run("after the recovery", exploring(func(_ *testing.T, s *testcluster.Scenario) {
		var asked atomic.Bool
		s.OnRecovered(func() {
			asked.Store(true)
			time.Sleep(10 * time.Second)
		})
		s.Run(2, leading(func(ctx context.Context, _ int64) error {
			return repeat(ctx, func() {
				if _ = testcluster.Step(ctx); asked.Load() {
					_ = testcluster.Step(ctx)
				}
			})
		}))
	}, brief()...))
}

// The damage of a blind overwrite shows only until the next write, and only if the late one comes second.
func TestLateWriteFollowsThatOfTheNextHolder(t *testing.T) {
	skipUnderRace(t)
	var overwritten atomic.Bool
	testcluster.Explore(t, func(_ *testing.T, s *testcluster.Scenario) {
		var stored atomic.Int64
		s.Run(2, leading(func(ctx context.Context, token int64) error {
			for {
				select {
				case <-ctx.Done():
					return nil
				case <-time.After(30 * time.Second): // longer than a pause of 1.5 TTLs
				}
				if testcluster.Step(ctx) == nil && stored.Swap(token) > token {
					overwritten.Store(true)
				}
			}
		}))
	}, testcluster.WithSeeds(1, 3), testcluster.WithFaults(testcluster.FaultPause))
	if !overwritten.Load() {
		t.Error("no late write has overwritten a newer one")
	}
}
