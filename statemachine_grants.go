package raftlock

import (
	"slices"

	"github.com/google/btree"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// How grants begin and end.
//
// The grant with the smallest token is part of its lock's record. A lock that is held alone
// has nothing else. Further grants of a shared lock are records of their own, in a shareSet.
// Below, a *lockRecord named g is either of the two, and saveGrant writes it back.

// grantTo returns the grant of a caller, or nil.
func (t *table) grantTo(l *openLock, id command.Caller) *lockRecord {
	switch {
	case l.heldBy(id):
		return &l.lockRecord
	case l.shared():
		return t.openShare(l, t.shares.index[callerKey{l.id, id}])
	}
	return nil
}

// grantWith returns the grant that a Release or Renew names by client and token, or nil.
func (t *table) grantWith(l *openLock, c *command.Command) *lockRecord {
	g := &l.lockRecord
	if l.version != c.Version {
		g = t.openShare(l, c.Version)
	}
	if g == nil || g.owner != c.Client {
		return nil
	}
	return g
}

// openShare returns a copy of a further grant, or nil. It is valid until the next one is
// opened or given.
func (t *table) openShare(l *openLock, token int64) *lockRecord {
	share, ok := t.shares.tree.get(l.id, token)
	if !ok {
		return nil
	}
	l.further = share
	return &l.further
}

// saveGrant writes a grant back, and schedules its end.
func (t *table) saveGrant(l *openLock, g *lockRecord) {
	l.dirty = true
	if g != &l.lockRecord {
		t.saveShare(g)
	}
}

func (t *table) saveShare(g *lockRecord) {
	t.standGrant(g, uint64(g.version))
	t.shares.put(g)
}

// fits reports whether a request may hold the lock beside its present holders.
func (t *table) fits(l *lockRecord, want command.Share) bool {
	if !l.held() {
		return true
	}
	if !l.shared() || !want.IsSet() {
		return false
	}
	first, others := l.terms.share, t.shares.tallies[l.id]
	limit := min(first.Limit, want.Limit)
	if len(others.limits) > 0 {
		limit = min(limit, others.limits[0])
	}
	return 1+len(others.limits) < maxHolders && int64(first.Weight)+others.weight+int64(want.Weight) <= int64(limit)
}

// admits reports whether an Acquire is granted without waiting. It must fit, and must not
// pass a waiter of the same or a higher priority.
func (t *table) admits(l *lockRecord, c *command.Command) bool {
	if !t.fits(l, c.Share) {
		return false
	}
	if l.waiters == 0 {
		return true
	}
	first, _ := t.queue.first(l.id)
	_, waits := t.queue.index[callerKey{l.id, c.Caller()}]
	return !waits && c.Priority > first.priority
}

// grant is what a new holder gets, besides a token.
type grant struct {
	id    command.Caller
	end   command.Time
	terms *terms
	flags lockFlags
}

// give makes a grant with the next token.
func (t *table) give(l *openLock, with grant) *lockRecord {
	g := &l.lockRecord
	if l.held() {
		l.further = lockRecord{id: l.id}
		g = &l.further
	} else {
		t.held++
	}
	t.token++
	t.granted++
	g.owner, g.request = with.id.Client, with.id.Request
	g.version, g.end, g.since = t.token, with.end, t.wall
	g.terms, g.flags = with.terms, with.flags
	l.known, l.modified = true, t.wall
	t.saveGrant(l, g)
	return g
}

// unclaim shortens a grant of which nobody has been told.
func (t *table) unclaim(l *openLock, g *lockRecord) {
	g.flags = g.flags&^lockOneCall | lockUnclaimed
	if end := t.at.Plus(detachWindow); end < g.end {
		g.end, l.modified = end, t.wall
	}
	t.saveGrant(l, g)
}

// settle ends grants whose time was over when the command arrived, or before this entry:
// the first grant, and the one that the command names. So a command meets them as they
// were at its arrival, however long the entry took. Other shares end in the sweep.
func (t *table) settle(l *openLock, c *command.Command, due command.Time) {
	for l.held() && l.end <= due {
		t.expire(l, &l.lockRecord, due)
	}
	if !l.shared() {
		return
	}
	var g *lockRecord
	switch c.Kind {
	case command.Release, command.Renew:
		g = t.grantWith(l, c)
	case command.Acquire, command.Withdraw, command.Detach:
		g = t.grantTo(l, c.Caller())
	}
	if g != nil && g.end <= due {
		t.expire(l, g, due)
	}
}

// expire is endGrant for a grant whose time has passed.
func (t *table) expire(l *openLock, g *lockRecord, due command.Time) (promoted int) {
	if g.flags&(lockUnclaimed|lockOneCall) != 0 && t.follows(forgetsUnheard) {
		g.flags &^= lockRetried // its caller may not have been told, and be on its way
	}
	t.expired++
	return t.endGrant(l, g, fsm.Expired, due)
}

// endGrant ends a grant and serves the queue. It returns how many waiters got the lock.
func (t *table) endGrant(l *openLock, g *lockRecord, how fsm.EndKind, due command.Time) (promoted int) {
	held := max(0, t.wall-g.since) // by two leaders' wall clocks, perhaps: it is for people
	t.endings = append(t.endings, fsm.End{
		Lock: l.id, Owner: g.owner, Token: g.version, Held: held, How: how,
		Unclaimed: g.flags&lockUnclaimed != 0, AwaitedShare: l.waiters > 0 && l.shared(),
	})
	t.ended++
	t.heldFor += held
	l.usual = l.usual.after(held)
	if g.flags&lockRetried != 0 {
		t.remember(l.id, g.holder(), denial{})
	}
	t.dropGrant(l, g)
	from := len(t.events)
	if promoted = t.serve(l, due); promoted == 0 {
		t.freeings++
	}
	if !l.held() {
		t.listFree(l)
	}
	t.showLock(l, from)
	return promoted
}

// dropGrant takes a grant out of the lock. If it was the first, the next one moves up.
func (t *table) dropGrant(l *openLock, g *lockRecord) {
	l.modified, l.dirty = t.wall, true
	if g != &l.lockRecord {
		t.shares.remove(g)
		return
	}
	if l.shared() {
		if next, ok := t.shares.tree.first(l.id); ok {
			t.shares.remove(&next)
			next.modified, next.key, next.waiters, next.usual = l.modified, l.key, l.waiters, l.usual
			l.lockRecord = next
			return
		}
	}
	t.held--
	l.owner, l.request, l.terms, l.flags = "", "", nil, 0
}

// listFree keeps a lock that has become free listed for a while.
func (t *table) listFree(l *openLock) {
	l.since, l.end = int64(t.freeings), t.at.Plus(listedFor)
	t.freed.add(freedLock{id: l.id, place: t.freeings, end: l.end})
	for t.freed.len() > maxFreed {
		t.dropFreed()
	}
}

// endWait takes a waiter out of the queue, and serves those behind it. It returns how many
// of them got the lock.
func (t *table) endWait(l *openLock, w *waiter, kind fsm.EventKind, due command.Time) (promoted int) {
	from := len(t.events)
	t.leave(l, w, kind)
	promoted = t.serve(l, due)
	t.showLock(l, from)
	return promoted
}

// serve grants the lock to the first waiter for as long as that one fits. A first waiter
// whose own end is not after due leaves instead. The queue of a lock that is held alone is
// not touched.
func (t *table) serve(l *openLock, due command.Time) (promoted int) {
	for l.waiters > 0 && (!l.held() || l.shared()) {
		w, _ := t.queue.first(l.id)
		switch end, _ := w.end(); {
		case end <= due:
			t.leave(l, &w, w.ending())
		case !t.fits(&l.lockRecord, w.terms.wants()):
			return promoted
		case w.flags&waiterDetached != 0 && t.follows(shortTurns) && w.turnEnd() <= t.at:
			t.leave(l, &w, fsm.Lapsed)
		default:
			t.promote(l, &w)
			promoted++
		}
	}
	return promoted
}

// promote makes a waiter a holder.
func (t *table) promote(l *openLock, w *waiter) {
	g := grant{id: w.identity(), end: t.at.Plus(w.ttl), terms: w.terms}
	if w.flags&waiterRetried != 0 {
		g.flags = lockRetried
	}
	switch {
	case w.flags&waiterDetached != 0:
		g.end = w.detachEnd
		if t.follows(shortTurns) {
			g.end = w.turnEnd()
		}
		g.flags |= lockUnclaimed
	case w.flags&waiterOneCall != 0 && t.follows(command.KnowsWhoIsTold):
		g.flags |= lockOneCall
	}
	t.leave(l, w, fsm.Granted)
	own, event := t.give(l, g), &t.events[len(t.events)-1]
	event.Claim, event.Lock = own.onlyClaim(), l.viewOf(own)
}

// showLock completes the events of one step. They show the lock as it is when the step is
// done: in between it may be free and have waiters. A new holder sees its own grant.
func (t *table) showLock(l *openLock, from int) {
	for i := from; i < len(t.events); i++ {
		if event := &t.events[i]; event.Kind == fsm.Granted {
			event.Lock.Waiters = l.waiters
		} else {
			event.Lock = l.view()
		}
	}
}

// shareTree holds the further grants of all locks, by lock and token.
type shareTree struct{ *btree.BTreeG[lockRecord] }

func shareLess(a, b lockRecord) bool {
	if a.id != b.id {
		return a.id < b.id
	}
	return a.version < b.version
}

func (t shareTree) clone() shareTree { return shareTree{t.Clone()} }

func (t shareTree) get(lock string, token int64) (lockRecord, bool) {
	return t.Get(lockRecord{lock, lockState{version: token}})
}

// of calls fn for the further grants of a lock, until it returns false.
func (t shareTree) of(lock string, fn func(g lockRecord) bool) {
	t.AscendGreaterOrEqual(lockRecord{id: lock}, func(g lockRecord) bool { return g.id == lock && fn(g) })
}

func (t shareTree) first(lock string) (first lockRecord, ok bool) {
	t.of(lock, func(g lockRecord) bool {
		first, ok = g, true
		return false
	})
	return first, ok
}

// shareSet is the tree of further grants, and what is derived from it. With these, no
// command has to walk the holders of a lock.
type shareSet struct {
	tree shareTree
	sum  uint64

	bytes   int64
	usage   usage
	index   map[callerKey]int64 // the token of each holder
	tallies map[string]tally    // by lock
}

// tally sums up the further grants of one lock.
type tally struct {
	weight int64
	limits []int32 // one for each grant, the smallest first
}

func newShareSet() shareSet {
	return shareSet{tree: shareTree{btree.NewG(32, shareLess)}, usage: usage{}, index: map[callerKey]int64{}, tallies: map[string]tally{}}
}

func (s *shareSet) len() int { return s.tree.Len() }

func (s *shareSet) put(g *lockRecord) {
	s.sum += g.hash()
	if old, had := s.tree.ReplaceOrInsert(*g); had {
		s.sum -= old.hash()
		return
	}
	s.bytes += g.bytes()
	s.usage.add(g.owner, 1, g.bytes())
	s.index[callerKey{g.id, g.holder()}] = g.version
	share, all := g.terms.share, s.tallies[g.id]
	i, _ := slices.BinarySearch(all.limits, share.Limit)
	s.tallies[g.id] = tally{all.weight + int64(share.Weight), slices.Insert(all.limits, i, share.Limit)}
}

// remove drops a grant that is in the set.
func (s *shareSet) remove(g *lockRecord) {
	old, _ := s.tree.Delete(*g)
	s.sum -= old.hash()
	s.bytes -= old.bytes()
	s.usage.add(old.owner, -1, old.bytes())
	delete(s.index, callerKey{old.id, old.holder()})
	share, all := old.terms.share, s.tallies[old.id]
	if len(all.limits) == 1 {
		delete(s.tallies, old.id)
		return
	}
	i, _ := slices.BinarySearch(all.limits, share.Limit)
	limits := slices.Delete(all.limits, i, i+1)
	if cap(limits) > 4*len(limits) { // no limit of bytes counts the shares that have ended
		limits = slices.Clone(limits)
	}
	s.tallies[old.id] = tally{all.weight - int64(share.Weight), limits}
}
