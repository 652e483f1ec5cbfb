package raftlock

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// This file answers reads of the lock table (statemachine.go). Reads of one lock use the table itself. Listings and
// surveys use a tableView, so that they can run on another goroutine while the table goes on. Package
// internal/consensus/replica makes reads linearizable before it calls these methods.

const (
	pageLocks = 1_000   // the most locks in one page of a listing
	pageBytes = 3 << 20 // the most bytes in one page, which is below gRPC's limit of 4 MiB

	// listedWaiters is the most waiters that are listed for one lock. With the longest names, they fill a page.
	listedWaiters = 10_000
)

// tableView is a read-only copy of a table at one entry. Any goroutine may read it.
type tableView struct {
	now       command.Time
	lastToken int64
	lastSeq   uint64
	freeCount uint64
	hash      uint64
	locks     lockTree
	shares    shareTree
	queue     waiterTree
	finished  requestTree

	// Of the derived state, it has only what listings use.
	work    workIndex
	held    int
	overdue bool // held may count grants that are due
}

// clone takes microseconds at any size, because the btrees copy their nodes only when those are changed.
func (t *table) clone() *tableView {
	return &tableView{
		now: t.now, lastToken: t.lastToken, lastSeq: t.lastSeq, freeCount: t.freeCount, hash: t.Hash(),
		locks: t.locks.clone(), shares: t.shares.tree.clone(), queue: t.queue.tree.clone(), finished: t.finished.tree.clone(),
		work: t.work.clone(), held: t.held, overdue: t.overdue(),
	}
}

// View implements fsm.Machine.
func (t *table) View() fsm.View { return t.clone() }

// Refuses reports whether an Acquire would fail with LOCK_HELD at a given time, and would change nothing. The leader
// then answers it like a read, without a log entry.
func (t *table) Refuses(c *command.Command, at command.Time) (command.Lock, bool) {
	if c.Kind != command.Acquire || c.Wait || isRetry(c) {
		return command.Lock{}, false
	}
	l, _ := t.locks.get(c.Lock)
	if l.end <= at || l.heldBy(c.Caller()) || t.admits(&l, c) {
		return command.Lock{}, false
	}
	if _, holds := t.shares.index[callerKey{c.Lock, c.Caller()}]; holds {
		return command.Lock{}, false
	}
	if c.Request != "" {
		if _, remembered := t.finished.find(c.Lock, c.Caller()); remembered {
			return command.Lock{}, false
		}
	}
	return l.view(), true
}

// AwaitsClaim implements fsm.Machine.
func (t *table) AwaitsClaim(c *command.Command) bool {
	if c.Kind != command.Acquire || !isRetry(c) {
		return false
	}
	if _, waits := t.queue.find(c.Lock, c.Caller()); waits {
		return c.Wait // a call that does not wait never reattaches
	}
	g, _ := t.locks.get(c.Lock)
	if !g.heldBy(c.Caller()) {
		g, _ = t.shares.tree.get(c.Lock, t.shares.index[callerKey{c.Lock, c.Caller()}])
	}
	return g.flags&(lockUnclaimed|lockOneCall) != 0
}

// Info returns the state of one lock. For an unknown lock, it returns only the name, and false.
func (t *table) Info(id string) (command.Lock, bool) {
	l, ok := t.locks.get(id)
	l.id = id
	if l.shared() && !t.overdue() { // no need to walk the holders
		v := l.view()
		v.Holders = int32(1 + len(t.shares.tallies[id].limits))
		return v, ok
	}
	return t.shares.tree.read(&l, t.now), ok
}

// overdue reports whether a grant or a waiter may be due that no entry has expired yet.
func (t *table) overdue() bool {
	end, ok := t.NoEndBefore()
	return ok && end <= t.now
}

// InfoCost implements fsm.Machine.
func (t *table) InfoCost(id string) int {
	if !t.overdue() {
		return 0
	}
	return len(t.shares.tallies[id].limits)
}

// Peek implements fsm.Machine.
func (t *table) Peek(id string) command.Lock {
	l, _ := t.locks.get(id)
	return l.view()
}

// Grant implements fsm.Machine.
func (t *table) Grant(id string, token int64) (command.Lock, bool) {
	v, known := t.Info(id)
	if g, ok := t.shares.tree.get(id, token); ok && g.end > t.now {
		own := g.view()
		v.Owner, v.Request, v.Version = own.Owner, own.Request, own.Version
		v.End, v.Acquired, v.Metadata = own.End, own.Acquired, own.Metadata
	}
	return v, known
}

// read returns the state of a lock, with its first grant. It skips grants that are due, even if no entry has expired
// them yet.
func (t shareTree) read(l *lockRecord, at command.Time) command.Lock {
	if !l.shared() && l.held() && l.end > at {
		v := l.view()
		v.Holders = 1
		return v
	}
	v := command.Lock{ID: l.id, Version: l.version, Modified: l.modified, Waiters: l.waiters}
	if !l.shared() {
		return v
	}
	last, holders := command.Time(0), int32(0)
	t.all(l, func(g lockRecord) bool {
		switch {
		case g.end > at && holders == 0:
			v, holders = l.viewOf(&g), 1
		case g.end > at:
			holders++
		case holders == 0 && g.end >= last: // the version that the lock will keep
			v.Version, last = g.version, g.end
		}
		return true
	})
	v.Holders, v.Floor = holders, 0
	return v
}

// all calls fn for all grants of a held lock by token, until it returns false.
func (t shareTree) all(l *lockRecord, fn func(g lockRecord) bool) {
	if fn(*l) && l.shared() {
		t.of(l.id, fn)
	}
}

// Describe implements fsm.View.
func (v *tableView) Describe(lock command.Lock) fsm.Listed { return v.DescribePart(lock, nil) }

// DescribePart implements fsm.View.
func (v *tableView) DescribePart(lock command.Lock, shown func(client string) bool) fsm.Listed {
	listed := fsm.Listed{Lock: lock}
	if lock.Waiters > 0 {
		listed.Queue = v.queue.firstViews(lock.ID, listedWaiters, shown)
	}
	if !lock.Held() {
		return listed
	}
	l, _ := v.locks.get(lock.ID)
	room := pageBytes - listedSize(&listed)
	v.shares.all(&l, func(g lockRecord) bool {
		if g.end <= v.now || shown != nil && !shown(g.owner) {
			return true
		}
		h := holderOf(&g)
		if room -= holderSize(&h); room < 0 && len(listed.Grants) > 0 {
			return false
		}
		listed.Grants = append(listed.Grants, h)
		return true
	})
	return listed
}

// Waiters lists a lock's queue in its order.
func (v *tableView) Waiters(id string) []fsm.Waiter { return v.queue.views(id) }

// Holders implements fsm.View.
func (v *tableView) Holders(id string) (holders []fsm.Holder) {
	l, _ := v.locks.get(id)
	v.shares.all(&l, func(g lockRecord) bool {
		if g.held() && g.end > v.now {
			holders = append(holders, holderOf(&g))
		}
		return true
	})
	return holders
}

func holderOf(g *lockRecord) fsm.Holder {
	return fsm.Holder{Client: g.owner, Version: g.version, End: g.end, Acquired: g.since, Metadata: g.options.pairs(), Share: g.options.requestedShare()}
}

// OldestWaiter implements fsm.View.
func (v *tableView) OldestWaiter(except string) (joined int64, ok bool) {
	v.queue.Ascend(func(w waiter) bool {
		if (!ok || w.joined < joined) && !hasKey(w.options.pairs(), except) {
			joined, ok = w.joined, true
		}
		return true
	})
	return joined, ok
}

func hasKey(m command.Metadata, key string) bool {
	return slices.ContainsFunc(m, func(p command.Pair) bool { return p.Key == key })
}

func (t waiterTree) views(lock string) []fsm.Waiter { return t.firstViews(lock, t.Len(), nil) }

func (t waiterTree) firstViews(lock string, limit int, shown func(client string) bool) (vs []fsm.Waiter) {
	position := int32(-1)
	t.of(lock, func(w waiter) bool {
		if position++; shown != nil && !shown(w.client) {
			return true
		}
		vs = append(vs, fsm.Waiter{
			Client: w.client, Request: w.request, Number: w.number, Claim: w.claim,
			Version: w.version, Joined: w.joined, Timeout: w.timeout,
			Priority: w.priority, Position: position, Share: w.options.requestedShare(), Standby: fsm.ExpectsStandbys(w.options.pairs()),
			Enqueued: w.flags&waiterEnqueued != 0, Detached: w.flags&waiterDetached != 0, Caller: fsm.CallerOf(w.options.pairs()),
		})
		return len(vs) < limit
	})
	return vs
}

// matchesAll reports whether every lock meets the filter.
func matchesAll(f *fsm.Filter) bool {
	return (f.ID == "" || f.ID == "*") && (f.Owner == "" || f.Owner == "*") &&
		!f.OnlyHeld && !f.OnlyContested && !f.HasBefore && !f.HasAfter && len(f.Metadata) == 0 && len(f.Tokens) == 0 && f.Visible == nil
}

// matchesAllHeld reports whether the held locks meet the filter, and no others.
func matchesAllHeld(f fsm.Filter) bool {
	onlyHeld := f.OnlyHeld
	f.OnlyHeld = false
	return onlyHeld && matchesAll(&f)
}

func matches(f *fsm.Filter, l *command.Lock) bool {
	held := l.Held()
	switch {
	case f.OnlyHeld && !held,
		f.OnlyContested && l.Waiters == 0,
		len(f.Tokens) > 0 && !(held && hasToken(f, l.Version)),
		f.HasBefore && (!held || l.End > f.Before),
		f.HasAfter && (!held || l.End < f.After),
		f.ID != "" && !match(f.ID, l.ID),
		f.Visible != nil && !f.Visible(l.ID),
		f.Owner != "" && !matchesOwner(f, l.Owner):
		return false
	}
	return l.Metadata.Has(f.Metadata)
}

func hasToken(f *fsm.Filter, token int64) bool {
	_, found := slices.BinarySearch(f.Tokens, token)
	return found
}

func matchesOwner(f *fsm.Filter, owner string) bool {
	if f.OwnerName != nil {
		owner = f.OwnerName(owner)
	}
	return match(f.Owner, owner)
}

// Revision increases whenever the holders of any lock change: a grant takes a token, and a grant that ends without a
// successor increments freeCount.
func (t *table) Revision() int64 { return t.lastToken + int64(t.freeCount) }

// Revision returns the table's revision at the time of the view.
func (v *tableView) Revision() int64 { return v.lastToken + int64(v.freeCount) }

// List returns one page of a listing. The page has at least one lock if any matches, however large that is.
func (v *tableView) List(q *fsm.Query) fsm.Page {
	s := scan{v: v, q: q, filter: q.Filter, limit: pageLocks, room: pageBytes, skip: q.Offset, counted: q.Uncounted}
	s.filter.ID, s.filter.Owner = collapseStars(q.Filter.ID), collapseStars(q.Filter.Owner)
	if q.Limit > 0 {
		s.limit = min(q.Limit, s.limit)
	}
	if q.MaxBytes > 0 {
		s.room = min(q.MaxBytes, s.room)
	}
	if q.Only != nil {
		s.visitEach(q.Only)
		return s.page
	}
	if matchesAll(&s.filter) {
		// The total is known, so each page need not scan the whole table to count it.
		s.counted = true
		s.page.Total = v.locks.len()
		v.locks.from(q.StartAfter, s.visit)
		return s.page
	}
	if !s.counted && !v.overdue && matchesAllHeld(s.filter) {
		s.counted, s.page.Total = true, v.held
	}
	prefix := literalPrefix(s.filter.ID)
	from := prefix
	if s.counted {
		from = max(from, q.StartAfter)
	}
	walk := v.locks.from
	if s.filter.OnlyContested {
		walk = v.contestedFrom
	} else if v.indexHelps(&s.filter) {
		walk = v.indexedFrom
	}
	walk(from, func(l *lockRecord) bool {
		return strings.HasPrefix(l.id, prefix) && s.visit(l)
	})
	return s.page
}

// contestedFrom is lockTree.from for the locks that have waiters. It visits no other.
func (v *tableView) contestedFrom(id string, fn func(l *lockRecord) bool) {
	var l lockRecord
	for next, goesOn := head(id), true; goesOn; next = tail(l.id) {
		goesOn = false
		v.queue.AscendGreaterOrEqual(next, func(w waiter) bool {
			l, _ = v.locks.get(w.lock)
			l.id = w.lock
			goesOn = fn(&l)
			return false
		})
	}
}

// scan is the state of one call of List.
type scan struct {
	v       *tableView
	q       *fsm.Query
	filter  fsm.Filter // after collapseStars
	limit   int
	room    int // bytes left on the page
	skip    int // matches left to skip
	counted bool
	page    fsm.Page
}

// visit adds a lock to the page if it matches, and reports whether the scan should continue.
func (s *scan) visit(l *lockRecord) bool {
	if s.givenUp() {
		return false
	}
	view := s.v.shares.read(l, s.v.now)
	if !matches(&s.filter, &view) && !(view.Holders > 1 && s.matchesAShare(l)) {
		return true
	}
	if !s.counted {
		s.page.Total++
	}
	switch {
	case s.page.More, s.q.StartAfter != "" && l.id <= s.q.StartAfter:
	case s.skip > 0:
		s.skip--
	default:
		s.take(view)
	}
	return !s.counted || !s.page.More
}

func (s *scan) givenUp() bool { return s.q.GivenUp != nil && s.q.GivenUp() }

// visitEach visits the locks with the given names, and skips unknown ones.
func (s *scan) visitEach(ids []string) {
	for _, id := range ids {
		if l, known := s.v.locks.get(id); known && !s.visit(&l) {
			return
		}
	}
}

// matchesAShare reports whether one of a lock's grants in the shareSet matches the filter.
func (s *scan) matchesAShare(l *lockRecord) (found bool) {
	if s.filter.ID != "" && !match(s.filter.ID, l.id) {
		return false
	}
	s.v.shares.of(l.id, func(g lockRecord) bool {
		view := l.viewOf(&g)
		found = g.end > s.v.now && matches(&s.filter, &view)
		return !found && !s.givenUp()
	})
	return found
}

// take adds a lock to the page, or ends the page if that is full.
func (s *scan) take(view command.Lock) {
	if len(s.page.Locks) == s.limit {
		s.page.More = true
		return
	}
	l := fsm.Listed{Lock: view}
	if s.q.Waiters {
		l = s.v.Describe(view)
	}
	s.room -= listedSize(&l)
	if s.room < 0 && len(s.page.Locks) > 0 {
		s.page.More = true
		return
	}
	s.page.Locks = append(s.page.Locks, l)
}

// Upper bounds for the encoded size of an item in an answer, without its strings.
const (
	perLock   = 128
	perHolder = 80
	perWaiter = 80
	perPair   = 12
)

// listedSize is an upper bound of a lock's bytes in an answer.
func listedSize(l *fsm.Listed) int {
	n := perLock + len(l.ID) + len(l.Owner) + pairsSize(l.Metadata)
	for i := range l.Queue {
		n += perWaiter + len(l.Queue[i].Client)
	}
	for i := range l.Grants {
		n += holderSize(&l.Grants[i])
	}
	return n
}

func holderSize(h *fsm.Holder) int { return perHolder + len(h.Client) + pairsSize(h.Metadata) }

func pairsSize(m command.Metadata) (n int) {
	for _, p := range m {
		n += perPair + len(p.Key) + len(p.Value)
	}
	return n
}

// literalPrefix returns the part of a pattern before its first wildcard.
func literalPrefix(pattern string) string {
	if i := strings.IndexAny(pattern, "*?"); i >= 0 {
		return pattern[:i]
	}
	return pattern
}

// collapseStars replaces each run of * by a single one, which bounds the work of match.
func collapseStars(pattern string) string {
	if !strings.Contains(pattern, "**") {
		return pattern
	}
	var b strings.Builder
	for i := range len(pattern) {
		if i == 0 || pattern[i] != '*' || pattern[i-1] != '*' {
			b.WriteByte(pattern[i])
		}
	}
	return b.String()
}

// match reports whether all of s matches a pattern. * matches any characters, ? matches one, and there is no escaping.
//
// It backtracks only to the last *, because that can absorb whatever an earlier one would have to give up. So it takes
// at most len(s)² steps, and s has at most 256 bytes.
func match(pattern, s string) bool {
	var (
		p, i       int
		star, from = -1, 0 // the index after the last *, and the end of the text that it matches so far
	)
	for i < len(s) {
		switch {
		case p < len(pattern) && pattern[p] == '*':
			p++
			star, from = p, i
		case p < len(pattern) && pattern[p] == '?':
			p++
			i += runeLen(s[i:])
		case p < len(pattern) && pattern[p] == s[i]:
			p++
			i++
		case star >= 0:
			from += runeLen(s[from:])
			p, i = star, from
		default:
			return false
		}
	}
	return strings.Trim(pattern[p:], "*") == ""
}

// runeLen returns the length of the first character. An invalid byte counts as one character.
func runeLen(s string) int {
	_, n := utf8.DecodeRuneInString(s)
	return n
}

// Survey implements fsm.View.
func (v *tableView) Survey(now command.Time, isRecord func(lock, owner string, m command.Metadata) bool, held *fsm.HeldLocks) (s fsm.Survey) {
	note := func(g *lockRecord) bool {
		switch left := command.Span(g.end - now); {
		case left <= 0:
		case g.id == fsm.PauseLock:
			s.Pause = left
		default:
			s.NoteGrant(g.id, g.owner, left)
		}
		return true
	}
	if ids, ok := held.At(v.Revision()); ok {
		for _, id := range ids {
			l, _ := v.locks.get(id)
			note(&l)
		}
	} else {
		held.Reset(v.Revision())
		v.locks.from("", func(l *lockRecord) bool {
			if l.held() && (l.shared() || !isRecord(l.id, l.owner, l.options.pairs())) {
				held.Add(l.id)
				note(l)
			}
			return true
		})
	}
	v.shares.Ascend(func(g lockRecord) bool { return note(&g) })
	v.queue.Ascend(func(w waiter) bool {
		s.NoteWaiter(w.lock, w.ttl)
		return true
	})
	return s
}

// Records implements fsm.View.
func (v *tableView) Records(now command.Time, isRecord func(lock, owner string, m command.Metadata) bool) (records []fsm.Record) {
	v.locks.from("", func(g *lockRecord) bool {
		isExclusive := g.held() && g.end > now && !g.shared()
		if isExclusive && isRecord(g.id, g.owner, g.options.pairs()) {
			records = append(records, fsm.Record{Lock: g.id, Owner: g.owner, Token: g.version, Left: command.Span(g.end - now), Metadata: g.options.pairs()})
		}
		return true
	})
	return records
}
