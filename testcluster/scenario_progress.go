package testcluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// baseline is what a service does without faults.
type baseline struct {
	sites  []site // all that faults can aim at
	steady []site // the steps of lock holders that keep coming
}

// period is the longest interval of work that counts as steady.
func (c exploreConfig) period() time.Duration { return max(c.duration/3, time.Minute) }

// observeBaseline outlasts a run with faults first, so that finite work does not count as steady.
func (s *Scenario) observeBaseline() {
	time.Sleep(s.cfg.duration)
	s.mu.Lock()
	s.baseline.sites = slices.Clone(s.sites[1:])
	s.mu.Unlock()
	time.Sleep(2 * s.recoveryTime())
	const periods = 3
	seen := map[site]int{}
	for range periods {
		since := time.Now()
		time.Sleep(s.cfg.period())
		s.mu.Lock()
		for at, last := range s.worked {
			if !last.Before(since.Add(-time.Second)) { // steps have a jitter
				seen[at]++
			}
		}
		s.mu.Unlock()
	}
	maps.DeleteFunc(seen, func(_ site, n int) bool { return n < periods })
	s.baseline.steady = slices.Collect(maps.Keys(seen))
}

// checkProgress expects the work to go on after recovered. With Strict, it waits long enough for
// backoffs and for work that comes at random. A warning is not worth a longer run.
func (s *Scenario) checkProgress(healed, recovered time.Time) {
	if !s.cfg.strict {
		s.guessProgress(healed)
		return
	}
	limit := 15 * s.cfg.period()
	for ; !s.t.Failed(); time.Sleep(s.cfg.period() / 30) {
		stopped := s.stoppedWork(recovered)
		if len(stopped) == 0 {
			return
		}
		if time.Since(recovered) > limit {
			s.t.Errorf("testcluster: work has stopped, and has not resumed in %v:\n%s\n%s", limit, strings.Join(stopped[:min(len(stopped), 5)], "\n"), stoppedCure)
		}
	}
}

func (s *Scenario) stoppedWork(since time.Time) (stopped []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, at := range s.baseline.steady {
		if s.worked[at].Before(since) {
			stopped = append(stopped, fmt.Sprintf("the step %v repeats in a run without faults, but has not run since the recovery from the faults", at))
		}
	}
	for _, g := range s.liveGrants() {
		if g.askedAgain && g.renewed && g.begun.Before(since) && g.lastStep.Before(since) {
			stopped = append(stopped, fmt.Sprintf("%s holds %q without using it, and has asked for it again", g.process.name, g.LockID))
		}
	}
	slices.Sort(stopped)
	return slices.Compact(stopped)
}

// guessProgress has no baseline to compare with.
func (s *Scenario) guessProgress(healed time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.worked) > 0 && !slices.ContainsFunc(slices.Collect(maps.Values(s.worked)), healed.Add(retryMargin).Before) {
		s.covered.idleSeeds = append(s.covered.idleSeeds, s.seed)
	}
}
