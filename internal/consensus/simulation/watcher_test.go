package simulation

import "slices"

// simWatcher stands where the calls that wait for changes do. It checks what a replica tells
// them: each lock that an entry grants or frees is named, and the revision grows then.
type simWatcher struct {
	m        *simMember
	revision int64
	grants   []simGrant // by lock, as of revision; nil after a snapshot
	records  int
}

// pulseEvery is how often Record sends the pulse of a long turn. Only Record runs in the middle of one.
const pulseEvery = 16

type simGrant struct {
	version int64
	owner   string
}

func (*simWatcher) Ring([]int64) {}

// IsWatched changes now and then, so that commit notices are urgent in some phases only.
func (w *simWatcher) IsWatched() bool { return w.records/64%4 == 0 }

func (w *simWatcher) Reset(revision int64) { w.revision, w.grants = revision, nil }

func (w *simWatcher) Record(revision int64, ids []string) {
	s := w.m.s
	if w.records++; w.records%pulseEvery == 0 {
		w.m.deliver(w.m.r.Pulse())
	}
	if revision < w.revision || revision == w.revision && len(ids) > 0 {
		s.fail("%s: the revision goes from %d to %d, and %q have changed", w.m.name, w.revision, revision, ids)
	}
	known := w.grants != nil
	if w.revision = revision; !known {
		w.grants = make([]simGrant, s.shape.locks)
	}
	for i, before := range w.grants {
		lock, _ := w.m.r.Table().Info(simLock(i))
		now := simGrant{lock.Version, lock.Owner}
		if !lock.Held() { // a free lock is forgotten after a while, which is no change
			now = simGrant{}
		}
		if known && now != before && !slices.Contains(ids, lock.ID) {
			s.fail("%s: at revision %d, %s goes from %v to %v, and watchers are told of %q", w.m.name, revision, lock.ID, before, now, ids)
		}
		w.grants[i] = now
	}
}
