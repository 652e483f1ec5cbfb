package testcluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"
)

// Explore looks for locking bugs in a service. It calls test once for each seed, in a subtest
// with virtual time and a new cluster:
//
//	testcluster.Explore(t, func(t *testing.T, s *testcluster.Scenario) {
//		db := newFakeStore() // each of its methods begins with Step
//		s.Run(3, func(ctx context.Context, p *testcluster.Process) error { return serve(ctx, p.Client(), db) })
//		// check db here
//	})
//
// At the first seed that fails, Explore prints a timeline and the command that repeats the seed,
// and ends the test. Call it outside of a synctest bubble: it makes its own.
func Explore(t *testing.T, test func(t *testing.T, s *Scenario), opts ...ExploreOption) {
	t.Helper()
	cfg := exploreConfig{firstSeed: 1, seeds: 30, duration: 3 * time.Minute, faults: allFaults()}
	for _, opt := range opts {
		if opt == nil {
			t.Fatal("testcluster: an option of Explore is nil")
		}
		opt(&cfg)
	}
	switch err := cfg.validate(); {
	case err != nil:
		t.Fatalf("testcluster: %v", err)
	case test == nil:
		t.Fatal("testcluster: the function of Explore is nil")
	case inBubble():
		t.Fatal("testcluster: call Explore outside of synctest.Test: it makes a bubble for each seed")
	}
	for i := range uint64(cfg.seeds) {
		seed := cfg.firstSeed + i
		if !t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { exploreSeed(t, cfg, seed, test) }) {
			t.FailNow()
		}
	}
}

// ExploreOption changes what Explore tries.
type ExploreOption func(*exploreConfig)

// WithSeeds tries count seeds, from first on. The default is 30 seeds, from 1 on.
func WithSeeds(first uint64, count int) ExploreOption {
	return func(c *exploreConfig) { c.firstSeed, c.seeds = first, count }
}

// WithDuration sets for how long new faults begin, in virtual time. The default is 3 minutes.
// Choose at least three periods of the service's rarest job.
func WithDuration(d time.Duration) ExploreOption {
	return func(c *exploreConfig) { c.duration = d }
}

// WithFaults injects only these kinds of faults. The default is all of them.
func WithFaults(kinds ...Fault) ExploreOption {
	return func(c *exploreConfig) { c.faults = slices.Clone(kinds) }
}

type exploreConfig struct {
	firstSeed uint64
	seeds     int
	duration  time.Duration
	faults    []Fault
}

func (c exploreConfig) validate() error {
	var errs []error
	if c.seeds < 1 {
		errs = append(errs, fmt.Errorf("WithSeeds: the count is %d, must be at least 1", c.seeds))
	}
	if c.duration < time.Second {
		errs = append(errs, fmt.Errorf("WithDuration: the duration is %v, must be at least 1s", c.duration))
	}
	if len(c.faults) == 0 {
		errs = append(errs, errors.New("WithFaults: name at least one kind of fault"))
	}
	for _, kind := range c.faults {
		if !slices.Contains(allFaults(), kind) {
			errs = append(errs, fmt.Errorf("WithFaults: %q is not one of %q", kind, allFaults()))
		}
	}
	return errors.Join(errs...)
}

func exploreSeed(t *testing.T, cfg exploreConfig, seed uint64, test func(*testing.T, *Scenario)) {
	events := new(timeline)
	defer func() {
		if t.Failed() {
			report(t, seed, events)
		}
	}()
	runBubble(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(stopTimeout) }) // goroutines that only sleep are no leak
		events.begin(t.Failed)
		s := newScenario(t, cfg, seed, events)
		test(t, s)
		if !s.started.Load() {
			t.Error("testcluster: the function of Explore has not called Scenario.Run")
		}
	})
}

func report(t *testing.T, seed uint64, events *timeline) {
	t.Logf("testcluster: seed %d has failed. Its timeline:\n%s\nRepeat it with this command. Add -artifacts to keep the whole timeline.\n%s",
		seed, events.summary(), repeatCommand(t.Name()))
	if err := os.WriteFile(filepath.Join(t.ArtifactDir(), "timeline.txt"), []byte(events.whole()), 0o600); err != nil {
		t.Logf("testcluster: save the timeline: %v", err)
	}
}

// repeatCommand runs one subtest until it fails: the order of goroutines differs between runs.
func repeatCommand(test string) string {
	pkg := "."
	if info, ok := debug.ReadBuildInfo(); ok && strings.HasSuffix(info.Path, ".test") {
		pkg = strings.TrimSuffix(info.Path, ".test")
	}
	pattern := strings.NewReplacer("/", "$/^", "'", `'\''`).Replace(regexp.QuoteMeta(test))
	return fmt.Sprintf("go test %s -run '^%s$' -count 10 -failfast", pkg, pattern)
}
