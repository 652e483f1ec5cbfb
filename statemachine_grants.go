package raftlock

import (
	"slices"

	"github.com/google/btree"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// This file begins and ends the grants of the lock table (statemachine.go), and promotes waiters (waitqueue.go).
//
// The grant with the smallest token is the first grant, and is stored in its lock's record. An exclusive lock has no
// other. The other grants of a shared lock are separate records in the shareSet. A *lockRecord named g can be either
// kind, and saveGrant writes it back to the right place.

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

// openShare returns a copy of a grant in the shareSet, or nil. The copy is valid until the next call of openShare or
// addGrant.
func (t *table) openShare(l *openLock, token int64) *lockRecord {
	share, ok := t.shares.tree.get(l.id, token)
	if !ok {
		return nil
	}
	l.otherShare = share
	return &l.otherShare
}

// saveGrant writes a grant back, and schedules its expiry.
func (t *table) saveGrant(l *openLock, g *lockRecord) {
	l.dirty = true
	if g != &l.lockRecord {
		t.saveShare(g)
	}
}

func (t *table) saveShare(g *lockRecord) {
	t.scheduleGrant(g, uint64(g.version))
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
	first, others := l.options.share, t.shares.tallies[l.id]
	limit := min(first.Limit, want.Limit)
	if len(others.limits) > 0 {
		limit = min(limit, others.limits[0])
	}
	return 1+len(others.limits) < maxHolders && int64(first.Weight)+others.weight+int64(want.Weight) <= int64(limit)
}

// admits reports whether an Acquire is granted without waiting. It must fit, and must not overtake a waiter of the same
// or a higher priority.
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

// grantSpec describes a new grant, except for its token.
type grantSpec struct {
	id      command.Caller
	end     command.Time
	options *acquireOptions
	flags   lockFlags
}

// addGrant adds a grant with the next token.
func (t *table) addGrant(l *openLock, with grantSpec) *lockRecord {
	g := &l.lockRecord
	if l.held() {
		l.otherShare = lockRecord{id: l.id}
		g = &l.otherShare
	} else {
		t.held++
	}
	t.lastToken++
	t.granted++
	g.owner, g.request = with.id.Client, with.id.Request
	g.version, g.end, g.since = t.lastToken, with.end, t.wall
	g.options, g.flags = with.options, with.flags
	l.exists, l.modified = true, t.wall
	t.work.note(g)
	t.saveGrant(l, g)
	return g
}

// markUnclaimed shortens a grant whose caller has disconnected before it got the answer.
func (t *table) markUnclaimed(l *openLock, g *lockRecord) {
	g.flags = g.flags&^lockOneCall | lockUnclaimed
	if end := t.now.Plus(reconnectWindow); end < g.end {
		g.end, l.modified = end, t.wall
	}
	t.saveGrant(l, g)
}

// expireBeforeCommand expires the grants that matter to a command, if they were due when it arrived: the lock's first
// grant, and the caller's own share. So the command sees the lock as it was at its arrival, however long the entry took
// to commit. sweep expires the other shares.
func (t *table) expireBeforeCommand(l *openLock, c *command.Command, due command.Time) {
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

// expire ends a grant whose TTL has run out.
func (t *table) expire(l *openLock, g *lockRecord, due command.Time) (promoted int) {
	if g.flags&(lockUnclaimed|lockOneCall) != 0 && t.hasRule(retriesUndeliveredGrants) {
		g.flags &^= lockRetried // its caller may never have got the answer, so its retry may take the lock again
	}
	t.expired++
	return t.endGrant(l, g, fsm.Expired, due)
}

// endGrant ends a grant, and promotes waiters. It returns their number. Waiters that expire at or before due are
// removed instead.
func (t *table) endGrant(l *openLock, g *lockRecord, how fsm.EndKind, due command.Time) (promoted int) {
	held := max(0, t.wall-g.since)             // only for statistics, because it may compare the wall clocks of two leaders
	if how == fsm.Released && l.waiters == 0 { // the release may have waited for another entry, and blocked nobody meanwhile
		held = max(0, held-int64(t.now-due)/1000)
	}
	t.endedGrants = append(t.endedGrants, fsm.End{
		Lock: l.id, Owner: g.owner, Token: g.version, Held: held, How: how, Caller: fsm.CallerOf(g.options.pairs()),
		Unclaimed: g.flags&lockUnclaimed != 0, AwaitedShare: l.waiters > 0 && l.shared(),
	})
	t.ended++
	t.heldFor += held
	l.usualHold = l.usualHold.after(held)
	if g.flags&lockRetried != 0 {
		t.remember(l.id, g.holder(), rejection{})
	}
	t.dropGrant(l, g)
	t.endedGrants[len(t.endedGrants)-1].OthersHold = l.held()
	from := len(t.events)
	if promoted = t.promoteWaiters(l, due); promoted == 0 {
		t.freeCount++
	}
	if !l.held() {
		t.keepAsFree(l)
	}
	t.completeEvents(l, from)
	return promoted
}

// dropGrant removes a grant from its lock. If it was the first grant, the next share takes its place.
func (t *table) dropGrant(l *openLock, g *lockRecord) {
	l.modified, l.dirty = t.wall, true
	if g != &l.lockRecord {
		t.shares.remove(g)
		return
	}
	if l.shared() {
		if next, ok := t.shares.tree.first(l.id); ok {
			t.shares.remove(&next)
			next.modified, next.timerAt, next.waiters, next.usualHold = l.modified, l.timerAt, l.waiters, l.usualHold
			l.lockRecord = next
			return
		}
	}
	t.held--
	l.owner, l.request, l.options, l.flags = "", "", nil, 0
}

// keepAsFree keeps the record of a released lock for freeLockRetention, so that listings show it.
func (t *table) keepAsFree(l *openLock) {
	l.since, l.end = int64(t.freeCount), t.now.Plus(freeLockRetention)
	t.freeLocks.add(freeLock{id: l.id, order: t.freeCount, end: l.end})
	for t.freeLocks.len() > maxFreeLocks {
		t.dropOldestFree()
	}
}

// endWait removes a waiter, and promotes the shares that it has blocked. It returns their number.
func (t *table) endWait(l *openLock, w *waiter, kind fsm.EventKind, due command.Time) (promoted int) {
	from := len(t.events)
	t.removeWaiter(l, w, kind)
	promoted = t.promoteWaiters(l, due)
	t.completeEvents(l, from)
	return promoted
}

// promoteWaiters grants the lock to the first waiter, and repeats that while the next one fits. It removes a first
// waiter that expires at or before due. It does nothing while the lock is held exclusively.
func (t *table) promoteWaiters(l *openLock, due command.Time) (promoted int) {
	for l.waiters > 0 && (!l.held() || l.shared()) {
		w, _ := t.queue.first(l.id)
		switch end, _ := w.end(); {
		case end <= due:
			t.removeWaiter(l, &w, w.expiryEvent())
		case !t.fits(&l.lockRecord, w.options.requestedShare()):
			return promoted
		case w.flags&waiterDetached != 0 && t.hasRule(limitsDetachedGrants) && w.promotableUntil() <= t.now:
			t.removeWaiter(l, &w, fsm.Lapsed)
		default:
			t.promote(l, &w)
			promoted++
		}
	}
	return promoted
}

// promote makes a waiter a holder. The grant of a detached waiter is unclaimed: it expires soon, unless its caller
// reconnects.
func (t *table) promote(l *openLock, w *waiter) {
	g := grantSpec{id: w.identity(), end: t.now.Plus(w.ttl), options: w.options}
	if w.flags&waiterRetried != 0 {
		g.flags = lockRetried
	}
	switch {
	case w.flags&waiterDetached != 0:
		g.end = w.detachEnd
		if t.hasRule(limitsDetachedGrants) {
			g.end = w.promotableUntil()
		}
		g.flags |= lockUnclaimed
	case w.flags&waiterOneCall != 0 && t.hasRule(command.TracksDelivery):
		g.flags |= lockOneCall
	}
	t.removeWaiter(l, w, fsm.Granted)
	own, event := t.addGrant(l, g), &t.events[len(t.events)-1]
	event.Claim, event.Lock = own.onlyClaim(), l.viewOf(own)
}

// completeEvents adds the state of the lock to the events from the index from on. It runs after a whole change, because
// in the middle of one, a lock can be free and have waiters. The event of a new holder shows its own grant.
func (t *table) completeEvents(l *openLock, from int) {
	for i := from; i < len(t.events); i++ {
		if event := &t.events[i]; event.Kind == fsm.Granted {
			event.Lock.Waiters = l.waiters
		} else {
			event.Lock = l.view()
		}
	}
}

// shareTree holds all grants but the first of each lock, by lock and token.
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

// of calls fn for the shares of a lock in this tree, until fn returns false.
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

// shareSet is the shareTree with its derived indexes, so that no command has to scan the holders of a lock.
type shareSet struct {
	tree shareTree
	sum  uint64

	bytes   int64
	usage   usage
	index   map[callerKey]int64 // the token of each holder
	tallies map[string]tally    // by lock
}

// tally summarizes the shares of one lock in the shareSet.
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
	share, all := g.options.share, s.tallies[g.id]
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
	share, all := old.options.share, s.tallies[old.id]
	if len(all.limits) == 1 {
		delete(s.tallies, old.id)
		return
	}
	i, _ := slices.BinarySearch(all.limits, share.Limit)
	limits := slices.Delete(all.limits, i, i+1)
	if cap(limits) > 4*len(limits) { // the table's limit on bytes does not count unused capacity
		limits = slices.Clone(limits)
	}
	s.tallies[old.id] = tally{all.weight - int64(share.Weight), limits}
}
