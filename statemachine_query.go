package raftlock

import (
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

const (
	pageLocks = 1_000   // locks that one page holds at most
	pageBytes = 3 << 20 // bytes of a page, below the 4 MiB of a message

	// listedWaiters is how much of a queue is listed. With the longest names, that fills a page.
	listedWaiters = 10_000
)

// tableView is the state of a table at one entry: all that is replicated and
// nothing else. A clone of a table may be read by another goroutine than the
// one that goes on to change the table.
type tableView struct {
	at       command.Time
	token    int64
	seq      uint64
	freeings uint64
	hash     uint64
	locks    lockTree
	shares   shareTree
	queue    waiterTree
	memory   requestTree
}

// clone returns the state as it is now. It costs microseconds, whatever the
// size; the pages that either side changes afterwards are copied as needed.
func (t *table) clone() *tableView {
	return &tableView{
		at: t.at, token: t.token, seq: t.seq, freeings: t.freeings, hash: t.Hash(),
		locks: t.locks.clone(), shares: t.shares.tree.clone(), queue: t.queue.tree.clone(), memory: t.memory.tree.clone(),
	}
}

// View implements fsm.Machine.
func (t *table) View() fsm.View { return t.clone() }

// Refuses reports whether an Acquire would be refused with LOCK_HELD at a time,
// and nothing else came of it: then it needs no entry.
func (t *table) Refuses(c *command.Command, at command.Time) (command.Lock, bool) {
	if c.Kind != command.Acquire || c.Wait || repeated(c) {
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
		if _, remembered := t.memory.find(c.Lock, c.Caller()); remembered {
			return command.Lock{}, false
		}
	}
	return l.view(), true
}

// AwaitsClaim implements fsm.Machine.
func (t *table) AwaitsClaim(c *command.Command) bool {
	if c.Kind != command.Acquire || !repeated(c) {
		return false
	}
	if _, waits := t.queue.find(c.Lock, c.Caller()); waits {
		return c.Wait // a try claims no place
	}
	g, _ := t.locks.get(c.Lock)
	if !g.heldBy(c.Caller()) {
		g, _ = t.shares.tree.get(c.Lock, t.shares.index[callerKey{c.Lock, c.Caller()}])
	}
	return g.flags&(lockUnclaimed|lockOneCall) != 0
}

// Info is what a linearizable read of one lock answers; of a lock that the table
// does not know, the id alone.
func (t *table) Info(id string) (command.Lock, bool) {
	l, ok := t.locks.get(id)
	l.id = id
	if l.shared() && !t.overdue() { // no need to walk the holders
		v := l.view()
		v.Holders = int32(1 + len(t.shares.tallies[id].limits))
		return v, ok
	}
	return t.shares.tree.read(&l, t.at), ok
}

// overdue reports whether an end may have come that no entry has brought about yet.
func (t *table) overdue() bool {
	end, ok := t.NoEndBefore()
	return ok && end <= t.at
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
	if g, ok := t.shares.tree.get(id, token); ok && g.end > t.at {
		own := g.view()
		v.Owner, v.Request, v.Version = own.Owner, own.Request, own.Version
		v.End, v.Acquired, v.Metadata = own.End, own.Acquired, own.Metadata
	}
	return v, known
}

// read shows a lock with its first grant. A grant whose end has come is read as ended,
// though the entry that ends it is still to be applied.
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
		if g.end <= v.at || shown != nil && !shown(g.owner) {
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
		if g.held() && g.end > v.at {
			holders = append(holders, holderOf(&g))
		}
		return true
	})
	return holders
}

func holderOf(g *lockRecord) fsm.Holder {
	return fsm.Holder{Client: g.owner, Version: g.version, End: g.end, Acquired: g.since, Metadata: g.terms.pairs(), Share: g.terms.wants()}
}

// OldestWaiter implements fsm.View.
func (v *tableView) OldestWaiter(except string) (joined int64, ok bool) {
	v.queue.Ascend(func(w waiter) bool {
		if (!ok || w.joined < joined) && !hasKey(w.terms.pairs(), except) {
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
			Priority: w.priority, Position: position, Share: w.terms.wants(),
			Enqueued: w.flags&waiterEnqueued != 0, Detached: w.flags&waiterDetached != 0,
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

// Revision grows with each grant, which takes a token, and with each end of a grant that is
// followed by none, which takes a place in the order of freeing.
func (t *table) Revision() int64 { return t.token + int64(t.freeings) }

// Revision is the table's when the view was made.
func (v *tableView) Revision() int64 { return v.token + int64(v.freeings) }

// List scans the view. A page holds at least one lock if there is one behind
// its start, however large.
func (v *tableView) List(q *fsm.Query) fsm.Page {
	s := scan{v: v, q: q, filter: q.Filter, limit: pageLocks, room: pageBytes, skip: q.Offset, counted: q.Uncounted}
	s.filter.ID, s.filter.Owner = squeeze(q.Filter.ID), squeeze(q.Filter.Owner)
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
		// Nothing to count: a listing of a million locks page by page must
		// not walk the million for each page.
		s.counted = true
		s.page.Total = v.locks.len()
		v.locks.from(q.StartAfter, s.visit)
		return s.page
	}
	prefix := literalPrefix(s.filter.ID)
	from := prefix
	if s.counted {
		from = max(from, q.StartAfter)
	}
	walk := v.locks.from
	if s.filter.OnlyContested {
		walk = v.contestedFrom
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

// scan is a listing at work.
type scan struct {
	v       *tableView
	q       *fsm.Query
	filter  fsm.Filter // with its patterns squeezed
	limit   int
	room    int // bytes left on the page
	skip    int // matches left to skip
	counted bool
	page    fsm.Page
}

// visit takes one lock, in the order of ids, and reports whether to go on.
func (s *scan) visit(l *lockRecord) bool {
	if s.givenUp() {
		return false
	}
	view := s.v.shares.read(l, s.v.at)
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

// visitEach visits those of some locks that the table knows.
func (s *scan) visitEach(ids []string) {
	for _, id := range ids {
		if l, known := s.v.locks.get(id); known && !s.visit(&l) {
			return
		}
	}
}

// matchesAShare reports whether a lock meets the filter with one of its further grants.
func (s *scan) matchesAShare(l *lockRecord) (found bool) {
	if s.filter.ID != "" && !match(s.filter.ID, l.id) {
		return false
	}
	s.v.shares.of(l.id, func(g lockRecord) bool {
		view := l.viewOf(&g)
		found = g.end > s.v.at && matches(&s.filter, &view)
		return !found && !s.givenUp()
	})
	return found
}

// take puts a lock on the page, or ends the page before it.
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

// What the times, numbers, tags and lengths of an item take in an answer, at most.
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

// literalPrefix is what every id that matches the pattern begins with.
func literalPrefix(pattern string) string {
	if i := strings.IndexAny(pattern, "*?"); i >= 0 {
		return pattern[:i]
	}
	return pattern
}

// squeeze makes one * of several in a row, so that match never steps through
// more of a pattern than there are characters to match.
func squeeze(pattern string) string {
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

// match reports whether the whole of s matches the pattern: * is any run of
// characters, ? is one character, all else is itself; nothing escapes.
//
// It goes back to the last * only, which is enough: what an earlier * would
// have to give up, the later one can take as well. So it compares at most
// len(s) characters for each start, whatever the pattern, and s is an id of at
// most 256 bytes.
func match(pattern, s string) bool {
	var (
		p, i       int
		star, from = -1, 0 // behind the last *, and where its run ends for now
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

// runeLen is the length of the first character; a byte that is no UTF-8 is a
// character of its own.
func runeLen(s string) int {
	_, n := utf8.DecodeRuneInString(s)
	return n
}
