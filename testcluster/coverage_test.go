package testcluster_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/testutil/testsize"
	"github.com/raftlock/raftlock/schedule"
	"github.com/raftlock/raftlock/testcluster"
)

type serveFunc = func(context.Context, *testcluster.Process) error

// briefly runs two processes for one short seed with pauses.
func briefly(serve serveFunc, opts ...testcluster.ExploreOption) func(*testing.T) {
	return exploring(func(_ *testing.T, s *testcluster.Scenario) { s.Run(2, serve) }, brief(opts...)...)
}

func brief(opts ...testcluster.ExploreOption) []testcluster.ExploreOption {
	return append([]testcluster.ExploreOption{testcluster.WithSeeds(1, 1), testcluster.WithDuration(time.Minute), testcluster.WithFaults(testcluster.FaultPause)}, opts...)
}

func oneStep(ctx context.Context, _ int64) error { return testcluster.Step(ctx) }

func locking(work func(context.Context, int64) error, opts ...client.HoldOption) serveFunc {
	return func(ctx context.Context, p *testcluster.Process) error {
		return repeat(ctx, func() { _ = client.Do(ctx, p.Client(), "a", work, opts...) })
	}
}

func nightly(ctx context.Context, p *testcluster.Process) error {
	return schedule.Run(ctx, p.Client(), "bill", "0 2 * * *", func(ctx context.Context, _ time.Time, _ int64) error { return testcluster.Step(ctx) })
}

var gaps = map[string]struct {
	serve serveFunc
	told  string
}{
	"no_step":    {locking(func(context.Context, int64) error { return nil }), "no step took effect.*OpenDB"},
	"background": {locking(func(context.Context, int64) error { return oneStep(context.Background(), 0) }), "step without a process.*coverage_test.go.*WithoutCancel"},
	"never_due": {func(ctx context.Context, p *testcluster.Process) error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // too early for the start time that Explore adds
		defer cancel()
		_ = nightly(ctx, p)
		return nil
	}, `"bill" was never due.*WithStartTime`},
	"long_TTL": {locking(oneStep, client.WithTTL(15*time.Minute)), `no pause outlasted the TTL of "a".*WithDuration`},
	"one_term": {func(ctx context.Context, p *testcluster.Process) error {
		_ = client.Do(ctx, p.Client(), "a", func(ctx context.Context, _ int64) error {
			return repeat(ctx, func() { _ = testcluster.Step(ctx) })
		}, client.WithTTL(5*time.Second))
		return nil
	}, "(?s)work has stopped.*try again"},
}

func TestGapsFailTheTest(t *testing.T) {
	testsize.FullOnly(t)
	skipUnderRace(t)
	for name, gap := range gaps {
		t.Run(name, func(t *testing.T) {
			out, failed := exploreInChild(t, name, "default")
			if !failed {
				t.Errorf("the test passes:\n%s", out)
			}
			wantOutput(t, out, gap.told)
		})
	}
}

func TestExploreAcceptsWhatOnlyLooksLikeAGap(t *testing.T) {
	t.Run("nightly job", briefly(nightly, testcluster.WithStartTime(time.Date(2027, 1, 4, 1, 59, 30, 0, time.UTC))))
	t.Run("nightly job without a start time", briefly(nightly))
	t.Run("a step of leaders and followers", briefly(func(ctx context.Context, p *testcluster.Process) error {
		go repeat(ctx, func() { _ = testcluster.Step(ctx) })
		return lead(ctx, p)
	}))
	t.Run("a step of the leaders of two roles", briefly(func(ctx context.Context, p *testcluster.Process) error {
		role := func(name string, delay time.Duration) {
			time.Sleep(delay)
			_ = client.Lead(ctx, p.Client(), name, func(ctx context.Context, _ int64) error {
				<-ctx.Done()
				return nil
			}, client.WithTTL(5*time.Second))
		}
		go role(fmt.Sprint(p.Index()), 0) // so each process has one role until a fault
		go role(fmt.Sprint(1-p.Index()), time.Second)
		time.Sleep(time.Second)
		return repeat(ctx, func() { _ = testcluster.Step(ctx) })
	}))
	t.Run("marker and finite work", briefly(func(ctx context.Context, p *testcluster.Process) error {
		_, _ = client.Once(ctx, p.Client(), "migration", 24*time.Hour, oneStep)
		ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
		defer cancel()
		_ = lead(ctx, p)
		return nil
	}))
	t.Run("steps of the test", exploring(func(_ *testing.T, s *testcluster.Scenario) {
		look := func() { _ = testcluster.Step(context.Background()) }
		look()
		s.Go(func(context.Context) { go look() })
		s.OnRecovered(look)
		s.Run(2, lead)
		look()
	}, brief()...))
}
