package testcluster_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/testcluster"
)

// zombie leads with the outer context.
func zombie(ctx context.Context, p *testcluster.Process) error {
	return client.Lead(ctx, p.Client(), "leader", func(context.Context, int64) error {
		return repeat(ctx, func() { _ = testcluster.Step(ctx) })
	}, client.WithTTL(5*time.Second))
}

var zombies = map[string]serveFunc{
	"only_zombies": zombie,
	"zombie_beside_a_leader": func(ctx context.Context, p *testcluster.Process) error {
		if p.Index() == 1 {
			select { // it leads only after the faults
			case <-time.After(90 * time.Second):
			case <-ctx.Done():
			}
		}
		return zombie(ctx, p)
	},
}

func TestExploreReportsALeaderWithoutItsLock(t *testing.T) {
	skipUnderRace(t)
	for name := range zombies {
		out, _ := exploreInChild(t, name, "default")
		wantOutput(t, out, `work goes on without its lock.*\n.*p\d holds no lock, but still makes the step .*scenario_progress_test.go`, `step .*, without a lock`)
		if strings.Contains(out, "has not run") {
			t.Errorf("%s: the step runs every two seconds:\n%s", name, out)
		}
	}
}

// leakWithCheck keeps its lock until it stops, and has its own check of progress.
func leakWithCheck(t *testing.T, s *testcluster.Scenario) {
	s.OnRecovered(func() { t.Fatal("nobody is served") })
	s.Run(1, func(ctx context.Context, p *testcluster.Process) error {
		var leaked []*client.Held
		defer func() {
			for _, held := range leaked {
				_ = held.Release(context.WithoutCancel(ctx))
			}
		}()
		return repeat(ctx, func() {
			if held, err := client.Hold(ctx, p.Client(), "a", client.WithWait(time.Second)); err == nil {
				leaked = append(leaked, held)
				_ = testcluster.Step(held.Context())
			}
		})
	})
}

func TestExploreExplainsWhyOnRecoveredFails(t *testing.T) {
	out, _ := exploreInChild(t, "leak_with_check", "default")
	wantOutput(t, out, `(?s)nobody is served.*p1 holds "a" without using it`)
}

// minutelyWithCheck works so rarely that the recovery from the faults can pass without a step.
func minutelyWithCheck(_ *testing.T, s *testcluster.Scenario) {
	s.OnRecovered(func() {})
	s.Run(1, func(ctx context.Context, p *testcluster.Process) error {
		return client.Lead(ctx, p.Client(), "leader", func(ctx context.Context, _ int64) error {
			for {
				select {
				case <-time.After(58 * time.Second):
					_ = testcluster.Step(ctx)
				case <-ctx.Done():
					return nil
				}
			}
		}, client.WithTTL(5*time.Second))
	})
}

func TestExploreSuspectsNothingIfOnRecoveredPasses(t *testing.T) {
	out, failed := exploreInChild(t, "minutely_with_check", "default", "-test.v")
	if failed || strings.Contains(out, "has not run") {
		t.Errorf("a correct service is blamed:\n%s", out)
	}
}
