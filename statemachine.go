package raftlock

import (
	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// This file holds the lock table, which is the state machine that each member builds from the raft log, and the
// commands that change it. waitqueue.go has the waiters. The files statemachine_*.go have the locks, their grants,
// expiry, deduplication, quotas, reads, an index and snapshots. Package internal/model/locktable specifies each rule.
//
// A log entry is a batch of commands. The leader adds a timestamp in cluster time, which is a monotonic clock that
// stops while there is no leader. The table has no other clock. The life of a lock is:
//
//  - Grant. An Acquire of a free lock gets a grant: the next fencing token, and an expiry time one TTL after
//    the entry's timestamp. Renew extends that time. A shared lock has several grants, which are called shares.
//  - Queue. An Acquire of a held lock fails, or becomes a waiter. When a grant ends, the same entry promotes
//    the first waiter to holder.
//  - Expiry. After its commands, each entry expires the grants and waiters whose time has passed. If no command
//    comes, the leader proposes an empty entry at that time.
//  - Recovery. A restarted member loads its last snapshot, and applies the rest of the log. After a leader
//    change, grants stay, and callers have a short time to reconnect to their waiters (beginTerm). After a
//    lost quorum, the cluster may have to restart from an outdated log. It then grants nothing until the old
//    TTLs have run out. The grants that it keeps from that log are "in doubt", and cannot be renewed (regrant).
//
// A caller is a client ID and a request ID. A client that gets no answer retries with the same IDs, so every command
// must be safe to apply twice, and in any order with its retries. The request ID is optional: the calls of one client
// that have none are all the same caller.
//
// A caller may be disconnected at the moment at which it gets a lock. Such a grant is "unclaimed". It expires after
// reconnectWindow instead of its TTL, so that a dead caller does not block the lock. A retry claims it, and gets the
// full TTL.
//
// The leader may learn only after a grant that it cannot deliver the answer. It then proposes a Detach, which shortens
// that grant to reconnectWindow. That is safe only if no other call has been told the original expiry time. The flag
// lockOneCall marks the grants for which this holds.

// These limits are part of the state machine, and are not configurable. Members that disagreed about one would build
// different tables.
const (
	freeLockRetention = command.Span(60_000_000_000) // how long a released lock stays in listings
	dedupRetention    = command.Span(60_000_000_000) // how long a finished request is kept, so that a late retry cannot take the lock
	failoverWindow    = command.Span(10_000_000_000) // how long a waiter keeps its position after a leader change
	reconnectWindow   = command.Span(2_000_000_000)  // how long a waiter keeps its position after its caller disconnects

	maxFreeLocks        = 100_000 // released locks that stay in listings
	maxFinishedRequests = 100_000 // finished requests that are kept
	maxHolders          = 10_000  // shares of one lock
	maxExpiriesPerEntry = 1_000   // grants and waiters that one entry may expire

	// Limits.Bytes counts these sizes for a lock, a waiter and a key-value pair of metadata, plus the lengths of their
	// strings. They are close to the real use of memory.
	lockBytes   = 200
	waiterBytes = 400
	pairBytes   = 48

	// A new leader raises the token counter to its wall clock. maxTokenFloor bounds that, so that a wrong clock cannot
	// exhaust the tokens.
	maxTokenFloor = int64(1) << 52
)

// Each log entry has a format, which is a version number. Each constant below is a rule that was added later, and its
// value is the format that introduced it. A rule does not apply to older entries, so that replaying an old log still
// builds the same table. To add a rule, list it here or in package command, check it with hasRule, and specify it in
// internal/model/locktable.
const (
	replaysRejections        command.Format = 2 // a retry of a rejected request gets the same rejection
	retriesUndeliveredGrants command.Format = 2 // if a grant expires before its caller has heard of it, a retry may take the lock again
	limitsDetachedGrants     command.Format = 2 // disconnected waiters block a free lock for at most reconnectWindow
)

// table is the lock table. It uses no clock, I/O or configuration, so all members that have applied the same log have
// the same table, and the same Hash. It is not safe for concurrent use. To read it on another goroutine, use clone.
//
// Fields that are marked as derived, here and in other types, are indexes and counters that can be rebuilt from the
// rest. They are not in the hash or in snapshots, and may differ between members.
type table struct {
	now       command.Time // the timestamp of the last entry; it never decreases
	lastToken int64        // the last fencing token
	lastSeq   uint64       // the last value used for waiter.number or waiter.claim
	freeCount uint64       // how many grants have ended without a promotion; see Revision

	locks    lockTree         // each lock, with its oldest grant
	shares   shareSet         // the other grants of shared locks
	queue    waitQueue        // the waiters of all locks
	finished finishedRequests // for deduplication

	// Derived.
	timers    timerHeap     // when grants and waiters expire
	freeLocks freeLockQueue // released locks, oldest first
	work      workIndex     // the locks of jobs, groups and elections
	held      int           // locks with a holder
	contested int           // locks with a waiter

	// These describe the entry that is being applied.
	format  command.Format
	wall    int64          // the leader's wall clock in µs, for listings and metrics; expiry never uses it
	bounds  command.Bounds // the leader's limits on locks, waiters and bytes
	current openLock       // the lock that is being changed

	// These collect the entry's fsm.Outcome. The next entry reuses the slices.
	results []command.Result // one for each command
	events  []fsm.Event      // one for each waiter that has left its queue, so that the leader can answer its call
	changed []string         // the locks whose holders have changed
	wanted  []int64          // the tokens of the grants whose lock has just got its first waiter

	// These are the rest of the outcome, for metrics and diagnostics.
	granted     int
	ended       int
	expired     int
	heldFor     int64 // the total duration of the ended grants, in µs
	endedGrants []fsm.End
	waits       []fsm.Wait
}

// NewStateMachine returns an empty lock table. It is exported for the tests of internal packages.
// Applications do not need it, because Open creates its own.
func NewStateMachine() fsm.Machine { return newTable() }

func newTable() *table {
	return &table{locks: newLockTree(), shares: newShareSet(), queue: newWaitQueue(), finished: newFinishedRequests(), work: newWorkIndex()}
}

// hasRule reports whether a rule applies to the format of the current entry.
func (t *table) hasRule(rule command.Format) bool { return t.format.Has(rule) }

// senderOf returns the ID of the client object that has sent a command, or 0 if the command has none. Two client
// objects, perhaps in different processes, can send the same client ID and request ID, and then share one grant. If
// one of them gives up, withdraw uses this ID to keep the grant for the other.
func (t *table) senderOf(c *command.Command) uint64 {
	if c.Request == "" || !t.hasRule(command.Askers) {
		return 0
	}
	return c.Asker
}

// bytes returns the size of all locks and waiters, as the limit on bytes counts it.
func (t *table) bytes() int64 { return t.locks.bytes + t.shares.bytes + t.queue.bytes }

// Now returns the timestamp of the last entry.
func (t *table) Now() command.Time { return t.now }

// LastToken returns the highest fencing token so far.
func (t *table) LastToken() int64 { return t.lastToken }

// Hash returns a checksum that is equal on all members that have applied the same log. It takes constant time, because
// each collection updates a sum of the hashes of its items.
func (t *table) Hash() uint64 {
	h := codec.HashWord(codec.HashSeed, uint64(t.now))
	h = codec.HashWord(h, uint64(t.lastToken))
	h = codec.HashWord(h, t.lastSeq)
	h = codec.HashWord(h, t.freeCount)
	return codec.HashEnd(h) + t.locks.sum + t.shares.sum + t.queue.sum + t.finished.sum
}

// HeldCount returns the number of held locks, as of the last entry.
func (t *table) HeldCount() int { return t.held }

// WaiterCount returns the number of waiters in all queues.
func (t *table) WaiterCount() int { return t.queue.len() }

// ContestedCount returns the number of locks that have waiters.
func (t *table) ContestedCount() int { return t.contested }

// apply applies one entry. The slices of the outcome are valid until the next call, but the caller may keep the strings
// and metadata in them. apply does not change e, and keeps only its strings and metadata.
func (t *table) apply(e *command.Entry) fsm.Outcome { return t.ApplyEach(e, nil) }

// ApplyEach is apply with a callback, which may be nil. It calls each with the result of every command as soon as that
// is known, so that callers need not wait for the whole batch.
func (t *table) ApplyEach(e *command.Entry, each func(i int, r *command.Result)) fsm.Outcome {
	prev := t.now
	t.now = max(t.now, e.Stamp)
	t.resetOutcome(e)
	if e.First {
		t.beginTerm(e.Floor)
	}
	for i := range e.Commands {
		t.results = append(t.results, command.Result{Code: pb.ErrorCode_OK})
		t.applyCommand(&e.Commands[i], prev, &t.results[i])
		if each != nil {
			each(i, &t.results[i])
		}
	}
	more := t.sweep()
	return fsm.Outcome{
		Results: t.results, Events: t.events, Changed: t.changed, Wanted: t.wanted, More: more, Expired: t.expired,
		Granted: t.granted, Ended: t.ended, HeldFor: t.heldFor, Ends: t.endedGrants, Waits: t.waits,
	}
}

// resetOutcome prepares the outcome of a new entry. It drops slices that a burst has made large, and clears the others,
// so that they do not keep the strings of old entries alive.
func (t *table) resetOutcome(e *command.Entry) {
	const keep = 4096
	t.format, t.wall, t.bounds = e.Format, e.Wall, e.Bounds
	t.expired, t.granted, t.ended, t.heldFor = 0, 0, 0, 0
	clear(t.endedGrants)
	clear(t.waits)
	t.endedGrants, t.waits = t.endedGrants[:0], t.waits[:0]
	if cap(t.results) > keep {
		t.results = nil
	}
	if cap(t.events) > keep {
		t.events, t.waits = nil, nil
	}
	if cap(t.changed) > keep {
		t.changed = nil
	}
	if cap(t.wanted) > keep {
		t.wanted = nil
	}
	t.wanted = t.wanted[:0]
	clear(t.changed)
	t.changed = t.changed[:0]
	clear(t.events)
	t.results, t.events = t.results[:0], t.events[:0]
}

// beginTerm applies the first entry of a new leader. It raises the token counter to floor, which is that leader's wall
// clock, so that tokens keep increasing even after a restore from a backup.
//
// It also detaches all waiters, because their callers were connected to the old leader. Each keeps its position if its
// caller retries within failoverWindow.
func (t *table) beginTerm(floor int64) {
	if floor <= maxTokenFloor {
		t.lastToken = max(t.lastToken, floor)
	}
	end := t.now.Plus(failoverWindow)
	for _, w := range t.queue.attached() {
		w.detach(end)
		if t.hasRule(limitsDetachedGrants) {
			w.flags |= waiterNewTerm
		}
		t.saveWaiter(&w)
	}
}

// applyCommand applies one command, and fills in its result. prev is the timestamp of the previous entry.
func (t *table) applyCommand(c *command.Command, prev command.Time, r *command.Result) {
	if c.Lock == "" || c.Client == "" || c.Share.IsSet() && (!c.Share.Valid() || c.Kind != command.Acquire || c.Request == "") {
		// The leader validates commands, so this should not happen. But a bad log must not corrupt the table, in which
		// an empty owner means a free lock.
		r.Code = pb.ErrorCode_INVALID_ARGUMENT
		r.Lock.ID = c.Lock
		return
	}
	l := t.open(c.Lock)
	// due is when the command reached the leader, kept between the timestamps of the previous entry and this one.
	// Expiry is checked against due, so a renewal that arrived in time succeeds, even if it then waited for a slow disk.
	due := max(min(c.Arrival, t.now), prev)
	t.expireBeforeCommand(l, c, due)
	var own *lockRecord // the grant that the result shows; nil means the lock's oldest grant
	switch c.Kind {
	case command.Acquire:
		own = t.acquire(l, c, r)
	case command.Release:
		own = t.release(l, c, due, r)
	case command.Renew:
		own = t.renew(l, c, r)
	case command.Enqueue:
		t.enqueue(l, c, due, r)
	case command.Cancel:
		t.cancel(l, c, due, r)
	case command.Withdraw:
		t.withdraw(l, c, due, r)
	case command.Abandon:
		t.abandon(l, c, due)
	case command.Detach:
		t.detach(l, c)
	}
	t.close(l)
	r.Lock = l.view()
	if own != nil && own != &l.lockRecord {
		r.Lock = l.viewOf(own)
	}
}

// acquire grants the lock, queues the caller, or rejects it. It returns the grant if the caller holds the lock
// afterwards.
func (t *table) acquire(l *openLock, c *command.Command, r *command.Result) *lockRecord {
	id := c.Caller()
	if id.Request != "" {
		// A late retry of a finished request must not take the lock, because nobody would release it.
		if answer, ok := t.finished.find(l.id, id); ok {
			r.Code, r.Limit = answer.code, answer.limit
			if answer.code == 0 {
				r.Code = pb.ErrorCode_NOT_WAITING
			}
			return nil
		}
	}
	g := t.grantTo(l, id)
	switch {
	case g != nil && g.flags&lockInDoubt != 0:
		g = t.regrant(l, g, c)
	case g != nil:
		t.reacquire(l, g, c)
	case t.admits(&l.lockRecord, c):
		g = t.grantNow(l, c, id, r)
	default:
		t.queueOrReject(l, c, id, r)
	}
	if g != nil {
		// If only this call is told of the grant, Claim is its token. The leader needs that token for a Detach, in
		// case it cannot deliver the answer.
		r.Claim = g.onlyClaim()
	}
	return g
}

// grantNow grants a lock that is free, or that has room for this share. It rejects the command and returns nil if the
// table or the caller's quota is full.
func (t *table) grantNow(l *openLock, c *command.Command, id command.Caller, r *command.Result) *lockRecord {
	listedFree := l.exists && !l.held() // the grant reuses the record of the released lock
	if !listedFree && int64(t.locks.len()+t.shares.len()) >= t.bounds.Locks {
		t.reject(l, c, r, rejection{pb.ErrorCode_RATE_LIMITED, t.bounds.Locks})
		return nil
	}
	if t.isAtByteLimit(l) {
		t.reject(l, c, r, rejection{pb.ErrorCode_RATE_LIMITED, t.bounds.Bytes})
		return nil
	}
	if limit := t.quotaReached(l, c, false); limit != 0 {
		t.reject(l, c, r, rejection{pb.ErrorCode_RATE_LIMITED, limit})
		return nil
	}
	if listedFree {
		t.freeLocks.remove(uint64(l.since))
	}
	g := grantSpec{id: id, end: t.now.Plus(c.TTL), options: newAcquireOptions(c.Metadata, c.Share, t.senderOf(c))}
	if isRetry(c) {
		g.flags = lockRetried
	}
	if c.Kind == command.Acquire && t.hasRule(command.TracksDelivery) {
		g.flags |= lockOneCall
	}
	return t.addGrant(l, g)
}

// isAtByteLimit reports whether the table has reached its limit on bytes. l is a working copy, so its changes
// are not in the table's total yet, and are added here.
func (t *table) isAtByteLimit(l *openLock) bool {
	if !t.hasRule(command.BytesLimit) {
		return false
	}
	bytes := t.bytes()
	if l.dirty {
		counted, _ := t.locks.get(l.id)
		bytes += l.bytes() - counted.bytes()
	}
	return bytes >= t.bounds.Bytes
}

// reacquire handles an Acquire by the lock's own holder, which is usually a retry. The caller gets the same grant and
// token. An unclaimed grant gets its full TTL, and a call without a request ID may extend the grant.
func (t *table) reacquire(l *openLock, g *lockRecord, c *command.Command) {
	end, flags := g.end, g.flags&^(lockUnclaimed|lockOneCall)
	switch {
	case g.flags&lockUnclaimed != 0:
		end = t.now.Plus(c.TTL)
		if t.hasRule(command.TracksDelivery) {
			flags |= lockOneCall // this is the first call that learns of the grant
		}
	case c.Request == "":
		end = max(end, t.now.Plus(c.TTL))
	}
	if isRetry(c) {
		flags |= lockRetried
	}
	if end != g.end {
		l.modified = t.wall
	}
	if options := g.options.alsoSentBy(t.senderOf(c)); end != g.end || flags != g.flags || options != g.options {
		g.end, g.flags, g.options = end, flags, options
		t.saveGrant(l, g)
	}
}

// regrant handles an Acquire by the holder of a grant that is in doubt. Such a grant comes from a recovery after a lost
// quorum, whose log may lack later entries. Another caller may have held the lock with a higher token since, so the
// grant gets a new token. The recovery has waited until any such holder's TTL ran out.
func (t *table) regrant(l *openLock, g *lockRecord, c *command.Command) *lockRecord {
	next := grantSpec{id: g.holder(), end: max(g.end, t.now.Plus(c.TTL)), options: g.options.alsoSentBy(t.senderOf(c)), flags: lockRetried}
	t.dropGrant(l, g)
	return t.addGrant(l, next)
}

// queueOrReject handles an Acquire that cannot be granted now. A caller that already has a waiter keeps its position.
func (t *table) queueOrReject(l *openLock, c *command.Command, id command.Caller, r *command.Result) {
	w, waits := t.waiterOf(l, id)
	switch {
	case waits && c.Wait:
		t.reattach(l, &w, c, r)
	case waits:
		r.Code = pb.ErrorCode_LOCK_HELD
	case !c.Wait:
		t.reject(l, c, r, rejection{code: pb.ErrorCode_LOCK_HELD})
	default:
		t.addWaiter(l, c, id, 0, r)
	}
}

// release ends the grant with the command's client and token.
//
// It returns the grant that a rejection must show, or nil for the lock's oldest grant. A client compares the token of
// the grant shown with the one that it has sent. If they differ, it concludes that the grant that it named has ended.
// So if it has named a live share of another client, the rejection must show that share.
func (t *table) release(l *openLock, c *command.Command, due command.Time, r *command.Result) *lockRecord {
	if g := t.grantWith(l, c); g != nil {
		r.Promoted = t.endGrant(l, g, fsm.Released, due) > 0
		return nil
	}
	r.Code = l.whyNotHeld(c)
	other := t.openShare(l, c.Version)
	if other != nil {
		r.Code = pb.ErrorCode_NOT_LOCK_OWNER
	}
	return other
}

// renew extends the grant with the command's client and token. It never shortens a grant.
func (t *table) renew(l *openLock, c *command.Command, r *command.Result) *lockRecord {
	g := t.grantWith(l, c)
	if g == nil {
		r.Code = l.whyNotHeld(c)
		return nil
	}
	if g.flags&lockInDoubt != 0 {
		r.Code = pb.ErrorCode_LOCK_NOT_HELD // the holder must acquire again; until then, the grant keeps its expiry time
		return nil
	}
	g.end = max(g.end, t.now.Plus(c.TTL))
	g.flags &^= lockUnclaimed | lockOneCall
	l.modified = t.wall
	t.saveGrant(l, g)
	return g
}

// enqueue implements the EnqueueWaiter call of package client. That call returns at once, and leaves a waiter, so its
// client polls to learn of the grant. A second Enqueue updates that waiter's priority and timeout.
func (t *table) enqueue(l *openLock, c *command.Command, due command.Time, r *command.Result) {
	id := command.Caller{Client: c.Client}
	plain := *c // Enqueue ignores the request ID and the metadata
	plain.Request, plain.Metadata = "", nil
	c = &plain
	if !l.held() {
		t.grantNow(l, c, id, r)
		return
	}
	if l.heldBy(id) {
		r.Code = pb.ErrorCode_LOCK_HELD
		flags := l.flags &^ lockOneCall // the answer tells a second call the expiry time, so it must not be shortened
		if t.hasRule(command.TracksDelivery) {
			flags &^= lockUnclaimed
		}
		l.dirty = l.dirty || flags != l.flags
		l.flags = flags
		return
	}
	w, waits := t.waiterOf(l, id)
	if !waits {
		t.addWaiter(l, c, id, waiterEnqueued, r)
		return
	}
	t.lastSeq++
	w.claim = t.lastSeq
	w.version = c.Version
	w.timeout = t.now.Plus(c.Timeout)
	w.attach()
	w.flags |= waiterEnqueued
	moves := w.priority != c.Priority
	if moves {
		t.queue.remove(&w) // the priority is part of its key in the tree, and of its timer
		w.priority, w.timerAt = c.Priority, 0
	}
	t.saveWaiter(&w)
	if moves {
		from := len(t.events)
		t.promoteWaiters(l, due)
		t.completeEvents(l, from)
	}
	position := 0 // if promoteWaiters has promoted or expired it
	if _, waits := t.waiterOf(l, id); waits {
		position = t.queue.position(&w, int(l.waiters))
	}
	t.answerQueued(&w, position, r)
}

// cancel implements the CancelWait call, which undoes an Enqueue. It removes the client's waiter that has no request ID.
func (t *table) cancel(l *openLock, c *command.Command, due command.Time, r *command.Result) {
	w, waits := t.waiterOf(l, command.Caller{Client: c.Client})
	switch {
	case !waits:
		r.Code = pb.ErrorCode_NOT_WAITING
	case c.Version != 0 && c.Version != w.version:
		r.Code = pb.ErrorCode_VERSION_MISMATCH
	default:
		t.endWait(l, &w, fsm.Cancelled, due)
	}
}

// withdraw undoes an Acquire whose caller has given up. It removes the waiter. If the caller has been granted the
// lock in the meantime, it releases that grant.
func (t *table) withdraw(l *openLock, c *command.Command, due command.Time, r *command.Result) {
	id := c.Caller()
	if w, waits := t.waiterOf(l, id); waits {
		t.endWait(l, &w, fsm.Cancelled, due)
	}
	if g := t.grantTo(l, id); g != nil {
		if sender := t.senderOf(c); sender != 0 && sender != g.options.onlySender() {
			// Another client object has sent the same request, and may rely on the grant. So keep the grant. With
			// lockRetried, endGrant later records the request as finished.
			g.flags |= lockRetried
			t.saveGrant(l, g)
			return
		}
		r.Promoted = t.endGrant(l, g, fsm.Withdrawn, due) > 0
	}
	if id.Request != "" {
		t.remember(l.id, id, rejection{})
	}
}

// abandon is withdraw for a call without a request ID. Such calls of one client share a waiter, so abandon removes it
// only if no newer call has attached to it.
func (t *table) abandon(l *openLock, c *command.Command, due command.Time) {
	w, waits := t.waiterOf(l, command.Caller{Client: c.Client})
	if waits && w.claim == c.Claim && w.flags&waiterEnqueued == 0 {
		t.endWait(l, &w, fsm.Cancelled, due)
	}
}

// detach handles a caller that has lost its connection. Its waiter keeps its position for reconnectWindow. If the
// caller was granted the lock, but never got the answer, the grant is shortened to that window.
func (t *table) detach(l *openLock, c *command.Command) {
	w, waits := t.waiterOf(l, c.Caller())
	if waits && w.claim == c.Claim && w.flags&(waiterEnqueued|waiterDetached) == 0 {
		w.detach(t.now.Plus(reconnectWindow))
		t.saveWaiter(&w)
	}
	if g := t.grantTo(l, c.Caller()); g != nil && c.Version == g.version && g.flags&lockOneCall != 0 && t.hasRule(command.TracksDelivery) {
		t.markUnclaimed(l, g)
	}
}
