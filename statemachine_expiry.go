package raftlock

import (
	"slices"

	"github.com/raftlock/raftlock/internal/model/command"
)

// This file expires the grants and waiters of the lock table (statemachine.go), and drops released locks after a while.
// No real timer runs here: sweep compares a heap of expiry times with the timestamp of each entry. The leader reads the
// next expiry time, to know when it must propose an empty entry.

// endKind says what expires. Things that expire at the same time do so in the order of these values.
type endKind uint8

const (
	endHeld   endKind = iota // a grant
	endWait                  // a waiter that times out
	endDetach                // a waiter whose caller has not reconnected
)

// timer says when to check a grant or a waiter for expiry. It is only a hint: the record itself has the real expiry
// time.
type timer struct {
	end      command.Time
	lock     string
	number   uint64 // the waiter's number, the token of a share in the shareSet, or 0 for a lock's first grant
	priority int32  // the waiter's priority, to find it in its queue
	kind     endKind
	serial   uint16 // tells apart two timers of one waiter that are otherwise equal
}

func (d *timer) before(o *timer) bool {
	if d.end != o.end {
		return d.end < o.end
	}
	if d.kind != o.kind {
		return d.kind < o.kind
	}
	if d.lock != o.lock {
		return d.lock < o.lock
	}
	return d.number < o.number
}

// timerHeap is a binary heap of timers, which is updated lazily. A renewal changes only the lock's record. When the old
// timer fires, it is moved to the real expiry time. So the heaps of two members can differ, but both expire the same
// records in the same order, because a timer acts only if it matches its record.
//
// Each record stores the time of its earliest timer, and gets another only if it must expire before that. So a lock
// that is acquired and released all the time has one timer, and not one for each grant.
type timerHeap struct {
	// pages hold the timers. A single array would be copied when it grows, and with millions of timers that takes
	// longer than an election timeout.
	pages []*[timersPerPage]timer
	n     int
	names int64 // the total length of the timers' lock names
	next  int   // where table.dropStaleTimers continues

	inSlot [slots]int32 // the number of timers in each slot of time
	ahead  int          // where table.rescheduleAhead continues
}

// A slot is 67 ms of cluster time. Times that are 69 s apart share a slot.
const slots, slotBits = 1024, 26

func slotOf(end command.Time) uint64 { return uint64(end) >> slotBits % slots }

const timersPerPage = 256

func (h *timerHeap) len() int { return h.n }

func (h *timerHeap) at(i int) *timer { return &h.pages[uint(i)/timersPerPage][uint(i)%timersPerPage] }

func (h *timerHeap) push(d timer) {
	h.append(d)
	h.up(h.n - 1)
}

func (h *timerHeap) pop() { h.remove(0) }

func (h *timerHeap) remove(i int) {
	h.n--
	h.names -= int64(len(h.at(i).lock))
	h.inSlot[slotOf(h.at(i).end)]--
	last := h.at(h.n)
	*h.at(i) = *last
	*last = timer{} // so that the lock's name can be garbage collected
	if i < h.n {
		h.down(i)
		h.up(i)
	}
	if n := len(h.pages); h.n <= (n-2)*timersPerPage { // one empty page stays
		h.pages = slices.Delete(h.pages, n-1, n)
	}
}

// append adds a timer without restoring the order of the heap.
func (h *timerHeap) append(d timer) {
	if h.n == len(h.pages)*timersPerPage {
		h.pages = append(h.pages, new([timersPerPage]timer))
	}
	*h.at(h.n) = d
	h.n++
	h.names += int64(len(d.lock))
	h.inSlot[slotOf(d.end)]++
}

// heapify restores the order of the heap after calls of append.
func (h *timerHeap) heapify() {
	for i := h.n/2 - 1; i >= 0; i-- {
		h.down(i)
	}
}

func (h *timerHeap) up(i int) {
	for i > 0 {
		parent := (i - 1) / 2
		d, above := h.at(i), h.at(parent)
		if !d.before(above) {
			return
		}
		*d, *above = *above, *d
		i = parent
	}
}

func (h *timerHeap) down(i int) {
	for {
		d := h.at(i)
		least, first := i, d
		for c := 2*i + 1; c <= 2*i+2 && c < h.n; c++ {
			if child := h.at(c); child.before(first) {
				least, first = c, child
			}
		}
		if least == i {
			return
		}
		*d, *first = *first, *d
		i = least
	}
}

// scheduleGrant ensures that a timer fires at or before a grant's expiry. The first grant of a lock always has the
// number 0, so that the next grant can reuse its timer.
func (t *table) scheduleGrant(l *lockRecord, number uint64) {
	if !l.held() || l.timerAt != 0 && l.timerAt <= l.end {
		return
	}
	l.timerAt = l.end
	t.timers.push(timer{end: l.end, kind: endHeld, lock: l.id, number: number})
}

// scheduleWaiter is scheduleGrant for a waiter. At equal times, it also compares the kinds.
func (t *table) scheduleWaiter(w *waiter) {
	end, kind := w.end()
	if w.timerAt != 0 && (w.timerAt < end || w.timerAt == end && w.timerKind <= kind) {
		return
	}
	w.timerAt, w.timerKind = end, kind
	w.timerSerial++
	t.timers.push(w.timer())
}

// timer returns the waiter's earliest timer.
func (w *waiter) timer() timer {
	return timer{end: w.timerAt, kind: w.timerKind, lock: w.lock, number: w.number, priority: w.priority, serial: w.timerSerial}
}

// dropStaleTimers runs after each change of a lock, when all records are written back. A timer is stale if its record
// is gone, or has an earlier timer. While there are too many of those, each call checks a few timers. A pass over the
// whole heap could take longer than an election timeout.
func (t *table) dropStaleTimers() {
	const looks = 8
	h := &t.timers
	for range looks {
		if !t.tooManyStaleTimers() {
			break
		}
		if h.next %= h.len(); t.isStale(h.at(h.next)) {
			h.remove(h.next)
		} else {
			h.next++
		}
	}
}

// tooManyStaleTimers reports whether stale timers outnumber the others, or keep too many lock names in memory. The
// table's limits do not count them, and each can stay for a whole TTL.
func (t *table) tooManyStaleTimers() bool {
	const slack, slackBytes, staleBytesPerRecord = 1024, 256 << 10, lockBytes / 4
	records := t.locks.len() + t.shares.len() + t.queue.len()
	namesInUse := t.bytes() - lockBytes*int64(records) // at most
	return t.timers.len() >= 2*records+slack || t.timers.names >= namesInUse+staleBytesPerRecord*int64(records)+slackBytes
}

// isStale reports whether no record refers to a timer.
func (t *table) isStale(d *timer) bool {
	if d.kind == endHeld {
		l, ok := t.grantAt(d)
		return !ok || l.timerAt != d.end
	}
	w, ok := t.queue.at(d.lock, queuePlace{d.number, d.priority})
	return !ok || w.timer() != *d
}

// NextEnd returns the earliest time, up to limit, at which a grant or a waiter expires. Released locks and finished
// requests do not count, because they can wait for any later entry. It reschedules all outdated timers up to limit, so
// it can be slow.
func (t *table) NextEnd(limit command.Time) (command.Time, bool) {
	d, ok := t.nextExpiry(limit)
	return d.end, ok
}

// NoEndBefore returns a lower bound of NextEnd, in constant time.
func (t *table) NoEndBefore() (command.Time, bool) {
	if t.timers.len() == 0 {
		return 0, false
	}
	return t.timers.at(0).end, true
}

// NextForgetting returns when the leader should propose an entry to drop released locks and finished requests. An entry
// drops all that are due, so without this, a single one could have to drop very many. While there are few, it returns
// command.Never.
func (t *table) NextForgetting() command.Time {
	const few = 10 * maxExpiriesPerEntry
	next := command.Never
	if t.freeLocks.len() > few {
		next = t.freeLocks.first().end
	}
	if t.finished.len() > few {
		first, _ := t.finished.tree.Min()
		next = min(next, first.end)
	}
	return next
}

// NextRoom returns when a table that has reached these limits drops its next released lock. It returns command.Never if
// the table is not full, or has no such lock.
func (t *table) NextRoom(locks, bytes int64) command.Time {
	if t.freeLocks.len() == 0 || int64(t.locks.len()+t.shares.len()) < locks && t.bytes() < bytes {
		return command.Never
	}
	return t.freeLocks.first().end
}

// nextExpiry returns the first timer, up to limit, that matches the expiry time of its record. It reschedules or drops
// the outdated timers before that one.
func (t *table) nextExpiry(limit command.Time) (timer, bool) {
	for t.timers.len() > 0 && t.timers.at(0).end <= limit {
		d := *t.timers.at(0)
		if t.isCurrent(&d) {
			return d, true
		}
		t.timers.pop()
		t.reschedule(&d)
	}
	return timer{}, false
}

// grantAt returns the grant that a timer refers to.
func (t *table) grantAt(d *timer) (lockRecord, bool) {
	if d.number == 0 {
		return t.locks.get(d.lock)
	}
	return t.shares.tree.get(d.lock, int64(d.number))
}

// isCurrent reports whether a timer matches the expiry time of its record.
func (t *table) isCurrent(d *timer) bool {
	if d.kind == endHeld {
		l, ok := t.grantAt(d)
		return ok && l.held() && l.end == d.end
	}
	w, ok := t.queue.at(d.lock, queuePlace{d.number, d.priority})
	if !ok {
		return false
	}
	end, kind := w.end()
	return end == d.end && kind == d.kind
}

// reschedule handles an outdated timer that was removed from the heap. If it was the earliest timer of its record, the
// record gets a new one.
func (t *table) reschedule(d *timer) {
	if d.kind == endHeld {
		l, ok := t.grantAt(d)
		if !ok || l.timerAt != d.end {
			return
		}
		l.timerAt = 0
		if d.number != 0 {
			t.saveShare(&l)
			return
		}
		t.scheduleGrant(&l, 0)
		t.locks.put(&l)
		return
	}
	w, ok := t.queue.at(d.lock, queuePlace{d.number, d.priority})
	if ok && w.timerAt == d.end && w.timerKind == d.kind {
		w.timerAt = 0
		t.saveWaiter(&w)
	}
}

// sweep runs after the commands of each entry. It expires the grants and waiters that are due, in the order of their
// expiry times. It reports whether it has stopped at maxExpiriesPerEntry, so that the leader must propose another
// entry.
func (t *table) sweep() (more bool) {
	limit := t.now
	for n := 0; ; {
		d, ok := t.nextExpiry(t.now)
		if !ok {
			break
		}
		if n >= maxExpiriesPerEntry {
			// Keep the order of expiry: drop only the released locks and finished requests that come before this timer.
			limit, more = d.end-1, true
			break
		}
		t.timers.pop()
		n += max(1, t.fireTimer(&d))
	}
	for t.freeLocks.len() > 0 && t.freeLocks.first().end <= limit {
		t.dropOldestFree()
	}
	t.finished.forget(limit)
	return more
}

// fireTimer expires the grant or waiter of a current timer. It returns the number of waiters that this has promoted.
func (t *table) fireTimer(d *timer) (promoted int) {
	const noneOverdue = command.Time(-1 << 63) // the sweep has already expired all waiters that were due earlier
	l := t.open(d.lock)
	l.dirty = true
	switch {
	case d.kind != endHeld:
		w, _ := t.queue.at(d.lock, queuePlace{d.number, d.priority})
		promoted = t.endWait(l, &w, w.expiryEvent(), noneOverdue)
	case d.number == 0:
		l.timerAt = 0
		promoted = t.expire(l, &l.lockRecord, noneOverdue)
	default:
		promoted = t.expire(l, t.openShare(l, int64(d.number)), noneOverdue)
	}
	t.close(l)
	return promoted
}

// freeLockQueue lists the released locks, oldest first. A lock that is acquired again leaves a gap, and the queue is
// compacted when gaps outnumber locks.
type freeLockQueue struct {
	queue []freeLock // sorted by order
	head  int        // the index of the first item that is not a gap
	gaps  int        // including those before head
}

type freeLock struct {
	id    string // "" is a gap
	order uint64
	end   command.Time
}

func (f *freeLockQueue) len() int { return len(f.queue) - f.gaps }

// first returns the oldest released lock. The queue must not be empty.
func (f *freeLockQueue) first() *freeLock { return &f.queue[f.head] }

func (f *freeLockQueue) add(l freeLock) {
	const slack = 1024
	if f.gaps > f.len()+slack {
		f.queue = slices.DeleteFunc(f.queue, func(l freeLock) bool { return l.id == "" })
		f.head, f.gaps = 0, 0
	}
	f.queue = append(f.queue, l)
}

func (f *freeLockQueue) remove(order uint64) {
	i := f.search(order)
	if i == len(f.queue) || f.queue[i].order != order || f.queue[i].id == "" {
		return
	}
	f.queue[i].id = ""
	f.gaps++
	for f.head < len(f.queue) && f.queue[f.head].id == "" {
		f.head++
	}
}

// search returns the index of the first item whose order is not smaller. Most grants call it, and
// slices.BinarySearchFunc would add a tenth to the cost of an Acquire and a Release.
func (f *freeLockQueue) search(order uint64) int {
	low, high := f.head, len(f.queue)
	for low < high {
		if mid := (low + high) / 2; f.queue[mid].order < order {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// dropOldestFree removes the oldest released lock from the table.
func (t *table) dropOldestFree() {
	first := *t.freeLocks.first()
	t.freeLocks.remove(first.order)
	t.locks.drop(first.id)
	t.work.drop(first.id)
}

// A burst is a very large number of timers at about the same time. A leader change causes one, because it detaches all
// waiters at once. Most of them reconnect, so their timers become outdated, and rescheduling a million in one entry
// would take a second. So the table reschedules them ahead of time, in small steps.
const (
	burstTimers  = 32 << 10                     // a slot with more timers is a burst; a steady load has far fewer
	burstLookups = 8 << 10                      // timers that one call of Tidy compares with their records
	burstScan    = 8 * burstLookups             // timers that it scans to find those
	burstLead    = command.Span(30_000_000_000) // how long before a burst it begins
)

// Tidy reschedules the outdated timers up to now, and a part of the next burst. It changes only derived state.
func (t *table) Tidy(now command.Time) {
	t.nextExpiry(now)
	t.rescheduleAhead(now.Plus(burstLead), burstTimers)
}

// rescheduleAhead reschedules some outdated timers up to limit, in the slots that have more than most timers.
func (t *table) rescheduleAhead(limit command.Time, most int32) {
	h := &t.timers
	if h.len() <= int(most) || slices.Max(h.inSlot[:]) <= most {
		return
	}
	for visits, looks := min(burstScan, h.len()), burstLookups; visits > 0 && looks > 0; visits-- {
		h.ahead %= h.len()
		if d := *h.at(h.ahead); d.end <= limit && h.inSlot[slotOf(d.end)] > most {
			if looks--; !t.isCurrent(&d) {
				h.remove(h.ahead)
				t.reschedule(&d)
				continue // another timer now has this index
			}
		}
		h.ahead++
	}
}
