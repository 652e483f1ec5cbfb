package testcluster

import (
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
)

// A missing token does damage only at a write that arrives after the end of its lock. So the writes
// and commits under a lock get their own share of the faults, however many reads a service has.

const (
	// maxSeedsForWrites bounds the extra seeds while a repeated write has never been late.
	maxSeedsForWrites = 300
	// An exposed write is owed a pause for each seedsPerPause seeds of WithSeeds, and a commit a lost
	// answer for each seedsPerLostCommit. Damage often needs luck, such as two holders that choose the same row.
	seedsPerPause, seedsPerLostCommit = 3, 15
	// exposedShare is how many faults an exposed write gets for one of any other write.
	exposedShare = 10
	// One seed in seedsPerCatchUp serves only the writes, until the faults have reached them all.
	seedsPerCatchUp = 3
	shownSites      = 20
)

var (
	lateWrite  = aim{kind: FaultPause}
	lostAnswer = aim{kind: FaultLostCommit, after: true}

	wakesInTurn = []wake{wakeBeforeSame, wakeAfterSame, wakeBeforeSame, wakeAfterSame, wakeAtRandom}

	// readingMethod guesses from the name of a store's method that its Step only reads.
	readingMethod = regexp.MustCompile(`(^|\.)(?i:get|read|list|find|load|fetch|lookup|query|select|count|exists)([A-Z0-9]\w*)?$`)
)

// writeTurn is what all runs so far know of the writes of a site.
type writeTurn struct {
	locked    bool                        // it has written while its process had a lock
	inContext bool                        // and its context had that lock
	unlocked  bool                        // it has written without a lock and without a fault
	exposed   bool                        // it has changed rows outside a fenced transaction
	late      bool                        // a pause has delayed it past the end of its lock
	wakes     int                         // how many pauses have had one of wakesInTurn
	inSeed    bool                        // it has come in a run with faults
	due       map[*baseline]time.Duration // when it first came without faults
	idleSeeds map[aim]int                 // how many seeds have waited for it, and have achieved nothing
}

// isGuarded reports whether the site writes under a lock, and not just beside one.
func (t *turn) isGuarded() bool { return t.inContext || t.locked && !t.unlocked }

// pressure orders the writes: the next fault goes to one with the least.
func (t *turn) pressure(a aim) int {
	if t.exposed && t.repeats {
		return t.aimed[a] + t.missed
	}
	return exposedShare*(t.aimed[a]+t.missed) + 1
}

// isOwedBy reports whether a seed from that start time should aim such a fault at the write.
func (t *turn) isOwedBy(b *baseline, a aim, cfg exploreConfig) bool {
	_, withoutFaults := t.due[b]
	_, withFaults := t.first[b]
	expected := withoutFaults || withFaults && t.repeats
	switch {
	case !expected || !t.isGuarded() || t.idleSeeds[a] >= maxTries || !slices.Contains(cfg.faults, a.kind):
		return false
	case a == lostAnswer:
		return t.commits && t.repeats && t.aimed[a] < cfg.seeds/seedsPerLostCommit
	}
	return !t.late || t.exposed && t.repeats && t.aimed[a] < cfg.seeds/seedsPerPause
}

// debt is what a seed does first: faults of one aim, at the writes that are owed them.
type debt struct {
	aim
	writes []*turn
}

// debtOf returns that of the seed with index i, if it begins at that start time, or nil. Lost answers
// come first, because they take no time.
func (e *exploration) debtOf(i int, b *baseline) *debt {
	extra := i - e.cfg.seeds
	if extra < 0 && (i+1)%seedsPerCatchUp != 0 {
		return nil
	}
	for _, a := range []aim{lostAnswer, lateWrite} {
		d := &debt{aim: a}
		for _, t := range e.turns.all {
			untouched := a == lateWrite && !t.late || a == lostAnswer && t.aimed[a] == 0
			wanted := extra >= 0 && extra < maxExtraSeeds || t.repeats && untouched
			if wanted && t.isOwedBy(b, a, e.cfg) {
				d.writes = append(d.writes, t)
			}
		}
		if d.writes != nil {
			return d
		}
	}
	return nil
}

// paid grows when the writes get the faults that they are owed.
func (d *debt) paid() (n int) {
	for _, t := range d.writes {
		if t.late {
			n++
		}
		if t.late || d.aim == lostAnswer {
			n += t.aimed[d.aim]
		}
	}
	return n
}

// noteIdle counts a seed that has added nothing to what was paid before it.
func (d *debt) noteIdle(before int) {
	if d.paid() > before {
		return
	}
	for _, t := range d.writes {
		t.idleSeeds[d.aim]++
	}
}

// guardsOf leaves out the locks that no pause outlasts, such as the markers of client.Once.
func (s *Scenario) guardsOf(at step) []*lockGrant {
	return slices.DeleteFunc(slices.Concat(at.under, at.grants), func(g *lockGrant) bool { return s.isMarker(g.lockCall) })
}

func (s *Scenario) isMarker(call *lockCall) bool { return call.ttl() > max(markerTTL, s.cfg.duration) }

// noteWrite records a step that may write. s.mu is held.
func (s *Scenario) noteWrite(t *turn, at step) {
	guards := s.guardsOf(at)
	if len(guards) == 0 {
		t.unlocked = t.unlocked || s.kind == baselineTrial && !at.process.stopping()
		return
	}
	t.locked, t.exposed = true, t.exposed || at.exposed
	t.inContext = t.inContext || slices.Contains(at.under, guards[0])
	t.inSeed = t.inSeed || s.kind == randomTrial
	if _, known := t.due[s.baseline]; !known && s.kind == baselineTrial && !at.process.stopping() {
		t.due[s.baseline] = time.Since(s.timeline.start)
	}
}

// noteDelay records the end of a step that a pause has delayed. If the service has dropped it, for
// example at a deadline, it cannot be later than that.
func (s *Scenario) noteDelay(at step, dropped bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	hasEnded := func(g *lockGrant) bool {
		return g.released || !g.expires.After(time.Now()) || s.holders[g.LockID].token > g.token
	}
	if guards := s.guardsOf(at); at.writes && len(guards) > 0 && (dropped || slices.ContainsFunc(guards, hasEnded)) {
		s.turns.get(at.site).late = true
	}
}

// strikeAtWrite waits for whichever of the wanted writes comes first, among those with the least
// pressure. It reports false at once if none is expected.
func (in injector) strikeAtWrite(f *injection, a aim, limit time.Duration, wanted func(*turn) bool) bool {
	fits := func(t *turn) bool { return t.isGuarded() && (a.kind != FaultLostCommit || t.commits) && wanted(t) }
	expected, least := in.expectedWrites(a, limit, fits)
	if expected == nil {
		return false
	}
	if in.debt != nil { // each of them is owed, so none has to wait for its turn
		least += exposedShare
	}
	struck := in.awaitStep(limit, func(at step) bool {
		if !at.writes || at.after != a.after || len(in.guardsOf(at)) == 0 {
			return false
		}
		t := in.turns.get(at.site)
		if !fits(t) || t.pressure(a) > least || !in.strike(f, at) {
			return false
		}
		if t.exposed && a == lateWrite {
			f.wake = wakesInTurn[t.wakes%len(wakesInTurn)]
			t.wakes++
		}
		t.aimed[a]++
		return true
	})
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, t := range expected {
		if !struck && t.pressure(a) <= least {
			in.miss(t, limit)
		}
	}
	return struck
}

// expectedWrites returns the fitting writes that may come within limit, and the least pressure among them.
func (in injector) expectedWrites(a aim, limit time.Duration, fits func(*turn) bool) (expected []*turn, least int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	least = math.MaxInt
	for _, t := range in.turns.all {
		if fits(t) && in.expects(t, limit) {
			least, expected = min(least, t.pressure(a)), append(expected, t)
		}
	}
	return expected, least
}

// expects reports whether a write may come within limit. in.mu is held.
func (in injector) expects(t *turn, limit time.Duration) bool {
	first, known := t.due[in.baseline]
	if !known {
		first, known = t.first[in.baseline]
	}
	return known && !in.absent[t] && first < time.Since(in.timeline.start)+limit
}

// payDebt injects one fault after the other, as long as a write that is owed one may come.
func (in injector) payDebt() {
	a := in.debt.aim
	owed := func(t *turn) bool { return t.isOwedBy(in.baseline, a, in.cfg) }
	for time.Now().Before(in.faultsEnd) && !in.t.Failed() {
		f := &injection{kind: a.kind}
		if !in.strikeAtWrite(f, a, time.Until(in.faultsEnd), owed) {
			return
		}
		in.complete(f)
	}
}

// faultDuration is longer than WithDuration if all the owed writes come later than that.
func (s *Scenario) faultDuration() time.Duration {
	if s.debt == nil {
		return s.cfg.duration
	}
	var dues []time.Duration
	for _, t := range s.debt.writes {
		dues = append(dues, t.due[s.baseline])
	}
	if slices.Min(dues) < s.cfg.duration {
		return s.cfg.duration
	}
	return slices.Max(dues) + s.cfg.period()
}

// writeGaps names the writes that were never late. It is a failure for the steady work of a service.
// The others may be out of reach, like those of a shutdown.
func (e *exploration) writeGaps() (failures, warnings []string) {
	var steady, others []string
	for _, t := range e.turns.all {
		switch {
		case !t.isGuarded() || t.late:
		case t.inSeed && slices.ContainsFunc(e.baselines, func(b *baseline) bool { return slices.Contains(b.steady, t.site) }):
			steady = append(steady, t.site.String())
		default:
			others = append(others, t.site.String())
		}
	}
	const gap = "no pause has delayed these writes past the end of their lock, so a missing token would pass there. "
	if steady != nil {
		failures = []string{gap + "Use more seeds, or a longer WithDuration:\n" + listOfSites(steady)}
	}
	if others != nil {
		warnings = []string{gap + "They come rarely, or only at a start or a stop. Let the test cause them during the faults, or use more seeds:\n" + listOfSites(others)}
	}
	return failures, warnings
}

func listOfSites(names []string) string {
	if len(names) > shownSites {
		names = append(names[:shownSites:shownSites], fmt.Sprintf("and %d more", len(names)-shownSites))
	}
	return strings.Join(names, "\n")
}
