package testcluster

import (
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

// exploration is one call of Explore.
type exploration struct {
	cfg      exploreConfig
	test     func(*testing.T, *Scenario)
	real     *sqldriver.RealTime
	callers  siteCache
	baseline baseline
	total    *coverage
	seedsRun int
}

type trialKind int

const (
	randomTrial   trialKind = iota // the seed chooses the faults
	baselineTrial                  // has no faults, and ends before the test's checks
	replayTrial                    // has the faults of its script
)

// trial is one call of the test's function.
type trial struct {
	kind   trialKind
	seed   uint64
	script []*injection

	timeline timeline
	pulse    pulse
	struck   []*injection // the faults before the failure; the scenario's mutex guards it
	ran      bool         // it has reached Run without a failure
	passed   bool
}

func (e *exploration) exploreSeed(t *testing.T, seed uint64) {
	trials := []*trial{{kind: baselineTrial, seed: seed}, {kind: randomTrial, seed: seed}}
	if e.seedsRun > 0 || !e.cfg.strict && e.cfg.start.IsZero() {
		trials = trials[1:]
	}
	for _, tr := range trials {
		if e.run(t, tr); t.Failed() {
			e.report(t, tr)
			return
		}
		if tr.ran && tr.kind == randomTrial {
			e.seedsRun++
		}
	}
}

// run uses a goroutine, because synctest.Test ends that of its caller after a failure.
func (e *exploration) run(t *testing.T, tr *trial) {
	var caller sync.WaitGroup
	defer caller.Wait()
	caller.Go(func() {
		tr.passed = runBubble(t, &tr.pulse, e.cfg.stallCheck, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(stopTimeout) }) // goroutines that only sleep are no leak
			time.Sleep(time.Until(e.cfg.start))
			tr.timeline.begin(t.Failed)
			s := newScenario(t, e, tr)
			e.test(t, s)
			if !s.started.Load() {
				t.Error("testcluster: the function passed to Explore did not call Scenario.Run")
			}
		})
	})
}

// reportGaps says what the seeds could not check.
func (e *exploration) reportGaps(t *testing.T) {
	t.Helper()
	if e.seedsRun == 0 {
		return
	}
	failures, warnings := e.total.gaps(e.seedsRun == e.cfg.seeds), e.total.doubts()
	if !e.cfg.strict {
		failures, warnings = nil, append(failures, warnings...)
	}
	for _, text := range warnings {
		t.Log("testcluster: WARNING: " + text)
	}
	for _, text := range failures {
		t.Error("testcluster: " + text)
	}
	if len(failures) > 0 {
		t.FailNow()
	}
}
