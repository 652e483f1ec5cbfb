package watchlog

import (
	"maps"
	"slices"
	"sort"
	"sync"

	"github.com/raftlock/raftlock/internal/base/lifetime"
)

// kept is how many changes a log remembers at least, while somebody watches.
const kept = 1 << 16

// Log has the recent changes of one member's table. Its methods may be called from any
// goroutine, and none of them blocks.
type Log struct {
	life  *lifetime.Lifetime
	match func(pattern, id string) bool
	limit int

	mu struct {
		sync.Mutex
		// changes has all changes after the revision base, up to the revision last. Its elements
		// are never overwritten, so a part of it may be read without the mutex.
		changes    []change
		base, last int64

		watches  int
		places   int            // that watches and bells have taken
		placesOf map[string]int // by identity
		credit   int            // changes that are still recorded after the last watch has ended

		names     map[string]*alarm // for watches of one lock
		patterns  map[string]*alarm // for the others
		unmatched []string          // changes that the patterns have not been matched with
		matches   bool              // matchPatterns runs

		bells map[int64][]*Bell // by token
	}
}

type change struct {
	revision int64 // of the table after the entry
	id       string
}

// alarm is for all watches that wait with the same pattern.
type alarm struct {
	rung    chan struct{}
	waiting int
}

// New returns an empty log for at most limit watches at a time. match says whether the name
// of a lock matches a pattern.
func New(life *lifetime.Lifetime, limit int, match func(pattern, id string) bool) *Log {
	l := &Log{life: life, match: match, limit: limit}
	l.mu.names, l.mu.patterns = map[string]*alarm{}, map[string]*alarm{}
	l.mu.placesOf, l.mu.bells = map[string]int{}, map[int64][]*Bell{}
	return l
}

// Record notes an applied entry: the table's revision after it, and the locks that it has
// granted or freed. It must be called before a read sees the entry. It does not keep ids.
func (l *Log) Record(revision int64, ids []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.watches == 0 {
		l.mu.credit = max(0, l.mu.credit-len(ids))
		if l.mu.credit == 0 { // whoever comes back now has missed too much anyway
			l.forget(revision)
			return
		}
	}
	l.mu.last = revision
	for _, id := range ids {
		l.mu.changes = append(l.mu.changes, change{revision, id})
		ring(l.mu.names, id)
	}
	if old := len(l.mu.changes) - kept; old >= kept {
		l.mu.base = l.mu.changes[old-1].revision
		l.mu.changes = slices.Clone(l.mu.changes[old:])
	}
	if len(ids) > 0 && len(l.mu.patterns) > 0 {
		l.matchLater(ids)
	}
}

// Reset notes that the table was replaced, by a snapshot. Any lock may have changed.
func (l *Log) Reset(revision int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forget(revision)
	ringAll(l.mu.names)
	ringAll(l.mu.patterns)
	for token := range l.mu.bells {
		l.ringBells(token)
	}
}

// IsWatched reports whether there is a watch or a bell.
func (l *Log) IsWatched() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.places > 0
}

// admit gives a call n places, if one is free. An identity gets three quarters of the places
// that others leave. "" may take all.
func (l *Log) admit(identity string, n int) bool {
	if free := l.limit - l.mu.places; free <= 0 || identity != "" && l.mu.placesOf[identity] >= 3*free {
		return false
	}
	l.mu.places += n
	l.mu.placesOf[identity] += n
	return true
}

// dismiss gives places back.
func (l *Log) dismiss(identity string, n int) {
	l.mu.places -= n
	if l.mu.placesOf[identity] -= n; l.mu.placesOf[identity] == 0 {
		delete(l.mu.placesOf, identity)
	}
}

func (l *Log) forget(revision int64) { l.mu.changes, l.mu.base, l.mu.last = nil, revision, revision }

// after returns the changes after a revision, and whether the log has all of them.
func (l *Log) after(revision int64) ([]change, bool) {
	if revision < l.mu.base || revision > l.mu.last {
		return nil, false
	}
	all := l.mu.changes
	return all[sort.Search(len(all), func(i int) bool { return all[i].revision > revision }):], true
}

// matchLater leaves the matching to another goroutine: there may be thousands of patterns.
func (l *Log) matchLater(ids []string) {
	if len(l.mu.unmatched) >= kept { // it does not keep up, so each call looks for itself
		l.mu.unmatched = nil
		ringAll(l.mu.patterns)
		return
	}
	l.mu.unmatched = append(l.mu.unmatched, ids...)
	if !l.mu.matches {
		l.mu.matches = l.life.Go("match watched patterns", l.matchPatterns)
	}
}

// matchPatterns runs until no change is left to match.
func (l *Log) matchPatterns() {
	for {
		l.mu.Lock()
		ids, patterns := l.mu.unmatched, slices.Collect(maps.Keys(l.mu.patterns))
		l.mu.unmatched, l.mu.matches = nil, len(ids) > 0
		l.mu.Unlock()
		if len(ids) == 0 {
			return
		}
		for _, pattern := range patterns {
			if l.wakes(pattern, ids) {
				l.mu.Lock()
				ring(l.mu.patterns, pattern)
				l.mu.Unlock()
			}
		}
	}
}

// matchesAtOnce is after how many changes wakes looks whether it may stop.
const matchesAtOnce = 256

// wakes reports whether one of the changes matches a pattern. It gives up if nobody waits for that.
func (l *Log) wakes(pattern string, ids []string) bool {
	for some := range slices.Chunk(ids, matchesAtOnce) {
		if !l.isAwaited(pattern) {
			return false
		}
		if slices.ContainsFunc(some, func(id string) bool { return l.match(pattern, id) }) {
			return true
		}
	}
	return false
}

// isAwaited reports whether a watch still waits with a pattern. One that comes later looks at
// the changes itself.
func (l *Log) isAwaited(pattern string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.patterns[pattern] != nil && l.life.Ctx.Err() == nil
}

func ring(alarms map[string]*alarm, pattern string) {
	if a := alarms[pattern]; a != nil {
		close(a.rung)
		delete(alarms, pattern)
	}
}

func ringAll(alarms map[string]*alarm) {
	for pattern := range alarms {
		ring(alarms, pattern)
	}
}
