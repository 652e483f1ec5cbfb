package testcluster

import (
	"fmt"
	"slices"
	"time"
)

const (
	// maxExtraSeeds bounds the seeds that Explore adds for steps that no pause has delayed.
	maxExtraSeeds = 60
	// maxTries is how many pauses may aim at a step in vain before it gets no extra seed.
	maxTries = 3
	// repeatsAfter tells periodic work from a loop in work that happens once, such as a migration.
	repeatsAfter = 5 * time.Second
)

// turn is what all runs so far know of a site. The mutex of the running scenario guards it.
type turn struct {
	site    site
	first   map[*baseline]time.Duration // when it first came, in the runs of each start time; nothing if too late for a fault
	repeats bool
	commits bool
	delayed bool
	aimed   map[aim]int
	missed  int  // how often it has not come for a fault
	waits   int  // how many extra seeds may still wait for it, if it comes without faults
	matters bool // it has come without a lock, or may write
	writeTurn
}

type aim struct {
	kind  Fault
	after bool
}

// target is where a fault will strike.
type target struct {
	*turn
	aim
}

// tries counts a miss against all aims, so that a step that hardly ever comes wastes few faults.
func (t target) tries() int { return t.aimed[t.aim] + t.missed }

// isOwed reports whether a further seed may delay the step for the first time.
func (t *turn) isOwed() bool {
	return t.lacksPause() && len(t.first) > 0 && (t.waits > 0 || target{t, aim{kind: FaultPause}}.tries() < maxTries)
}

// lacksPause is false for a query under a lock: a late read does no damage, unlike the write that follows it.
func (t *turn) lacksPause() bool { return !t.delayed && t.matters }

// turns lists the sites in the order in which they were found.
type turns struct {
	all []*turn
	of  map[site]*turn
}

func newTurns() *turns {
	l := &turns{of: map[site]*turn{}}
	anyStep := l.get(site{})
	anyStep.repeats, anyStep.delayed = true, true
	return l
}

func (l *turns) get(at site) *turn {
	if l.of[at] == nil {
		l.of[at] = &turn{site: at, first: map[*baseline]time.Duration{}, aimed: map[aim]int{}}
		l.of[at].writeTurn = writeTurn{due: map[*baseline]time.Duration{}, idleSeeds: map[aim]int{}}
		l.all = append(l.all, l.of[at])
	}
	return l.of[at]
}

// leftOver names the steps that no pause has delayed, except those that writeGaps names.
func (l *turns) leftOver(cfg exploreConfig) (doubts []string) {
	var names []string
	pauses := slices.Contains(cfg.faults, FaultPause)
	for _, t := range l.all {
		if t.lacksPause() && !(pauses && t.isGuarded()) {
			names = append(names, t.site.String())
		}
	}
	if names == nil {
		return nil
	}
	cure := "Use more seeds or a longer WithDuration, unless they come only at a stop"
	if !pauses {
		cure = "Keep FaultPause among the faults"
	}
	return []string{fmt.Sprintf("no pause has delayed %d of the service's %d steps, so a missing token would pass there. %s:\n%s",
		len(names), len(l.all)-1, cure, listOfSites(names))}
}

// noteTurn records a step. s.mu is held.
func (s *Scenario) noteTurn(at step) {
	t, p, elapsed := s.turns.get(at.site), at.process, time.Since(s.timeline.start)
	if _, known := t.first[s.baseline]; !known && time.Now().Before(s.faultsEnd) && !p.stopping() {
		t.first[s.baseline] = elapsed
		if s.kind == baselineTrial {
			t.waits = maxTries
		}
	}
	if first, again := p.firstSteps[t]; !again {
		p.firstSteps[t] = elapsed
	} else if elapsed-first > repeatsAfter {
		t.repeats = true
	}
	p.worked = p.worked || t.repeats && len(at.grants) > 0
	t.commits = t.commits || at.commits
	t.matters = t.matters || at.writes || at.sql == "" || len(s.guardsOf(at)) == 0
	s.absent[t] = !t.repeats
	if at.writes {
		s.noteWrite(t, at)
	}
}

// choose returns the target that has had the fewest faults of a kind, among those that may come in
// time. Of equal ones it prefers work that happens once, because its chance passes, and then commits.
func (in injector) choose(kind Fault) (best target, ok bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	var least []int
	for _, t := range in.turns.all {
		first, known := t.first[in.baseline]
		late := !t.repeats && first > time.Since(in.timeline.start)+in.patience()
		if !known && t.site != (site{}) || late || in.absent[t] || kind == FaultLostCommit && !t.commits {
			continue
		}
		for _, after := range []bool{false, true} {
			next, owed := target{t, aim{kind, after}}, kind == FaultPause && !after && t.isOwed()
			rank := []int{prefer(owed && in.extra), next.tries(), prefer(!t.repeats), prefer(owed), prefer(t.commits), in.dice.Int()}
			if least == nil || slices.Compare(rank, least) < 0 {
				best, least = next, rank
			}
		}
	}
	return best, least != nil
}

// chooseOwed returns the step for which an extra seed waits first. Misses do not count here: a
// rare job collects them from faults that have less patience.
func (in injector) chooseOwed() (best *turn) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, t := range in.turns.all {
		if _, known := t.first[in.baseline]; known && in.extra && t.lacksPause() && t.waits > 0 && (best == nil || t.waits > best.waits) {
			best = t
		}
	}
	if best != nil {
		best.waits--
	}
	return best
}

func prefer(yes bool) int {
	if yes {
		return 0
	}
	return 1
}
