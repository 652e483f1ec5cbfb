package callctx

import (
	"slices"
	"strings"
	"time"
)

const (
	// DefaultDrain is how long work may go on after a planned end. With ReleaseWait and
	// the 5 s in which a member closes, it stays below the 30 s that Kubernetes allows by default.
	DefaultDrain = 20 * time.Second
	// ReleaseWait is the time for a release, for a run that was cancelled, and for work that nobody has told to stop.
	ReleaseWait = 3 * time.Second

	// maxNamed bounds the locks in one warning.
	maxNamed = 10
)

// patience says how long a planned end waits for each piece of work, once its runs are over.
type patience struct {
	begun    time.Time     // the planned end
	briefly  time.Time     // ReleaseWait from now
	finished map[Work]bool // by now
}

func newPatience(begun time.Time, workers map[Worker]struct{}) *patience {
	p := &patience{begun: begun, briefly: time.Now().Add(ReleaseWait), finished: map[Work]bool{}}
	for worker := range workers {
		if w := worker.Work(); w != nil && w.State().has(returned) {
			p.finished[w] = true
		}
	}
	return p
}

// limit is zero for work that would never end.
func (p *patience) limit(worker Worker) time.Time {
	w := worker.Work()
	if w == nil || p.finished[w] {
		return p.briefly
	}
	end := p.begun.Add(w.State().timeToStop())
	switch s := w.State(); {
	case isStanding(w):
		return time.Time{}
	case s.has(returned): // its release may follow the last moment of its time
		return later(p.briefly, end.Add(ReleaseWait))
	case w.Err() == nil, s.has(unlocked), isOutOfTime(w):
		return p.briefly
	}
	return later(p.briefly, end)
}

// isStanding reports whether work runs until it is told to stop, and was not.
func isStanding(w Work) bool {
	return w.State().has(lasts) && !w.State().has(returned) && w.Err() == nil
}

// isOutOfTime reports whether work is a run that was cancelled, or a part of one.
func isOutOfTime(w Work) bool {
	r := runAround(w)
	return r != nil && r.Err() != nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// warnOfLate logs one warning about those workers that still use their locks, unless an earlier one has covered them.
func warnOfLate(workers map[Worker]struct{}, message string) {
	var late []Work
	var locks []string
	for worker := range workers {
		if w := worker.Work(); w != nil && !isStanding(w) && !w.State().has(returned|unlocked|named) {
			lock, _ := w.Lock()
			late, locks = append(late, w), append(locks, lock)
		}
	}
	if len(late) == 0 {
		return
	}
	for _, w := range late {
		markNamed(w)
	}
	slices.Sort(locks)
	_, log := late[0].Lock()
	log.Warn(message, "lock", strings.Join(locks[:min(len(locks), maxNamed)], ", "), "unfinished", len(locks))
}

// markNamed lets one warning stand for the work that ends with w, around it and inside it. It reports whether w was not marked yet.
func markNamed(w Work) (isNews bool) {
	isNews = w.State().flags.Or(named)&named == 0
	for outer := range around(w) {
		if outer.Err() != nil {
			outer.State().flags.Or(named)
		}
	}
	for inner := range w.State().inner() {
		if inner.Work().Err() != nil {
			inner.Work().State().flags.Or(named)
		}
	}
	return isNews
}
