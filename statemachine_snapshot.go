package raftlock

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/raftlock/raftlock/internal/model/codec"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
	"github.com/raftlock/raftlock/internal/model/snapshot"
	"github.com/raftlock/raftlock/pb"
)

// This file writes the lock table (statemachine.go) to a snapshot, and loads it again. It also builds the table with
// which a cluster continues after a lost quorum. Package internal/model/snapshot has the format of the file.

// WriteSnapshot implements fsm.View.
func (v *tableView) WriteSnapshot(w io.Writer, h snapshot.Header) error {
	h.At, h.Token, h.Seq, h.Freeings = v.now, v.lastToken, v.lastSeq, v.freeCount
	p := snapshot.NewWriter(w, &h)
	v.locks.from("", func(l *lockRecord) bool {
		ok := p.Add(snapshot.RecordLock, l.appendTo)
		if l.shared() {
			v.shares.of(l.id, func(g lockRecord) bool { return p.Add(snapshot.RecordLock, g.appendTo) })
		}
		return ok
	})
	v.queue.Ascend(func(w waiter) bool { return p.Add(snapshot.RecordWaiter, w.appendTo) })
	v.finished.Ascend(func(r finishedRequest) bool { return p.Add(snapshot.RecordRequest, r.appendTo) })
	return p.Close(v.hash)
}

// Restore implements fsm.Machine.
func (t *table) Restore(from io.Reader) (*snapshot.Header, error) {
	loader := tableLoader{table: t}
	h, hash, err := snapshot.Read(from, loader.take)
	if err != nil {
		return nil, fmt.Errorf("load snapshot: %w", err)
	}
	t.now, t.lastToken, t.lastSeq, t.freeCount = h.At, h.Token, h.Seq, h.Freeings
	t.finishLoad()
	if got := t.Hash(); got != hash {
		return nil, fmt.Errorf("load snapshot: %w: its table has the hash %016x, and should have %016x", codec.ErrMalformed, got, hash)
	}
	return h, nil
}

func (l *lockRecord) appendTo(dst []byte) []byte {
	dst = codec.PutText(dst, 1, l.id)
	dst = codec.PutText(dst, 2, l.owner)
	dst = codec.PutText(dst, 3, l.request)
	dst = codec.PutUint(dst, 4, uint64(l.version))
	dst = codec.PutUint(dst, 5, uint64(l.end))
	dst = codec.PutUint(dst, 6, uint64(l.since))
	dst = codec.PutUint(dst, 7, uint64(l.modified))
	dst = codec.PutUint(dst, 8, uint64(l.flags))
	return l.options.appendTo(dst, 9)
}

func (w *waiter) appendTo(dst []byte) []byte {
	dst = codec.PutText(dst, 1, w.lock)
	dst = codec.PutText(dst, 2, w.client)
	dst = codec.PutText(dst, 3, w.request)
	dst = codec.PutUint(dst, 4, w.number)
	dst = codec.PutUint(dst, 5, w.claim)
	dst = codec.PutUint(dst, 6, uint64(w.version))
	dst = codec.PutUint(dst, 7, uint64(w.ttl))
	dst = codec.PutUint(dst, 8, uint64(w.timeout))
	if w.flags&waiterDetached != 0 { // otherwise it is left over from an earlier disconnect
		dst = codec.PutUint(dst, 9, uint64(w.detachEnd))
	}
	dst = codec.PutUint(dst, 10, uint64(w.joined))
	dst = codec.PutUint(dst, 11, protowire.EncodeZigZag(int64(w.priority)))
	dst = codec.PutUint(dst, 12, uint64(w.flags))
	return w.options.appendTo(dst, 13)
}

func (r *finishedRequest) appendTo(dst []byte) []byte {
	dst = codec.PutUint(dst, 1, uint64(r.end))
	dst = codec.PutText(dst, 2, r.lock)
	dst = codec.PutText(dst, 3, r.id.Client)
	dst = codec.PutText(dst, 4, r.id.Request)
	dst = codec.PutUint(dst, 5, uint64(int64(r.answer.code)))
	return codec.PutUint(dst, 6, uint64(r.answer.limit))
}

// appendTo writes the metadata as the field num, and the weight, the limit and the sender as the next three.
func (t *acquireOptions) appendTo(dst []byte, num protowire.Number) []byte {
	dst = t.requestedShare().AppendTo(t.pairs().AppendTo(dst, num), num+1)
	return codec.PutUint(dst, num+3, t.onlySender())
}

// readField reads what appendTo wrote, starting at the field num.
func (t *acquireOptions) readField(f *codec.Reader, num protowire.Number) {
	switch protowire.Number(f.Num) - num {
	case 0:
		t.metadata.ReadPair(f)
	case 1:
		t.share.Weight = f.Int32()
	case 2:
		t.share.Limit = f.Int32()
	case 3:
		t.sender = f.Uint()
	default:
		f.Unknown()
	}
}

// areValidFor reports whether a grant or a waiter with this request ID can have these options.
func (t *acquireOptions) areValidFor(request string) bool {
	return !t.requestedShare().IsSet() || t.share.Valid() && request != ""
}

// tableLoader builds a table from the records of a snapshot. It checks that they are sorted, and have no duplicates.
type tableLoader struct {
	table *table
	names codec.RecentNames

	lastLock    string
	lastToken   int64 // of that lock
	lastWaiter  waiter
	lastRequest finishedRequest
}

// take decodes the next record, and adds it to the table.
func (l *tableLoader) take(num snapshot.Record, b []byte) error {
	switch num {
	case snapshot.RecordLock:
		return l.lock(b)
	case snapshot.RecordWaiter:
		return l.waiter(b)
	case snapshot.RecordRequest:
		return l.request(b)
	}
	return nil
}

func (l *tableLoader) lock(b []byte) error {
	var r lockRecord
	var options acquireOptions
	f := codec.NewReader(b, "lock in a snapshot", 9)
	for f.Next() {
		switch f.Num {
		case 1:
			r.id = string(f.Text())
		case 2:
			r.owner = l.names.Client(f.Text())
		case 3:
			r.request = string(f.Text())
		case 4:
			r.version = int64(f.Uint())
		case 5:
			r.end = command.Time(f.NonNegative())
		case 6:
			r.since = int64(f.Uint())
		case 7:
			r.modified = int64(f.Uint())
		case 8:
			r.flags = lockFlags(f.Flags(uint64(lockUnclaimed | lockRetried | lockOneCall | lockInDoubt)))
		default:
			options.readField(&f, 9)
		}
	}
	r.options = newAcquireOptions(options.metadata, options.share, options.sender)
	isOtherShare := r.id == l.lastLock && r.shared()
	switch {
	case f.Err != nil:
	case r.id == "" || r.id <= l.lastLock && !isOtherShare:
		f.Malformed("locks out of order")
	case !r.held() && (r.request != "" || r.options != nil || r.flags != 0):
		f.Malformed("a free lock has a holder")
	case !r.options.areValidFor(r.request) || r.shared() && r.version < 1 || isOtherShare && !l.mayFollow(&r):
		f.Malformed("invalid share")
	}
	if f.Err != nil {
		return f.Err
	}
	if isOtherShare {
		r.id = l.lastLock // one copy of the id for all grants
		l.table.loadShare(r)
	} else {
		l.table.loadLock(r)
	}
	l.lastLock, l.lastToken = r.id, r.version
	return nil
}

// mayFollow reports whether g can be the next grant of the last lock.
func (l *tableLoader) mayFollow(g *lockRecord) bool {
	first, _ := l.table.locks.get(g.id)
	_, twice := l.table.shares.index[callerKey{g.id, g.holder()}]
	return first.shared() && l.table.fits(&first, g.options.share) &&
		g.version > l.lastToken && g.modified == 0 && !twice && !first.heldBy(g.holder())
}

func (l *tableLoader) waiter(b []byte) error {
	w := waiter{}
	var options acquireOptions
	f := codec.NewReader(b, "waiter in a snapshot", 13)
	for f.Next() {
		switch f.Num {
		case 1:
			w.lock = l.names.Lock(f.Text())
		case 2:
			w.client = l.names.Client(f.Text())
		case 3:
			w.request = string(f.Text())
		case 4:
			w.number = f.Uint()
		case 5:
			w.claim = f.Uint()
		case 6:
			w.version = int64(f.Uint())
		case 7:
			w.ttl = command.Span(f.Uint())
		case 8:
			w.timeout = command.Time(f.NonNegative())
		case 9:
			w.detachEnd = command.Time(f.NonNegative())
		case 10:
			w.joined = int64(f.Uint())
		case 11:
			w.priority = f.Zigzag32()
		case 12:
			w.flags = waiterFlags(f.Flags(uint64(waiterEnqueued | waiterRetried | waiterDetached | waiterOneCall | waiterNewTerm)))
		default:
			options.readField(&f, 13)
		}
	}
	w.options = newAcquireOptions(options.metadata, options.share, options.sender)
	lock, _ := l.table.locks.get(w.lock)
	_, twice := l.table.queue.index[callerKey{w.lock, w.identity()}]
	switch {
	case f.Err != nil:
	case l.lastWaiter.lock != "" && !waiterLess(l.lastWaiter, w):
		f.Malformed("waiters out of order")
	case !lock.held() || w.client == "" || w.number == 0 || twice || !w.options.areValidFor(w.request) || w.flags&waiterDetached == 0 && w.detachEnd != 0:
		f.Malformed("invalid waiter")
	}
	if f.Err != nil {
		return f.Err
	}
	l.lastWaiter = w
	l.table.loadWaiter(w)
	return nil
}

func (l *tableLoader) request(b []byte) error {
	var r finishedRequest
	f := codec.NewReader(b, "request in a snapshot", 0)
	for f.Next() {
		switch f.Num {
		case 1:
			r.end = command.Time(f.NonNegative())
		case 2:
			r.lock = l.names.Lock(f.Text())
		case 3:
			r.id.Client = l.names.Client(f.Text())
		case 4:
			r.id.Request = string(f.Text())
		case 5:
			r.answer.code = pb.ErrorCode(f.Int32())
		case 6:
			r.answer.limit = int64(f.Uint())
		default:
			f.Unknown()
		}
	}
	switch {
	case f.Err != nil:
	case l.lastRequest.lock != "" && !requestLess(l.lastRequest, r):
		f.Malformed("requests out of order")
	case r.lock == "":
		f.Malformed("invalid request")
	}
	if _, twice := l.table.finished.find(r.lock, r.id); twice {
		f.Malformed("duplicate request")
	}
	if f.Err != nil {
		return f.Err
	}
	l.lastRequest = r
	l.table.finished.add(r)
	return nil
}

// loadLock puts a lock into a table that is being loaded. Locks come in the order
// of their ids, and before their waiters.
func (t *table) loadLock(l lockRecord) {
	l.timerAt, l.waiters = 0, 0
	if l.held() {
		t.held++
		l.timerAt = l.end
		t.timers.append(timer{end: l.end, kind: endHeld, lock: l.id})
	} else {
		t.freeLocks.queue = append(t.freeLocks.queue, freeLock{id: l.id, order: uint64(l.since), end: l.end})
	}
	t.locks.load(&l)
	t.work.note(&l)
}

// loadShare adds a grant other than the first to a table that is being loaded.
func (t *table) loadShare(g lockRecord) {
	g.timerAt = g.end
	t.timers.append(timer{end: g.end, kind: endHeld, lock: g.id, number: uint64(g.version)})
	t.shares.put(&g)
	t.work.note(&g)
}

// loadWaiter puts a waiter into a table that is being loaded.
func (t *table) loadWaiter(w waiter) {
	l := t.open(w.lock)
	w.lock = l.id // one copy of the id for the lock and its queue
	w.timerAt, w.timerKind = w.end()
	t.timers.append(w.timer())
	t.queue.put(&w)
	t.countWaiter(l, 1)
	t.close(l)
}

// finishLoad sorts the derived state, which was collected in the order of the snapshot.
func (t *table) finishLoad() {
	t.timers.heapify()
	slices.SortFunc(t.freeLocks.queue, func(a, b freeLock) int { return cmp.Compare(a.order, b.order) })
}

// Recovered returns the first table of a cluster that replaces one which has lost its quorum. It has no waiters, and its
// tokens are above floor. leases says whether the grants stay as they are, are in doubt, or are dropped. The grants
// that isRecord accepts record finished work, such as a job's last run, and always stay. Released locks are dropped
// with the grants, because they may have had later holders.
func (t *table) Recovered(floor int64, leases fsm.Fate, isRecord func(lock, owner string, m command.Metadata) bool) fsm.Machine {
	next := newTable()
	next.now, next.lastToken, next.lastSeq, next.freeCount = t.now, max(t.lastToken, floor), t.lastSeq, t.freeCount
	t.locks.from("", func(l *lockRecord) bool {
		fate := leases
		isFree, isOver := !l.held(), leases == fsm.RunOut
		if isFree && !isOver || !isFree && !l.shared() && isRecord(l.id, l.owner, l.options.pairs()) {
			fate = fsm.Intact
		}
		if l.id == fsm.PauseLock || fate == fsm.RunOut {
			return true
		}
		next.loadLock(recoveredGrant(*l, fate))
		t.shares.tree.of(l.id, func(g lockRecord) bool {
			next.loadShare(recoveredGrant(g, fate))
			return true
		})
		return true
	})
	t.finished.tree.Ascend(func(r finishedRequest) bool {
		next.finished.add(r)
		return true
	})
	next.finishLoad()
	return next
}

func recoveredGrant(g lockRecord, fate fsm.Fate) lockRecord {
	if fate == fsm.InDoubt {
		g.flags = lockInDoubt
	}
	return g
}
