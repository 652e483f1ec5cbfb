package raftlock

import (
	"math/bits"

	"github.com/google/btree"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/pb"
)

// This file holds the record of a lock, and the btree in which the lock table (statemachine.go) keeps those records. A
// command opens a copy of one record, changes it, and closes it again. statemachine_grants.go has the rules for grants.

type lockFlags uint8

// If a caller disconnects while its grant is being committed, its member proposes a Detach, which shortens the grant so
// that others get the lock soon. That is safe only if no other call of the same caller has learned the longer expiry
// time. Otherwise the lock would have two holders.
//
// So a Detach shortens only a grant with lockOneCall, of which at most one call has been told. A member proposes the
// Detach only if its own call did not get that answer, and never will. A call that comes after the Detach finds the grant
// unclaimed, and gets a full TTL. Reads do not count, because a reader must renew or acquire before it relies on a
// lock.
const (
	lockUnclaimed lockFlags = 1 << iota // its caller is disconnected, and the grant expires soon unless a retry claims it
	lockRetried                         // its request was retried, so a delayed attempt may still arrive
	lockOneCall                         // at most one call learns of the grant
	lockInDoubt                         // recovered from a log that may lack its end; see table.regrant
)

// lockRecord is a held or released lock, with its first grant. The other grants of a shared lock are lockRecords too,
// but do not use modified, waiters and usualHold.
type lockRecord struct {
	id string
	lockState
}

// lockState is the part of a lockRecord that changes. There may be millions, so keep it small: a lockCell now fills 96
// bytes exactly.
type lockState struct {
	owner   string // "" when free
	request string
	version int64 // the token of the grant, or of the last one

	end command.Time // when the grant expires, or when a released lock is dropped
	// since is the wall clock of the grant, in µs. In a released lock, it is the order in the freeLockQueue.
	since    int64
	modified int64           // wall clock of the last change, µs
	options  *acquireOptions // of the grant

	timerAt   command.Time // derived: the time of its earliest timer, or 0
	waiters   int32        // derived: the length of its queue
	flags     lockFlags
	usualHold holdTime // derived: how long recent grants have lasted
}

func (l *lockRecord) held() bool { return l.owner != "" }

// shared reports whether the lock is held by shares.
func (l *lockRecord) shared() bool { return l.options.requestedShare().IsSet() }

func (l *lockRecord) holder() command.Caller {
	return command.Caller{Client: l.owner, Request: l.request}
}

func (l *lockRecord) heldBy(id command.Caller) bool {
	return l.owner == id.Client && l.request == id.Request
}

// onlyClaim returns the value by which a Detach can name this grant. That is the token, or 0 if the grant lacks
// lockOneCall and so must not be shortened.
func (l *lockRecord) onlyClaim() uint64 {
	if l.flags&lockOneCall == 0 {
		return 0
	}
	return uint64(l.version)
}

// bytes returns the lock's size, as the table's limit on bytes counts it.
func (l *lockRecord) bytes() int64 {
	return lockBytes + int64(len(l.id)+len(l.owner)+len(l.request)) + l.options.bytes()
}

func (l *lockRecord) view() command.Lock {
	v := command.Lock{
		ID: l.id, Owner: l.owner, Request: l.request,
		Version: l.version, Modified: l.modified, Waiters: l.waiters,
	}
	if l.held() {
		v.End, v.Acquired, v.Metadata = l.end, l.since, l.options.pairs()
	}
	if l.flags&lockInDoubt != 0 {
		v.Request = fsm.RecoveredRequest(l.version)
	}
	return v
}

// viewOf returns the state of the lock, with g as its grant.
func (l *lockRecord) viewOf(g *lockRecord) command.Lock {
	v := g.view()
	v.Modified, v.Waiters = l.modified, l.waiters
	if g.version != l.version {
		v.Floor = l.version
	}
	return v
}

func (l *lockRecord) hash() uint64 { return l.hashAfter(hashOfID(l.id)) }

// hashOfID hashes the name of a lock, so that an update can reuse that for the old and the new state.
func hashOfID(id string) uint64 { return codec.HashString(codec.HashSeed+1, id) }

// hashAfter continues the result of hashOfID with the state.
func (l *lockState) hashAfter(id uint64) uint64 {
	h := codec.HashString(id, l.owner)
	h = codec.HashString(h, l.request)
	h = codec.HashWord(h, uint64(l.version))
	h = codec.HashWord(h, uint64(l.end))
	h = codec.HashWord(h, uint64(l.since))
	h = codec.HashWord(h, uint64(l.modified))
	h = codec.HashWord(h, uint64(l.flags))
	return codec.HashEnd(l.options.hash(h))
}

// acquireOptions are the optional parts of an Acquire, which its waiter and its grant keep. They are immutable. Most
// requests have none, and store a nil pointer: an exclusive lock without metadata.
type acquireOptions struct {
	metadata command.Metadata
	share    command.Share
	sender   uint64 // see table.senderOf; 0 if several clients have sent this request
}

// newAcquireOptions returns nil if all options are empty. The result does not point into the command, so the entry can
// be garbage collected.
func newAcquireOptions(m command.Metadata, share command.Share, sender uint64) *acquireOptions {
	if len(m) == 0 && !share.IsSet() && sender == 0 {
		return nil
	}
	return &acquireOptions{m, share, sender}
}

// onlySender returns the ID of the client object that has sent the request, or 0 if there are several or it is unknown.
func (t *acquireOptions) onlySender() uint64 {
	if t == nil {
		return 0
	}
	return t.sender
}

// alsoSentBy returns the options to keep after sender has repeated the request. If that is a second sender, they name
// none.
func (t *acquireOptions) alsoSentBy(sender uint64) *acquireOptions {
	if t.onlySender() == 0 || t.sender == sender {
		return t
	}
	return newAcquireOptions(t.metadata, t.share, 0)
}

func (t *acquireOptions) pairs() command.Metadata {
	if t == nil {
		return nil
	}
	return t.metadata
}

func (t *acquireOptions) requestedShare() command.Share {
	if t == nil {
		return command.Share{}
	}
	return t.share
}

func (t *acquireOptions) bytes() (n int64) {
	for _, p := range t.pairs() {
		n += pairBytes + int64(len(p.Key)+len(p.Value))
	}
	return n
}

func (t *acquireOptions) hash(h uint64) uint64 {
	if t == nil {
		return h
	}
	for _, p := range t.metadata {
		h = codec.HashString(codec.HashString(h, p.Key), p.Value)
	}
	h = codec.HashWord(h, uint64(len(t.metadata)))
	if t.share.IsSet() {
		h = codec.HashWord(h, uint64(t.share.Weight)<<32|uint64(t.share.Limit))
	}
	if t.sender != 0 {
		h = codec.HashWord(codec.HashWord(h, 0), t.sender) // the 0 keeps a sender from hashing like a share
	}
	return h
}

// lockTree holds the locks by name. It behaves as if it stored values: a later put changes neither the result of get
// nor a clone.
//
// The items of the btree are small, and point to cells. A cell that was created after the last clone is updated in
// place. An older one may be shared with a clone, so an update replaces it. With whole records as items, each update
// would search the tree twice and copy records for each comparison, and the half-full nodes that loading a snapshot
// leaves would take a third more memory.
type lockTree struct {
	tree  *btree.BTreeG[lockItem]
	sum   uint64
	bytes int64 // derived: the size of all locks
	usage usage // derived: for quotas
	// gen counts the clones. Only a cell with the same gen may be updated in place.
	gen uint64
	// recent caches items by the hash of their names, so that frequently used locks need no search. It is nil in a
	// small table, and in a clone, which several goroutines may read at once.
	recent []lockItem
}

type lockItem struct {
	id   string
	cell *lockCell
}

type lockCell struct {
	lockState
	gen uint64
}

const (
	recentLocks = 1 << 12 // slots of the cache
	smallTree   = 64      // up to this size, a search is as fast as the cache
)

func newLockTree() lockTree {
	less := func(a, b lockItem) bool { return a.id < b.id }
	return lockTree{tree: btree.NewG(32, less), usage: usage{}}
}

func (t *lockTree) len() int { return t.tree.Len() }

func (t *lockTree) get(id string) (lockRecord, bool) {
	item, ok := t.find(id)
	if !ok {
		return lockRecord{}, false
	}
	return lockRecord{item.id, item.cell.lockState}, true
}

func (t *lockTree) put(l *lockRecord) {
	item, _ := t.find(l.id)
	t.replace(item, l)
}

// replace is put without the search. item is the result of find, and the lock must not have been written since.
func (t *lockTree) replace(item lockItem, l *lockRecord) {
	id := hashOfID(l.id)
	t.sum += l.hashAfter(id)
	t.count(l, 1)
	if item.cell != nil {
		old := lockRecord{item.id, item.cell.lockState}
		t.sum -= old.hashAfter(id)
		t.count(&old, -1)
		if item.cell.gen == t.gen {
			item.cell.lockState = l.lockState
			return
		}
	} else {
		item.id = l.id
	}
	item.cell = &lockCell{l.lockState, t.gen}
	t.tree.ReplaceOrInsert(item)
	if t.recent == nil && t.len() > smallTree {
		t.recent = make([]lockItem, recentLocks)
	}
	if t.recent != nil {
		pair := t.cacheSlots(item.id)
		if pair[1].id == item.id {
			pair[1] = item
		} else {
			cacheItem(pair, item)
		}
	}
}

// count updates the derived totals. n is 1 to add the lock, and -1 to subtract it.
func (t *lockTree) count(l *lockRecord, n int64) {
	bytes := l.bytes()
	t.bytes += n * bytes
	t.usage.add(l.owner, n, bytes)
}

// load adds a lock from a snapshot. Locks must be loaded in the order of their names.
func (t *lockTree) load(l *lockRecord) {
	t.sum += l.hash()
	t.count(l, 1)
	t.tree.ReplaceOrInsert(lockItem{l.id, &lockCell{l.lockState, t.gen}})
	if t.recent == nil && t.len() > smallTree {
		t.recent = make([]lockItem, recentLocks)
	}
}

func (t *lockTree) drop(id string) {
	old, had := t.tree.Delete(lockItem{id: id})
	if !had {
		return
	}
	l := lockRecord{old.id, old.cell.lockState}
	t.sum -= l.hash()
	t.count(&l, -1)
	if t.recent != nil {
		for i, slot := range t.cacheSlots(id) {
			if slot.id == id {
				t.cacheSlots(id)[i] = lockItem{}
			}
		}
	}
}

func (t *lockTree) find(id string) (lockItem, bool) {
	if t.recent == nil {
		return t.tree.Get(lockItem{id: id})
	}
	pair := t.cacheSlots(id)
	for i := range pair {
		if slot := &pair[i]; slot.cell != nil && slot.id == id {
			return *slot, true
		}
	}
	item, ok := t.tree.Get(lockItem{id: id})
	if ok {
		cacheItem(pair, item)
	}
	return item, ok
}

// cacheSlots returns the two slots of the cache that can hold a name, the newer first.
func (t *lockTree) cacheSlots(id string) []lockItem {
	first := codec.HashEnd(codec.HashString(codec.HashSeed, id)) % (recentLocks / 2) * 2
	return t.recent[first : first+2 : first+2]
}

// cacheItem stores an item in the first slot, and evicts the older one if the item is new.
func cacheItem(pair []lockItem, item lockItem) {
	if pair[0].id != item.id {
		pair[1] = pair[0]
	}
	pair[0] = item
}

// clone returns a read-only copy.
func (t *lockTree) clone() lockTree {
	t.gen++ // all existing cells are now shared
	return lockTree{tree: t.tree.Clone(), sum: t.sum}
}

// from calls fn for the locks from id on, in order, until it returns false.
func (t *lockTree) from(id string, fn func(l *lockRecord) bool) {
	var l lockRecord
	t.tree.AscendGreaterOrEqual(lockItem{id: id}, func(item lockItem) bool {
		l = lockRecord{item.id, item.cell.lockState}
		return fn(&l)
	})
}

// openLock is a working copy of a lock's record, which close writes back. A lock that does not exist yet is added only
// if it is granted.
type openLock struct {
	lockRecord
	item       lockItem // the result of the search, so that close need not repeat it
	exists     bool
	dirty      bool
	revision   int64      // of the table when the lock was opened
	hadWaiters bool       // it had waiters when it was opened
	otherShare lockRecord // a copy of the share that is being changed
}

// open returns a working copy of a lock. Only one lock can be open at a time.
func (t *table) open(id string) *openLock {
	l := &t.current
	l.item, l.exists = t.locks.find(id)
	l.dirty, l.revision = false, t.Revision()
	if l.exists {
		l.id, l.lockState = l.item.id, l.item.cell.lockState
	} else {
		l.lockRecord = lockRecord{id: id}
	}
	l.hadWaiters = l.waiters > 0
	return l
}

// close writes a lock back. For watchers, it notes whether its holders have changed, and whether it has got its first
// waiter.
func (t *table) close(l *openLock) {
	if t.Revision() != l.revision {
		t.changed = append(t.changed, l.id)
	}
	if l.waiters > 0 && !l.hadWaiters && l.held() {
		t.shares.tree.all(&l.lockRecord, func(g lockRecord) bool {
			t.wanted = append(t.wanted, g.version)
			return true
		})
	}
	if l.dirty {
		t.scheduleGrant(&l.lockRecord, 0)
		t.locks.replace(l.item, &l.lockRecord)
	}
	t.dropStaleTimers()
}

// whyNotHeld returns the error for a Release or a Renew that matches no grant.
func (l *openLock) whyNotHeld(c *command.Command) pb.ErrorCode {
	switch {
	case !l.exists:
		return pb.ErrorCode_LOCK_NOT_FOUND
	case !l.held():
		return pb.ErrorCode_LOCK_NOT_HELD
	case l.owner != c.Client:
		return pb.ErrorCode_NOT_LOCK_OWNER
	}
	return pb.ErrorCode_VERSION_MISMATCH
}

// holdTime is a duration in one byte, on a logarithmic scale with four steps for each doubling. It starts at a
// microsecond, and 0 means unknown. It is derived, and only used to advise callers when to retry.
type holdTime uint8

// holdTimeOf converts microseconds to a holdTime.
func holdTimeOf(us int64) holdTime {
	n := uint64(max(us, 2))
	octave := bits.Len64(n) - 1
	quarter := n << (63 - octave) >> 61 & 3 // the two bits after the highest set bit
	return holdTime(octave<<2 | int(quarter))
}

// span returns the shortest duration of this step.
func (h holdTime) span() command.Span {
	if h == 0 {
		return 0
	}
	us := uint64(4|h&3) << (h >> 2) >> 2
	if h >= 61<<2 {
		us = uint64(command.Never) // 73 000 years; the shift would lose bits
	}
	return command.Span(min(us, uint64(command.Never)/1000) * 1000)
}

// after adds a sample to a moving average. It averages steps instead of durations, so that one long hold does not
// dominate.
func (h holdTime) after(us int64) holdTime {
	now := holdTimeOf(us)
	if h == 0 {
		return now
	}
	return holdTime((3*int(h) + int(now) + 2) / 4)
}

// UsualHold returns how long recent grants of a lock have lasted, or 0 if that is not known.
func (t *table) UsualHold(lock string) command.Span {
	l, _ := t.locks.get(lock)
	return l.usualHold.span()
}
