package main

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"
)

// TestEverySystemGrantsAndRefuses is the smoke test. Any wrong answer fails a run.
func TestEverySystemGrantsAndRefuses(t *testing.T) {
	chosen, err := chooseSystems(systemNames(), os.Stderr)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range chosen {
		t.Run(s.name, func(t *testing.T) {
			p := plan{systems: []system{s}, workers: []int{4}, refusers: 4, rounds: 1, duration: 20 * time.Millisecond, dir: t.TempDir()}
			r, err := p.run(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, l := range p.loads() {
				if rate := r.rate(s.name, l).median; rate <= 0 {
					t.Errorf("%+v has the rate %v", l, rate)
				}
			}
			if left, err := os.ReadDir(p.dir); err != nil || len(left) > 0 {
				t.Errorf("the run left %v behind (error: %v)", left, err)
			}
		})
	}
}

func grantAlways(context.Context, string, string) (func() error, error) {
	return func() error { return nil }, nil
}

func TestGrantOfAHeldLockFailsTheRun(t *testing.T) {
	if _, err := (load{workers: 2, refusals: true}).measure(t.Context(), &instance{acquire: grantAlways}, 0); err == nil {
		t.Error("a grant counted as a refusal")
	}
}

func TestCPUOfAChildCounts(t *testing.T) {
	var used time.Duration
	in := &instance{acquire: grantAlways, childCPU: func(context.Context) (time.Duration, error) {
		used += 2 * time.Hour
		return used, nil
	}}
	got, err := load{workers: 2}.measure(t.Context(), in, 0) // one pair for each worker
	if hours := int(got.cpu / 3600e6); err != nil || hours != 1 {
		t.Errorf("a pair took %d hours, want 1 (error: %v)", hours, err)
	}
}

func TestMissingRedisIsLeftOut(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	var warnings strings.Builder
	chosen, err := chooseSystems([]string{"redis", "remote"}, &warnings)
	wantAll(t, warnings.String(), "Redis is LEFT OUT: install redis-server")
	if err != nil || len(chosen) != 1 || chosen[0].name != "remote" {
		t.Errorf("chose %+v (error: %v)", chosen, err)
	}
}
