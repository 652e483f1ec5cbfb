package testcluster

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const unlockedCure = "End the work when the context of its lock ends: use the one that Do or Lead passes to your function"

// baseline is what a service does without faults, from one start time on.
type baseline struct {
	start    time.Time
	observed bool
	steady   []site               // the steps of lock holders that keep coming
	guards   map[site][]string    // the locks that were held at every step, unless its context always had one
	due      map[string]time.Time // the first time of each job
}

// unlockedStep is a step of a process that has no lock.
type unlockedStep struct {
	process *Process
	at      time.Time
}

// period is the longest interval of work that counts as steady.
func (c exploreConfig) period() time.Duration { return max(c.duration/3, time.Minute) }

// observeBaseline outlasts a run with faults first, so that finite work does not count as steady.
func (s *Scenario) observeBaseline() {
	time.Sleep(s.cfg.duration)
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

// noteGuards is for a step whose context belongs to no hold. Its process may hold a lock by chance.
func (b *baseline) noteGuards(at step) {
	var held []string
	for _, g := range at.grants {
		if before, known := b.guards[at.site]; !known || slices.Contains(before, g.LockID) {
			held = append(held, g.LockID)
		}
	}
	b.guards[at.site] = held
}

// checkProgress expects the work to go on after recovered. It waits long enough for backoffs, and
// for work that comes at random.
func (s *Scenario) checkProgress(recovered time.Time) {
	limit := 15 * s.cfg.period()
	for ; !s.t.Failed(); time.Sleep(s.cfg.period() / 30) {
		stopped, unlocked := s.stoppedWork(recovered)
		switch {
		case stopped == nil && unlocked == nil:
			return
		case time.Since(recovered) <= limit:
		case unlocked != nil:
			s.t.Errorf("testcluster: work goes on without its lock, %v after the faults:\n%s\n%s", limit, firstLines(unlocked), unlockedCure)
		default:
			s.t.Errorf("testcluster: work has stopped, and has not resumed in %v:\n%s\n%s", limit, firstLines(stopped), stoppedCure)
		}
	}
}

// runChecks calls the functions of OnRecovered. They must not wait for the verdict of checkProgress,
// or a service that takes minutes to recover would pass them. The work that has stopped so far is only
// a suspicion, because rare work may not have been due. So it is shown only to explain a failure.
func (s *Scenario) runChecks(healed time.Time) {
	if len(s.checks) > 0 && !s.t.Failed() {
		suspicion := s.suspectStoppedWork(healed)
		defer func() { // a check may call Fatal
			if suspicion != "" && s.t.Failed() {
				s.t.Log(suspicion)
			}
		}()
	}
	for _, check := range s.checks {
		check()
	}
}

func (s *Scenario) suspectStoppedWork(healed time.Time) string {
	quiet := min(time.Since(healed), s.cfg.period())
	switch stopped, unlocked := s.stoppedWork(time.Now().Add(-quiet)); {
	case unlocked != nil:
		return fmt.Sprintf("testcluster: before that check, work went on without its lock:\n%s\n%s", firstLines(unlocked), unlockedCure)
	case stopped != nil:
		return fmt.Sprintf("testcluster: before that check, work had stopped for at least %v:\n%s\n%s", quiet, firstLines(stopped), stoppedCure)
	}
	return ""
}

func firstLines(lines []string) string {
	slices.Sort(lines)
	lines = slices.Compact(lines)
	return strings.Join(lines[:min(len(lines), 5)], "\n")
}

// stoppedWork accepts a step without a lock if no lock guards it in the baseline. Its process may have
// held one by chance there, so such a step has not stopped as long as it comes, and any holder works.
func (s *Scenario) stoppedWork(since time.Time) (stopped, unlocked []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	anyHolderWorks := slices.ContainsFunc(slices.Collect(maps.Values(s.worked)), since.Before)
	for _, at := range s.baseline.steady {
		guards, known := s.baseline.guards[at]
		last, usual := s.unlocked[at], known && guards == nil
		switch recent := last.at.After(since) && time.Since(last.at) <= s.cfg.period(); {
		case recent && !usual:
			unlocked = append(unlocked, fmt.Sprintf("%s holds no lock, but still makes the step %v, which only holders make in a run without faults", last.process.name, at))
		case recent && anyHolderWorks:
		case s.worked[at].Before(since):
			stopped = append(stopped, fmt.Sprintf("the step %v repeats in a run without faults, but has not run under a lock since the recovery from the faults", at))
		}
	}
	for _, g := range s.liveGrants() {
		if g.askedAgain && g.renewed && g.begun.Before(since) && g.lastStep.Before(since) {
			stopped = append(stopped, fmt.Sprintf("%s holds %q without using it, and has asked for it again", g.process.name, g.LockID))
		}
	}
	return stopped, unlocked
}
