package raftlock

import (
	"cmp"
	"slices"

	"github.com/google/btree"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// This file holds the queues of the lock table (statemachine.go). The waiters of all locks are in one btree, ordered by
// lock, then by priority, then by arrival. statemachine_grants.go promotes the first waiter when a grant ends, and
// statemachine_expiry.go removes waiters that time out.
//
// The queues are replicated, but the open calls that wait for an answer exist only on the leader. A waiter is attached
// while such a call is open. If the caller disconnects, or the leader changes, the waiter becomes detached. It keeps
// its position for a few seconds, in which a retry of the call can reattach to it.

type waiterFlags uint8

const (
	waiterEnqueued waiterFlags = 1 << iota // added by Enqueue: it has no open call, so it is never detached
	waiterRetried                          // its request was retried, so a delayed attempt may still arrive
	waiterDetached                         // it has no open call, and expires at detachEnd
	waiterOneCall                          // at most one call is attached, so its grant gets lockOneCall
	waiterNewTerm                          // a leader change has detached it; see promotableUntil
)

// waiter is one request in the queue of a lock. The tree stores it by value. Change a copy, and write that back with
// saveWaiter, because a clone of the tree may share the node.
type waiter struct {
	lock            string
	client, request string

	number    uint64       // its order of arrival
	claim     uint64       // the ID of its newest call; Detach and Abandon ignore older calls
	version   int64        // the version that Enqueue was given, which Cancel may check
	ttl       command.Span // of the grant that it will get
	timeout   command.Time // when the caller stops waiting
	detachEnd command.Time // when it expires if no call reattaches
	joined    int64        // when it was queued, by the leader's wall clock in µs; for listings
	options   *acquireOptions

	timerAt     command.Time // derived: the time of its earliest timer, or 0
	timerKind   endKind      // derived: the kind of that timer
	timerSerial uint16       // derived: the serial number of that timer

	priority int32
	flags    waiterFlags
}

func (w *waiter) identity() command.Caller {
	return command.Caller{Client: w.client, Request: w.request}
}

// detach marks the waiter as disconnected. It expires at end, unless a call reattaches.
func (w *waiter) detach(end command.Time) {
	w.detachEnd = end
	w.flags |= waiterDetached
}

// attach marks the waiter as connected. It clears waiterOneCall, because an earlier call may still be attached.
func (w *waiter) attach() { w.flags &^= waiterDetached | waiterNewTerm | waiterOneCall }

// promotableUntil returns the time until which a detached waiter can still get the lock. If it gets the lock, its
// unclaimed grant also expires at that time.
//
// A detached waiter has two deadlines. It can get the lock only for reconnectWindow, because its caller may be dead,
// and must not block the lock for long. It keeps its position until detachEnd. Normally the two are equal. After a
// leader change, detachEnd follows the longer failoverWindow, so this method subtracts the difference.
func (w *waiter) promotableUntil() command.Time {
	if w.flags&waiterNewTerm != 0 {
		return w.detachEnd - command.Time(failoverWindow-reconnectWindow)
	}
	return w.detachEnd
}

// bytes returns the waiter's size, as the table's limit on bytes counts it.
func (w *waiter) bytes() int64 {
	return waiterBytes + int64(len(w.lock)+len(w.client)+len(w.request)) + w.options.bytes()
}

// end returns when the waiter expires, and whether that is by its timeout or by being detached.
func (w *waiter) end() (command.Time, endKind) {
	if w.flags&waiterDetached != 0 && w.detachEnd < w.timeout {
		return w.detachEnd, endDetach
	}
	return w.timeout, endWait
}

// expiryEvent returns the event that reports the waiter's expiry: TimedOut, or Lapsed if its caller did not reconnect.
func (w *waiter) expiryEvent() fsm.EventKind {
	if _, kind := w.end(); kind == endDetach {
		return fsm.Lapsed
	}
	return fsm.TimedOut
}

func (w *waiter) hash() uint64 {
	h := codec.HashString(codec.HashSeed+2, w.lock)
	h = codec.HashString(h, w.client)
	h = codec.HashString(h, w.request)
	h = codec.HashWord(h, w.number)
	h = codec.HashWord(h, w.claim)
	h = codec.HashWord(h, uint64(w.version))
	h = codec.HashWord(h, uint64(w.ttl))
	h = codec.HashWord(h, uint64(w.timeout))
	if w.flags&waiterDetached != 0 {
		h = codec.HashWord(h, uint64(w.detachEnd))
	}
	h = codec.HashWord(h, uint64(w.joined))
	h = codec.HashWord(h, uint64(uint32(w.priority))<<8|uint64(w.flags))
	return codec.HashEnd(w.options.hash(h))
}

// waiterLess orders waiters by lock, then by higher priority, then by arrival. comparePlaces, head and tail must agree
// with it.
func waiterLess(a, b waiter) bool {
	if a.lock != b.lock {
		return a.lock < b.lock
	}
	if a.priority != b.priority {
		return a.priority > b.priority
	}
	return a.number < b.number
}

// head and tail return search keys that sort before and after all waiters of a lock.
func head(lock string) waiter { return waiter{lock: lock, priority: 1<<31 - 1} }

func tail(lock string) waiter { return waiter{lock: lock, priority: -1 << 31, number: 1<<64 - 1} }

// waiterTree holds the waiters of all locks, so the queue of one lock is a range of it. With a single tree, one
// copy-on-write clone gives a snapshot of every queue.
type waiterTree struct{ *btree.BTreeG[waiter] }

func newWaiterTree() waiterTree { return waiterTree{btree.NewG(32, waiterLess)} }

func (t waiterTree) clone() waiterTree { return waiterTree{t.Clone()} }

// of calls fn for the waiters of a lock in queue order, until it returns false.
func (t waiterTree) of(lock string, fn func(w waiter) bool) {
	t.AscendGreaterOrEqual(head(lock), func(w waiter) bool {
		return w.lock == lock && fn(w)
	})
}

// callerKey identifies the request of one caller for one lock.
type callerKey struct {
	lock string
	id   command.Caller
}

// queuePlace is a waiter's sort key within the queue of its lock.
type queuePlace struct {
	number   uint64
	priority int32
}

func (w *waiter) place() queuePlace { return queuePlace{w.number, w.priority} }

// comparePlaces sorts by higher priority, then by arrival.
func comparePlaces(a, b queuePlace) int {
	return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.number, b.number))
}

// waitQueue is the tree of all waiters, with its indexes.
type waitQueue struct {
	tree  waiterTree
	sum   uint64 // of the waiters' hashes
	bytes int64  // derived: the size of all waiters
	usage usage  // derived: for quotas
	// index is derived, and finds the waiter of a caller. Without it, each retry or cancellation would scan the queue.
	index map[callerKey]queuePlace
	// positions is derived, and finds the position of a waiter in a long queue. Its entries are built on first use.
	// After a failover, ten thousand waiters may reconnect at once, and each must be told its position.
	positions map[string]*positionIndex
}

// positionIndex is a sorted list of the waiters of one queue, which finds a position without a scan. The list is split
// into parts, so that an insertion or a removal copies only one part.
type positionIndex struct {
	parts     [][]queuePlace // none is empty
	length    int
	maxLength int // the highest length so far, for which its arrays were allocated
}

// maxPart is the maximum length of a part of a positionIndex.
const maxPart = 2048

// search returns the part that contains p, or that should contain it, and the index within that part.
func (l *positionIndex) search(p queuePlace) (part, i int) {
	part, _ = slices.BinarySearchFunc(l.parts[:len(l.parts)-1], p, func(places []queuePlace, p queuePlace) int {
		return comparePlaces(places[len(places)-1], p)
	})
	i, _ = slices.BinarySearchFunc(l.parts[part], p, comparePlaces)
	return part, i
}

func (l *positionIndex) position(p queuePlace) int {
	part, n := l.search(p)
	for _, places := range l.parts[:part] {
		n += len(places)
	}
	return n
}

func (l *positionIndex) insert(p queuePlace) {
	part, i := l.search(p)
	places := slices.Insert(l.parts[part], i, p)
	if l.parts[part] = places; len(places) > maxPart {
		l.parts = slices.Replace(l.parts, part, part+1, slices.Clone(places[:maxPart/2]), slices.Clone(places[maxPart/2:]))
	}
	l.length++
	l.maxLength = max(l.maxLength, l.length)
}

func (l *positionIndex) remove(p queuePlace) {
	switch part, i := l.search(p); {
	case len(l.parts[part]) == 1:
		l.parts = slices.Delete(l.parts, part, part+1)
	case i == 0: // the usual case, which needs no copy
		l.parts[part] = l.parts[part][1:]
	default:
		l.parts[part] = slices.Delete(l.parts[part], i, i+1)
	}
	l.length--
}

// isSparse reports whether most of the index's memory is unused. Such an index is dropped, because the table's limit on
// bytes does not count that memory.
func (l *positionIndex) isSparse() bool {
	return l.length <= max(longQueue/2, l.maxLength/4) || len(l.parts) > 1+4*l.length/maxPart
}

// longQueue is the length from which a queue gets a positionIndex. Shorter ones are scanned.
const longQueue = 64

func newWaitQueue() waitQueue {
	return waitQueue{tree: newWaiterTree(), usage: usage{}, index: map[callerKey]queuePlace{}, positions: map[string]*positionIndex{}}
}

func (q *waitQueue) len() int { return q.tree.Len() }

// put adds a waiter, or replaces one with the same sort key.
func (q *waitQueue) put(w *waiter) {
	old, had := q.tree.ReplaceOrInsert(*w)
	if had {
		q.sum -= old.hash()
		q.count(&old, -1)
	} else {
		q.index[callerKey{w.lock, w.identity()}] = w.place()
		if l := q.positions[w.lock]; l != nil {
			l.insert(w.place())
		}
	}
	q.sum += w.hash()
	q.count(w, 1)
}

// count updates the derived totals. n is 1 to add the waiter, and -1 to subtract it.
func (q *waitQueue) count(w *waiter, n int64) {
	bytes := w.bytes()
	q.bytes += n * bytes
	q.usage.add(w.client, n, bytes)
}

func (q *waitQueue) remove(w *waiter) {
	old, had := q.tree.Delete(*w)
	if !had {
		return
	}
	q.sum -= old.hash()
	q.count(&old, -1)
	delete(q.index, callerKey{w.lock, w.identity()})
	l := q.positions[w.lock]
	if l == nil {
		return
	}
	if l.remove(w.place()); l.isSparse() {
		delete(q.positions, w.lock)
	}
}

// find returns a caller's waiter for a lock.
func (q *waitQueue) find(lock string, id command.Caller) (waiter, bool) {
	p, ok := q.index[callerKey{lock, id}]
	if !ok {
		return waiter{}, false
	}
	return q.at(lock, p)
}

func (q *waitQueue) at(lock string, p queuePlace) (waiter, bool) {
	return q.tree.Get(waiter{lock: lock, priority: p.priority, number: p.number})
}

// first returns the waiter at the front of a lock's queue.
func (q *waitQueue) first(lock string) (first waiter, ok bool) {
	q.tree.of(lock, func(w waiter) bool {
		first, ok = w, true
		return false
	})
	return first, ok
}

// position returns the number of waiters ahead of w. length is the length of its queue.
func (q *waitQueue) position(w *waiter, length int) (n int) {
	if length >= longQueue {
		return q.positionsOf(w.lock, length).position(w.place())
	}
	q.tree.of(w.lock, func(other waiter) bool {
		if other.number == w.number {
			return false
		}
		n++
		return true
	})
	return n
}

// positionsOf returns the positionIndex of a queue, and builds it on first use.
func (q *waitQueue) positionsOf(lock string, length int) *positionIndex {
	l := q.positions[lock]
	if l == nil {
		places := make([]queuePlace, 0, length)
		q.tree.of(lock, func(w waiter) bool {
			places = append(places, w.place())
			return true
		})
		l = &positionIndex{parts: slices.Collect(slices.Chunk(places, maxPart/2)), length: len(places), maxLength: len(places)}
		q.positions[lock] = l
	}
	return l
}

// isLast reports whether w is at the back of its queue.
func (q *waitQueue) isLast(w *waiter) (last bool) {
	q.tree.DescendLessOrEqual(tail(w.lock), func(other waiter) bool {
		last = other.number == w.number
		return false
	})
	return last
}

// attached returns copies of all waiters that have an open call. The caller changes them afterwards, because the tree
// must not change during an iteration.
func (q *waitQueue) attached() (ws []waiter) {
	q.tree.Ascend(func(w waiter) bool {
		if w.flags&(waiterEnqueued|waiterDetached) == 0 {
			ws = append(ws, w)
		}
		return true
	})
	return ws
}

// waiterOf returns a caller's waiter for the lock l.
func (t *table) waiterOf(l *openLock, id command.Caller) (waiter, bool) {
	if l.waiters == 0 {
		return waiter{}, false
	}
	return t.queue.find(l.id, id)
}

// saveWaiter stores a waiter, and schedules its expiry.
func (t *table) saveWaiter(w *waiter) {
	t.scheduleWaiter(w)
	t.queue.put(w)
}

// removeWaiter takes a waiter out of its queue, and adds an event from which the leader answers its call.
// completeEvents later adds the state of the lock to that event.
func (t *table) removeWaiter(l *openLock, w *waiter, kind fsm.EventKind) {
	t.queue.remove(w)
	t.countWaiter(l, -1)
	if kind == fsm.TimedOut && w.flags&waiterRetried != 0 {
		t.remember(l.id, w.identity(), rejection{code: pb.ErrorCode_TIMEOUT})
	}
	t.events = append(t.events, fsm.Event{Kind: kind, Waiter: w.number, ID: w.identity()})
	t.waits = append(t.waits, fsm.Wait{Waited: max(0, t.wall-w.joined), Metadata: w.options.pairs(), Exclusive: !w.options.requestedShare().IsSet()})
}

// countWaiter changes the length of a lock's queue by 1 or -1.
func (t *table) countWaiter(l *openLock, by int32) {
	was := l.waiters
	l.waiters += by
	l.dirty = true
	switch {
	case was == 0:
		t.contested++
	case l.waiters == 0:
		t.contested--
	}
}

// addWaiter queues a caller, or rejects it if the queue, the table or the caller's quota is full.
func (t *table) addWaiter(l *openLock, c *command.Command, id command.Caller, flags waiterFlags, r *command.Result) {
	if int64(l.waiters) >= t.bounds.LockWaiters {
		t.reject(l, c, r, rejection{pb.ErrorCode_WAIT_QUEUE_FULL, t.bounds.LockWaiters})
		return
	}
	if int64(t.queue.len()) >= t.bounds.Waiters {
		t.reject(l, c, r, rejection{pb.ErrorCode_RATE_LIMITED, t.bounds.Waiters})
		return
	}
	if t.isAtByteLimit(l) {
		t.reject(l, c, r, rejection{pb.ErrorCode_RATE_LIMITED, t.bounds.Bytes})
		return
	}
	if limit := t.quotaReached(l, c, true); limit != 0 {
		t.reject(l, c, r, rejection{pb.ErrorCode_RATE_LIMITED, limit})
		return
	}
	if isRetry(c) {
		flags |= waiterRetried
	}
	if flags&waiterEnqueued == 0 && t.hasRule(command.TracksDelivery) {
		flags |= waiterOneCall
	}
	t.lastSeq++
	w := waiter{
		lock: l.id, client: id.Client, request: id.Request,
		number: t.lastSeq, claim: t.lastSeq,
		ttl: c.TTL, timeout: t.now.Plus(c.Timeout), joined: t.wall,
		options: newAcquireOptions(c.Metadata, c.Share, t.senderOf(c)), priority: c.Priority, flags: flags,
	}
	if flags&waiterEnqueued != 0 {
		w.version = c.Version
	}
	t.saveWaiter(&w)
	t.countWaiter(l, 1)
	position := int(l.waiters) - 1
	if !t.queue.isLast(&w) {
		position = t.queue.position(&w, int(l.waiters))
	}
	t.answerQueued(&w, position, r)
}

// reattach attaches a new call, usually a retry, to its caller's existing waiter. The waiter keeps its position. A
// call without a request ID may also extend the timeout, unless it is a retry.
func (t *table) reattach(l *openLock, w *waiter, c *command.Command, r *command.Result) {
	t.lastSeq++
	w.claim, w.options = t.lastSeq, w.options.alsoSentBy(t.senderOf(c))
	onlyCall := w.flags&waiterDetached != 0 && t.hasRule(command.TracksDelivery)
	w.attach()
	if onlyCall {
		w.flags |= waiterOneCall
	}
	if isRetry(c) {
		w.flags |= waiterRetried
	}
	if c.Request == "" && c.Attempt <= 1 {
		w.timeout = max(w.timeout, t.now.Plus(c.Timeout))
	}
	t.saveWaiter(w)
	t.answerQueued(w, t.queue.position(w, int(l.waiters)), r)
}

// answerQueued fills in the result of a command whose caller now waits.
func (t *table) answerQueued(w *waiter, position int, r *command.Result) {
	r.Queued, r.Waiter, r.Claim, r.Position = true, w.number, w.claim, int32(position)
}
