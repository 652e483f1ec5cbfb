package raftlock

import (
	"slices"

	"github.com/raftlock/raftlock/internal/model/command"
)

// endKind says what ends. The order of the values is the order in which ends at
// one instant come about.
type endKind uint8

const (
	endHeld   endKind = iota // a grant
	endWait                  // a wait, by its own time-out
	endDetach                // a wait that nobody claimed
)

// deadline is a key of the heap: at this time, look at that item. It never
// decides anything: what the item itself says does.
type deadline struct {
	end      command.Time
	lock     string
	number   uint64 // of the waiter, or the token of a further grant; 0 for a first grant
	priority int32  // of the waiter: the rest of its key in the queue
	kind     endKind
	serial   uint16 // of a waiter's keys: two may be equal in all else, and only the latest counts
}

func (d *deadline) before(o *deadline) bool {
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

// deadlines is a binary heap of when to look at held locks and waiters. It is
// corrected lazily: a renewal or a new grant whose end is later than the key
// that stands for the lock already writes the lock alone, and the key, when its
// time comes, is moved to the real end. A member that was loaded a moment ago
// has other keys than one that runs for a year, and both act on the same ends
// in the same order, because a key acts only if it is its item's real end.
//
// Each item's record keeps the earliest key that stands for it. Only an end
// before that one pushes; so a lock that is taken and released all the time has
// one key, not one per grant.
type deadlines struct {
	// pages hold the keys. One array would be copied when it grows, and with millions of
	// keys that takes longer than an election.
	pages []*[pageKeys]deadline
	n     int
	names int64 // the length of all keys' lock names
	next  int   // where table.dropStaleKeys goes on looking for stale keys

	inSlot [slots]int32 // how many keys each slot of time has
	ahead  int          // where table.correctAhead goes on
}

// A slot is 67 ms of cluster time. Times that are 69 s apart share a slot.
const slots, slotBits = 1024, 26

func slotOf(end command.Time) uint64 { return uint64(end) >> slotBits % slots }

const pageKeys = 256

func (h *deadlines) len() int { return h.n }

func (h *deadlines) at(i int) *deadline { return &h.pages[uint(i)/pageKeys][uint(i)%pageKeys] }

func (h *deadlines) push(d deadline) {
	h.append(d)
	h.up(h.n - 1)
}

func (h *deadlines) pop() { h.remove(0) }

func (h *deadlines) remove(i int) {
	h.n--
	h.names -= int64(len(h.at(i).lock))
	h.inSlot[slotOf(h.at(i).end)]--
	last := h.at(h.n)
	*h.at(i) = *last
	*last = deadline{} // lets go of the lock's id
	if i < h.n {
		h.down(i)
		h.up(i)
	}
	if n := len(h.pages); h.n <= (n-2)*pageKeys { // one empty page stays
		h.pages = slices.Delete(h.pages, n-1, n)
	}
}

// append adds a key without order; order must follow.
func (h *deadlines) append(d deadline) {
	if h.n == len(h.pages)*pageKeys {
		h.pages = append(h.pages, new([pageKeys]deadline))
	}
	*h.at(h.n) = d
	h.n++
	h.names += int64(len(d.lock))
	h.inSlot[slotOf(d.end)]++
}

// order makes a heap of keys that were appended anyhow.
func (h *deadlines) order() {
	for i := h.n/2 - 1; i >= 0; i-- {
		h.down(i)
	}
}

func (h *deadlines) up(i int) {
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

func (h *deadlines) down(i int) {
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

// standGrant sees to it that a key stands at or before a grant's end. The first grant of a
// lock has the number 0, whatever its token: so the next one can use the same key.
func (t *table) standGrant(l *lockRecord, number uint64) {
	if !l.held() || l.key != 0 && l.key <= l.end {
		return
	}
	l.key = l.end
	t.ends.push(deadline{end: l.end, kind: endHeld, lock: l.id, number: number})
}

// scheduleWaiter does the same for a waiter, by the whole order of its end: a
// time-out comes before a detachment of the same instant.
func (t *table) scheduleWaiter(w *waiter) {
	end, kind := w.end()
	if w.key != 0 && (w.key < end || w.key == end && w.keyKind <= kind) {
		return
	}
	w.key, w.keyKind = end, kind
	w.keySerial++
	t.ends.push(w.deadline())
}

// deadline is the key that the waiter knows of.
func (w *waiter) deadline() deadline {
	return deadline{end: w.key, kind: w.keyKind, lock: w.lock, number: w.number, priority: w.priority, serial: w.keySerial}
}

// dropStaleKeys follows each command and each end. Some keys are stale: their lock was dropped,
// their waiter has left, or an earlier key has replaced them. While there are too many of these, it
// looks at a few keys, and drops the stale ones. One pass over a full table would take longer than
// an election. All records must be saved.
func (t *table) dropStaleKeys() {
	const looks = 8
	h := &t.ends
	for range looks {
		if !t.tooManyStaleKeys() {
			break
		}
		if h.next %= h.len(); t.isStale(h.at(h.next)) {
			h.remove(h.next)
		} else {
			h.next++
		}
	}
}

// tooManyStaleKeys reports whether stale keys outnumber the others, or keep too many bytes of
// names. No limit counts those, and a stale key can stay for its whole TTL.
func (t *table) tooManyStaleKeys() bool {
	const slack, slackBytes, staleBytesPerRecord = 1024, 256 << 10, lockBytes / 4
	records := t.locks.len() + t.shares.len() + t.queue.len()
	namesInUse := t.bytes() - lockBytes*int64(records) // at most
	return t.ends.len() >= 2*records+slack || t.ends.names >= namesInUse+staleBytesPerRecord*int64(records)+slackBytes
}

// isStale reports whether no record knows of a key.
func (t *table) isStale(d *deadline) bool {
	if d.kind == endHeld {
		l, ok := t.grantAt(d)
		return !ok || l.key != d.end
	}
	w, ok := t.queue.at(d.lock, queuePlace{d.number, d.priority})
	return !ok || w.deadline() != *d
}

// NextEnd is the earliest end of a held lock, a wait or a detachment; freed
// locks and remembered requests wait for another entry. It is false if there is
// none up to limit. It moves each outdated key up to limit, which may be all keys.
func (t *table) NextEnd(limit command.Time) (command.Time, bool) {
	d, ok := t.nextDeadline(limit)
	return d.end, ok
}

// NoEndBefore is a lower bound of nextEnd that costs nothing.
func (t *table) NoEndBefore() (command.Time, bool) {
	if t.ends.len() == 0 {
		return 0, false
	}
	return t.ends.at(0).end, true
}

// NextForgetting implements fsm.Machine. The sweep's cap does not cover what is forgotten.
func (t *table) NextForgetting() command.Time {
	const few = 10 * sweepCap
	next := command.Never
	if t.freed.len() > few {
		next = t.freed.first().end
	}
	if t.memory.len() > few {
		first, _ := t.memory.tree.Min()
		next = min(next, first.end)
	}
	return next
}

// NextRoom implements fsm.Machine.
func (t *table) NextRoom(locks, bytes int64) command.Time {
	if t.freed.len() == 0 || int64(t.locks.len()+t.shares.len()) < locks && t.bytes() < bytes {
		return command.Never
	}
	return t.freed.first().end
}

// nextDeadline returns the first key that is its item's real end, if it is at
// or before limit. Keys before it are moved to where they belong, or dropped.
func (t *table) nextDeadline(limit command.Time) (deadline, bool) {
	for t.ends.len() > 0 && t.ends.at(0).end <= limit {
		d := *t.ends.at(0)
		if t.isReal(&d) {
			return d, true
		}
		t.ends.pop()
		t.correct(&d)
	}
	return deadline{}, false
}

// grantAt returns the record that the key of a grant stands for.
func (t *table) grantAt(d *deadline) (lockRecord, bool) {
	if d.number == 0 {
		return t.locks.get(d.lock)
	}
	return t.shares.tree.get(d.lock, int64(d.number))
}

func (t *table) isReal(d *deadline) bool {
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

// correct deals with a key that was popped and is not its item's real end. If
// it is the one that the record knows of, the item gets another; else one
// stands already, or the item is gone.
func (t *table) correct(d *deadline) {
	if d.kind == endHeld {
		l, ok := t.grantAt(d)
		if !ok || l.key != d.end {
			return
		}
		l.key = 0
		if d.number != 0 {
			t.saveShare(&l)
			return
		}
		t.standGrant(&l, 0)
		t.locks.put(&l)
		return
	}
	w, ok := t.queue.at(d.lock, queuePlace{d.number, d.priority})
	if ok && w.key == d.end && w.keyKind == d.kind {
		w.key = 0
		t.saveWaiter(&w)
	}
}

// sweep brings about what is due after the last command, in the order of the
// ends, and reports whether it left something because of the cap.
func (t *table) sweep() (more bool) {
	limit := t.at
	for n := 0; ; {
		d, ok := t.nextDeadline(t.at)
		if !ok {
			break
		}
		if n >= sweepCap {
			// Free locks and requests go only as far as they come before the
			// end that was left; at its instant they come after it.
			limit, more = d.end-1, true
			break
		}
		t.ends.pop()
		n += max(1, t.expireDue(&d))
	}
	for t.freed.len() > 0 && t.freed.first().end <= limit {
		t.dropFreed()
	}
	t.memory.forget(limit)
	return more
}

// expireDue brings one end about. It returns how many waiters got the lock by it.
func (t *table) expireDue(d *deadline) (promoted int) {
	const nobody = command.Time(-1 << 63) // overdue ends came before this one
	l := t.open(d.lock)
	l.dirty = true
	switch {
	case d.kind != endHeld:
		w, _ := t.queue.at(d.lock, queuePlace{d.number, d.priority})
		promoted = t.endWait(l, &w, w.ending(), nobody)
	case d.number == 0:
		l.key = 0
		promoted = t.expire(l, &l.lockRecord, nobody)
	default:
		promoted = t.expire(l, t.openShare(l, int64(d.number)), nobody)
	}
	t.close(l)
	return promoted
}

// freedLocks are the free locks in the order in which they were freed, so that
// the oldest can be dropped. It is a queue of places, which grow; a lock that is
// taken again leaves a gap, and gaps are squeezed out when they outnumber the
// locks.
type freedLocks struct {
	queue []freedLock // by place
	head  int         // the first that is no gap
	gaps  int         // those before head included
}

type freedLock struct {
	id    string // "" is a gap
	place uint64
	end   command.Time
}

func (f *freedLocks) len() int { return len(f.queue) - f.gaps }

// first is the lock that was freed first; there must be one.
func (f *freedLocks) first() *freedLock { return &f.queue[f.head] }

func (f *freedLocks) add(l freedLock) {
	const slack = 1024
	if f.gaps > f.len()+slack {
		f.queue = slices.DeleteFunc(f.queue, func(l freedLock) bool { return l.id == "" })
		f.head, f.gaps = 0, 0
	}
	f.queue = append(f.queue, l)
}

func (f *freedLocks) remove(place uint64) {
	i := f.search(place)
	if i == len(f.queue) || f.queue[i].place != place || f.queue[i].id == "" {
		return
	}
	f.queue[i].id = ""
	f.gaps++
	for f.head < len(f.queue) && f.queue[f.head].id == "" {
		f.head++
	}
}

// search returns the index of the first place that is not smaller. Most grants come here,
// and slices.BinarySearchFunc would cost a tenth of an Acquire and Release.
func (f *freedLocks) search(place uint64) int {
	low, high := f.head, len(f.queue)
	for low < high {
		if mid := (low + high) / 2; f.queue[mid].place < place {
			low = mid + 1
		} else {
			high = mid
		}
	}
	return low
}

// dropFreed forgets the lock that was freed first.
func (t *table) dropFreed() {
	first := *t.freed.first()
	t.freed.remove(first.place)
	t.locks.drop(first.id)
}

// A crowd is very many keys of about one instant. A new term makes one: it gives all waiters the
// same end. The first entry after that instant must correct each outdated key, and a million take
// a second. So the table corrects them ahead of their time.
const (
	crowdKeys  = 32 << 10                     // a slot with more keys is a crowd; steady calls make far fewer
	crowdLooks = 8 << 10                      // keys that one Tidy compares with their records
	crowdScan  = 8 * crowdLooks               // keys that it visits to find them
	crowdAhead = command.Span(30_000_000_000) // how early it begins
)

// Tidy implements fsm.Machine.
func (t *table) Tidy(now command.Time) {
	t.nextDeadline(now)
	t.correctAhead(now.Plus(crowdAhead), crowdKeys)
}

// correctAhead corrects some outdated keys up to limit, in slots that have more than most keys.
func (t *table) correctAhead(limit command.Time, most int32) {
	h := &t.ends
	if h.len() <= int(most) || slices.Max(h.inSlot[:]) <= most {
		return
	}
	for visits, looks := min(crowdScan, h.len()), crowdLooks; visits > 0 && looks > 0; visits-- {
		h.ahead %= h.len()
		if d := *h.at(h.ahead); d.end <= limit && h.inSlot[slotOf(d.end)] > most {
			if looks--; !t.isReal(&d) {
				h.remove(h.ahead)
				t.correct(&d)
				continue // another key has taken its place
			}
		}
		h.ahead++
	}
}
