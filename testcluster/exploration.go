package testcluster

import (
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/raftlock/raftlock/internal/testutil/sqldriver"
)

// exploration is one call of Explore.
type exploration struct {
	cfg     exploreConfig
	test    func(*testing.T, *Scenario)
	real    *sqldriver.RealTime
	callers siteCache
	texts   sync.Map // whether each SQL text may write
	refused refusals
	total   *coverage
	turns   *turns
	// The seeds take the start times of these in turn.
	baselines []*baseline
	next      int // the index of the first seed that has not been tried
	seedsRun  int
}

type trialKind int

const (
	randomTrial   trialKind = iota // the seed chooses the faults
	baselineTrial                  // has no faults, and ends before the test's checks
	replayTrial                    // has the faults of its script
)

// trial is one call of the test's function.
type trial struct {
	kind     trialKind
	seed     uint64
	script   []*injection
	baseline *baseline
	extra    bool  // the seed is beyond those of WithSeeds
	debt     *debt // nil for most seeds

	timeline timeline
	pulse    pulse
	struck   []*injection // the faults before the failure; the scenario's mutex guards it
	ran      bool         // it has reached Run without a failure
	passed   bool
}

// wantsSeed reports whether the seed with index i gets a subtest. If -run has left out earlier ones,
// it may select any.
func (e *exploration) wantsSeed(i int) bool {
	lacksWrites := func(b *baseline) bool { return e.debtOf(i, b) != nil }
	switch {
	case i < e.cfg.seeds:
		return true
	case i-e.cfg.seeds >= e.cfg.maxExtra:
		return false
	case e.next < i || slices.ContainsFunc(e.baselines, lacksWrites):
		return true
	case i-e.cfg.seeds >= maxExtraSeeds:
		return false
	}
	return i < len(e.baselines) || slices.Contains(e.cfg.faults, FaultPause) && slices.ContainsFunc(e.turns.all, (*turn).isOwed)
}

// exploreUpTo also runs the earlier seeds that -run has left out, because they decide where faults aim.
func (e *exploration) exploreUpTo(t *testing.T, last int) {
	for ; e.next <= last && e.wantsSeed(e.next) && !t.Failed(); e.next++ {
		b := e.baselines[e.next%len(e.baselines)]
		tr := &trial{seed: e.cfg.firstSeed + uint64(e.next), baseline: b, extra: e.next >= e.cfg.seeds}
		if !b.observed {
			first := &trial{kind: baselineTrial, seed: tr.seed, baseline: b}
			b.due, b.guards = map[string]time.Time{}, map[site][]string{}
			if !e.try(t, first) {
				return
			}
			b.observed = first.ran
			if e.next == 0 {
				e.addStarts(b.due, first.timeline.start)
			}
		}
		e.trySeed(t, tr)
	}
}

func (e *exploration) trySeed(t *testing.T, tr *trial) {
	tr.debt = e.debtOf(e.next, tr.baseline)
	if tr.debt != nil {
		defer tr.debt.noteIdle(tr.debt.paid())
	}
	if e.try(t, tr) && tr.ran {
		e.seedsRun++
	}
}

// addStarts adds a start time for each job that is not due in the runs so far.
func (e *exploration) addStarts(due map[string]time.Time, start time.Time) {
	lead := min(30*time.Second, e.cfg.duration/2)
	for _, at := range slices.SortedFunc(maps.Values(due), time.Time.Compare) {
		if at.Sub(start) >= e.cfg.duration && at.Year() <= lastYear {
			start = at.Add(-lead)
			e.baselines = append(e.baselines, &baseline{start: start})
		}
	}
}

func (e *exploration) try(t *testing.T, tr *trial) (passed bool) {
	if e.run(t, tr); t.Failed() {
		e.report(t, tr)
	}
	return !t.Failed()
}

// run uses a goroutine, because synctest.Test ends that of its caller after a failure.
func (e *exploration) run(t *testing.T, tr *trial) {
	tr.pulse.refused = &e.refused
	var caller sync.WaitGroup
	defer caller.Wait()
	caller.Go(func() {
		tr.passed = runBubble(t, &tr.pulse, e.cfg.stallCheck, func(t *testing.T) {
			t.Cleanup(func() { runningScenarios.Delete(ownBubble()) })
			t.Cleanup(func() { time.Sleep(stopTimeout) }) // goroutines that only sleep are no leak
			time.Sleep(time.Until(tr.baseline.start))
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
	allSeeds := e.seedsRun >= e.cfg.seeds && !e.wantsSeed(e.next)
	pauses := slices.Contains(e.cfg.faults, FaultPause)
	failures, warnings := e.total.gaps(allSeeds, pauses), e.total.doubts()
	if allSeeds && pauses {
		steady, others := e.writeGaps()
		failures, warnings = append(failures, steady...), append(warnings, others...)
	}
	if allSeeds {
		warnings = append(warnings, e.turns.leftOver(e.cfg)...)
	}
	if list := e.refused.String(); list != "" {
		warnings = append(warnings, list)
	}
	if e.cfg.checkLocks && !e.total.compared {
		warnings = append(warnings, nothingCompared)
	}
	if list := e.total.unjudgedWrites(); list != "" {
		t.Log("testcluster: " + list)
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
