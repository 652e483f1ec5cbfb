package raftlock

import (
	"github.com/raftlock/raftlock/internal/codec"
	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/fsm"
	"github.com/raftlock/raftlock/pb"
)

// Lengths and caps that are rules of the table (docs/locktable.md), not
// settings: members that disagreed about one would diverge.
const (
	listedFor     = command.Span(60_000_000_000) // a freed lock stays listed
	rememberedFor = command.Span(60_000_000_000) // a request id must not come back
	termWindow    = command.Span(10_000_000_000) // to claim a wait after a new term
	detachWindow  = command.Span(2_000_000_000)  // to claim a wait after a lost connection

	maxFreed      = 100_000 // free locks that stay listed
	maxRemembered = 100_000 // requests that are remembered
	sweepCap      = 1_000   // ends that one entry may bring about

	// What things count in the limit of bytes, besides their names: about what
	// they take in memory.
	lockBytes   = 200
	waiterBytes = 400
	pairBytes   = 48

	// maxFloor bounds the token floor of a first entry: a leader whose wall
	// clock is absurd must not use the tokens up.
	maxFloor = int64(1) << 52
)

// The rules that came after the first format, and the format of entries that
// they came with. An entry of an older format is applied without them, so that an
// old log still makes the same table. A new rule is a line here, a test of
// follows where it holds, and a sentence in docs/locktable.md. Package command has two more.
const (
	tellsAgain     command.Format = 2 // a repeat of a refused call is told what the call was told
	forgetsUnheard command.Format = 2 // a grant whose holder never was heard of is not remembered
	shortTurns     command.Format = 2 // waiters without a call hold a free lock up for detachWindow at most
)

// table is the lock table: a function from the log to a state. It obeys the
// entry and nothing else, so that every member that applied the same log has
// the same locks, the same queues and the same hash. docs/locktable.md has its
// rules. It is not safe for concurrent use; what clone returns may be read by
// another goroutine.
//
// What is below "derived" can be made from what is above it: it is neither
// hashed nor cloned, restore makes it anew, and members may differ in it.
type table struct {
	at       command.Time // stamp of the last entry; never falls
	token    int64        // the last one given
	seq      uint64       // the last waiter or claim number given
	freeings uint64       // the last place given in the order of freeing

	locks  lockTree
	queue  waitQueue
	memory requestMemory

	// derived
	ends      deadlines
	freed     freedLocks
	held      int
	contested int

	// Of the entry that is being applied. The slices are handed out in the
	// outcome and used again by the next apply.
	format  command.Format
	wall    int64
	bounds  command.Bounds
	expired int
	granted int
	ended   int
	heldFor int64 // µs
	results []command.Result
	events  []fsm.Event
	changed []string
	endings []fsm.End
	waits   []int64
	work    openLock // the lock of the command or end at hand
}

// NewStateMachine returns an empty lock table. Applications do not need it: Open makes
// one. The packages below internal cannot import this one, so their tests get the real
// table from here.
func NewStateMachine() fsm.Machine { return newTable() }

func newTable() *table {
	return &table{locks: newLockTree(), queue: newWaitQueue(), memory: newRequestMemory()}
}

// follows reports whether a rule holds for the entry that is being applied.
func (t *table) follows(rule command.Format) bool { return t.format.Has(rule) }

// bytes is what the locks and waiters take, by the count of docs/locktable.md.
func (t *table) bytes() int64 { return t.locks.bytes + t.queue.bytes }

// Now is the time of the last stamp.
func (t *table) Now() command.Time { return t.at }

// LastToken is the greatest token that was given.
func (t *table) LastToken() int64 { return t.token }

// Hash is equal on members that applied the same log. It costs a few
// nanoseconds: every change of an item keeps the sums up to date.
func (t *table) Hash() uint64 {
	h := codec.HashWord(codec.HashSeed, uint64(t.at))
	h = codec.HashWord(h, uint64(t.token))
	h = codec.HashWord(h, t.seq)
	h = codec.HashWord(h, t.freeings)
	return codec.HashEnd(h) + t.locks.sum + t.queue.sum + t.memory.sum
}

// HeldCount is how many locks somebody holds, as of the last entry.
func (t *table) HeldCount() int { return t.held }

// WaiterCount is how many waiters stand in all queues together.
func (t *table) WaiterCount() int { return t.queue.len() }

// ContestedCount is how many locks have waiters.
func (t *table) ContestedCount() int { return t.contested }

// apply does what an entry says and returns what came of it. The slices of the
// outcome belong to the table: they are valid until the next apply. Strings and
// metadata in them may be kept. e is not changed and not kept, its strings and
// metadata are.
func (t *table) apply(e *command.Entry) fsm.Outcome { return t.ApplyEach(e, nil) }

// ApplyEach is apply, and gives each command's result to each as soon as it is
// known, if each is not nil. The events and ends of the entry come after all of
// them.
func (t *table) ApplyEach(e *command.Entry, each func(i int, r *command.Result)) fsm.Outcome {
	prev := t.at
	t.at = max(t.at, e.Stamp)
	t.begin(e)
	if e.First {
		t.newTerm(e.Floor)
	}
	for i := range e.Commands {
		t.results = append(t.results, command.Result{Code: pb.ErrorCode_OK})
		t.run(&e.Commands[i], prev, &t.results[i])
		if each != nil {
			each(i, &t.results[i])
		}
	}
	more := t.sweep()
	return fsm.Outcome{
		Results: t.results, Events: t.events, Changed: t.changed, More: more, Expired: t.expired,
		Granted: t.granted, Ended: t.ended, HeldFor: t.heldFor, Ends: t.endings, Waits: t.waits,
	}
}

// begin makes the scratch ready for an entry. A burst (a sweep of a thousand
// ends, a batch of cancels) must not keep its memory for ever, and a slice that
// is not reused must not keep the strings of an old entry alive.
func (t *table) begin(e *command.Entry) {
	const keep = 4096
	t.format, t.wall, t.bounds = e.Format, e.Wall, e.Bounds
	t.expired, t.granted, t.ended, t.heldFor = 0, 0, 0, 0
	clear(t.endings)
	t.endings, t.waits = t.endings[:0], t.waits[:0]
	if cap(t.results) > keep {
		t.results = nil
	}
	if cap(t.events) > keep {
		t.events = nil
	}
	if cap(t.changed) > keep {
		t.changed = nil
	}
	clear(t.changed)
	t.changed = t.changed[:0]
	clear(t.events)
	t.results, t.events = t.results[:0], t.events[:0]
}

// newTerm lifts the token above everything that an earlier cluster or leader
// can have given, and detaches the waits whose calls were attached to another
// leader.
func (t *table) newTerm(floor int64) {
	if floor <= maxFloor {
		t.token = max(t.token, floor)
	}
	end := t.at.Plus(termWindow)
	for _, w := range t.queue.attached() {
		w.detach(end)
		if t.follows(shortTurns) {
			w.flags |= waiterNewTerm
		}
		t.saveWaiter(&w)
	}
}

// run obeys one command. The lock that it names is opened once, settled,
// changed and written back once.
func (t *table) run(c *command.Command, prev command.Time, r *command.Result) {
	if c.Lock == "" || c.Client == "" {
		// No leader lets this into the log. But what is in the log must not
		// break the table, where an empty owner means a free lock.
		r.Code = pb.ErrorCode_INVALID_ARGUMENT
		r.Lock.ID = c.Lock
		return
	}
	l := t.open(c.Lock)
	due := max(min(c.Arrival, t.at), prev)
	t.settle(l, due)
	switch c.Kind {
	case command.Acquire:
		t.acquire(l, c, r)
	case command.Release:
		t.release(l, c, due, r)
	case command.Renew:
		t.renew(l, c, r)
	case command.Enqueue:
		t.enqueue(l, c, r)
	case command.Cancel:
		t.cancel(l, c, r)
	case command.Withdraw:
		t.withdraw(l, c, due, r)
	case command.Abandon:
		t.abandon(l, c)
	case command.Detach:
		t.detach(l, c)
	}
	t.close(l)
	r.Lock = l.view()
}

// settle ends the grant if its end has passed when the command arrived, or
// before this entry. So a command meets the lock as it was at its arrival,
// however long the entry took to come through.
func (t *table) settle(l *openLock, due command.Time) {
	for l.held() && l.end <= due {
		t.expire(l, due)
	}
}

// expire ends a grant whose time has passed.
func (t *table) expire(l *openLock, due command.Time) {
	if l.flags&(lockUnclaimed|lockOneCall) != 0 && t.follows(forgetsUnheard) {
		l.flags &^= lockRetried // its caller may not have been told, and be on its way
	}
	t.expired++
	t.noteEnd(l, fsm.Expired)
	t.free(l, due)
}

func (t *table) acquire(l *openLock, c *command.Command, r *command.Result) {
	id := c.Caller()
	if id.Request != "" {
		if told, ok := t.memory.find(l.id, id); ok {
			r.Code, r.Limit = told.code, told.limit
			if told.code == 0 {
				r.Code = pb.ErrorCode_NOT_WAITING
			}
			return
		}
	}
	switch {
	case !l.held():
		t.take(l, c, id, r)
	case l.heldBy(id):
		t.reenter(l, c)
	default:
		t.contend(l, c, id, r)
		return
	}
	r.Claim = l.onlyClaim()
}

// repeated reports whether a command is known to be a later attempt of its
// call: an earlier one may still be on its way, and must not take the lock
// after the call has been answered.
func repeated(c *command.Command) bool { return c.Attempt > 1 && c.Request != "" }

// take grants a lock that nobody holds.
func (t *table) take(l *openLock, c *command.Command, id command.Caller, r *command.Result) {
	if !l.known && int64(t.locks.len()) >= t.bounds.Locks {
		t.refuse(l, c, r, denial{pb.ErrorCode_RATE_LIMITED, t.bounds.Locks})
		return
	}
	if t.full(l) {
		t.refuse(l, c, r, denial{pb.ErrorCode_RATE_LIMITED, t.bounds.Bytes})
		return
	}
	if limit := t.quotaReached(l, c, false); limit != 0 {
		t.refuse(l, c, r, denial{pb.ErrorCode_RATE_LIMITED, limit})
		return
	}
	g := grant{id: id, end: t.at.Plus(c.TTL), metadata: keepMetadata(c.Metadata)}
	if repeated(c) {
		g.flags = lockRetried
	}
	if c.Kind == command.Acquire && t.follows(command.KnowsWhoIsTold) {
		g.flags |= lockOneCall
	}
	t.give(l, g)
}

// full reports whether the table keeps as many bytes as it may. l is the lock at
// hand, which may have changed since it was counted.
func (t *table) full(l *openLock) bool {
	if !t.follows(command.BytesLimit) {
		return false
	}
	bytes := t.bytes()
	if l.dirty {
		counted, _ := t.locks.get(l.id)
		bytes += l.bytes() - counted.bytes()
	}
	return bytes >= t.bounds.Bytes
}

// refuse answers with a refusal that ends the call: a late attempt of it must
// not come through afterwards.
func (t *table) refuse(l *openLock, c *command.Command, r *command.Result, why denial) {
	r.Code, r.Limit = why.code, why.limit
	if repeated(c) {
		t.remember(l.id, c.Caller(), why)
	}
}

// reenter answers the holder's own Acquire: the same grant, which a claim
// restores to its full length and a plain call may extend.
func (t *table) reenter(l *openLock, c *command.Command) {
	end, flags := l.end, l.flags&^(lockUnclaimed|lockOneCall)
	switch {
	case l.flags&lockUnclaimed != 0:
		end = t.at.Plus(c.TTL)
		if t.follows(command.KnowsWhoIsTold) {
			flags |= lockOneCall // nobody was told before
		}
	case c.Request == "":
		end = max(end, t.at.Plus(c.TTL))
	}
	if repeated(c) {
		flags |= lockRetried
	}
	l.dirty = end != l.end || flags != l.flags || l.dirty
	if end != l.end {
		l.end, l.modified = end, t.wall
	}
	l.flags = flags
}

// contend is an Acquire of a lock that another holds.
func (t *table) contend(l *openLock, c *command.Command, id command.Caller, r *command.Result) {
	w, waits := t.waiterOf(l, id)
	switch {
	case waits && c.Wait:
		t.claim(l, &w, c, r)
	case waits:
		r.Code = pb.ErrorCode_LOCK_HELD
	case !c.Wait:
		t.refuse(l, c, r, denial{code: pb.ErrorCode_LOCK_HELD})
	default:
		t.join(l, c, id, 0, r)
	}
}

// Refuses reports whether an Acquire would be refused with LOCK_HELD at a time,
// and nothing else came of it: then it needs no entry.
func (t *table) Refuses(c *command.Command, at command.Time) (command.Lock, bool) {
	if c.Kind != command.Acquire || c.Wait || repeated(c) {
		return command.Lock{}, false
	}
	l, _ := t.locks.get(c.Lock)
	if !l.held() || l.end <= at || l.heldBy(c.Caller()) {
		return command.Lock{}, false
	}
	if c.Request != "" {
		if _, remembered := t.memory.find(c.Lock, c.Caller()); remembered {
			return command.Lock{}, false
		}
	}
	return l.view(), true
}

// claim attaches a call to the wait that its identity has already.
func (t *table) claim(l *openLock, w *waiter, c *command.Command, r *command.Result) {
	t.seq++
	w.claim = t.seq
	alone := w.flags&waiterDetached != 0 && t.follows(command.KnowsWhoIsTold)
	w.attach()
	if alone {
		w.flags |= waiterOneCall
	}
	if repeated(c) {
		w.flags |= waiterRetried
	}
	if c.Request == "" && c.Attempt <= 1 {
		w.timeout = max(w.timeout, t.at.Plus(c.Timeout))
	}
	t.saveWaiter(w)
	t.queued(w, t.queue.position(w, int(l.waiters)), r)
}

// join puts a new waiter into the queue, if the bounds allow.
func (t *table) join(l *openLock, c *command.Command, id command.Caller, flags waiterFlags, r *command.Result) {
	if int64(l.waiters) >= t.bounds.LockWaiters {
		t.refuse(l, c, r, denial{pb.ErrorCode_WAIT_QUEUE_FULL, t.bounds.LockWaiters})
		return
	}
	if int64(t.queue.len()) >= t.bounds.Waiters {
		t.refuse(l, c, r, denial{pb.ErrorCode_RATE_LIMITED, t.bounds.Waiters})
		return
	}
	if t.full(l) {
		t.refuse(l, c, r, denial{pb.ErrorCode_RATE_LIMITED, t.bounds.Bytes})
		return
	}
	if limit := t.quotaReached(l, c, true); limit != 0 {
		t.refuse(l, c, r, denial{pb.ErrorCode_RATE_LIMITED, limit})
		return
	}
	if repeated(c) {
		flags |= waiterRetried
	}
	if flags&waiterEnqueued == 0 && t.follows(command.KnowsWhoIsTold) {
		flags |= waiterOneCall
	}
	t.seq++
	w := waiter{
		lock: l.id, client: id.Client, request: id.Request,
		number: t.seq, claim: t.seq,
		ttl: c.TTL, timeout: t.at.Plus(c.Timeout), joined: t.wall,
		metadata: keepMetadata(c.Metadata), priority: c.Priority, flags: flags,
	}
	if flags&waiterEnqueued != 0 {
		w.version = c.Version
	}
	t.saveWaiter(&w)
	t.countWaiter(l, 1)
	t.queued(&w, int(l.waiters)-1-t.queue.behind(&w), r)
}

// queued fills in the answer of a call that waits from now on.
func (t *table) queued(w *waiter, position int, r *command.Result) {
	r.Queued, r.Waiter, r.Claim, r.Position = true, w.number, w.claim, int32(position)
}

func (t *table) release(l *openLock, c *command.Command, due command.Time, r *command.Result) {
	if r.Code = l.refusal(c); r.Code == pb.ErrorCode_OK {
		t.noteEnd(l, fsm.Released)
		r.Promoted = t.free(l, due)
	}
}

func (t *table) renew(l *openLock, c *command.Command, r *command.Result) {
	if r.Code = l.refusal(c); r.Code != pb.ErrorCode_OK {
		return
	}
	l.end = max(l.end, t.at.Plus(c.TTL))
	l.flags &^= lockUnclaimed | lockOneCall
	l.modified = t.wall
	l.dirty = true
}

func (t *table) enqueue(l *openLock, c *command.Command, r *command.Result) {
	id := command.Caller{Client: c.Client}
	plain := *c // whatever else it carries means nothing here
	plain.Request, plain.Metadata = "", nil
	c = &plain
	if !l.held() {
		t.take(l, c, id, r)
		return
	}
	if l.heldBy(id) {
		r.Code = pb.ErrorCode_LOCK_HELD
		flags := l.flags &^ lockOneCall // who is told this will read the end
		if t.follows(command.KnowsWhoIsTold) {
			flags &^= lockUnclaimed
		}
		l.dirty = l.dirty || flags != l.flags
		l.flags = flags
		return
	}
	w, waits := t.waiterOf(l, id)
	if !waits {
		t.join(l, c, id, waiterEnqueued, r)
		return
	}
	t.seq++
	w.claim = t.seq
	w.version = c.Version
	w.timeout = t.at.Plus(c.Timeout)
	w.attach()
	w.flags |= waiterEnqueued
	if w.priority != c.Priority {
		t.queue.remove(&w) // its key changes; its heap key names the old one
		w.priority, w.key = c.Priority, 0
	}
	t.saveWaiter(&w)
	t.queued(&w, t.queue.position(&w, int(l.waiters)), r)
}

func (t *table) cancel(l *openLock, c *command.Command, r *command.Result) {
	w, waits := t.waiterOf(l, command.Caller{Client: c.Client})
	switch {
	case !waits:
		r.Code = pb.ErrorCode_NOT_WAITING
	case c.Version != 0 && c.Version != w.version:
		r.Code = pb.ErrorCode_VERSION_MISMATCH
	default:
		t.leave(l, &w, fsm.Cancelled)
	}
}

func (t *table) withdraw(l *openLock, c *command.Command, due command.Time, r *command.Result) {
	id := c.Caller()
	if w, waits := t.waiterOf(l, id); waits {
		t.leave(l, &w, fsm.Cancelled)
	}
	if l.held() && l.heldBy(id) {
		t.noteEnd(l, fsm.Withdrawn)
		r.Promoted = t.free(l, due)
	}
	if id.Request != "" {
		t.remember(l.id, id, denial{})
	}
}

func (t *table) abandon(l *openLock, c *command.Command) {
	w, waits := t.waiterOf(l, command.Caller{Client: c.Client})
	if waits && w.claim == c.Claim && w.flags&waiterEnqueued == 0 {
		t.leave(l, &w, fsm.Cancelled)
	}
}

func (t *table) detach(l *openLock, c *command.Command) {
	w, waits := t.waiterOf(l, c.Caller())
	if waits && w.claim == c.Claim && w.flags&(waiterEnqueued|waiterDetached) == 0 {
		w.detach(t.at.Plus(detachWindow))
		t.saveWaiter(&w)
	}
	if c.Version != 0 && c.Version == l.version && l.heldBy(c.Caller()) && l.flags&lockOneCall != 0 && t.follows(command.KnowsWhoIsTold) {
		t.unclaim(l)
	}
}

// unclaim brings the end of a grant near of which nobody has been told.
func (t *table) unclaim(l *openLock) {
	l.flags = l.flags&^lockOneCall | lockUnclaimed
	l.dirty = true
	if end := t.at.Plus(detachWindow); end < l.end {
		l.end, l.modified = end, t.wall
	}
}

// free ends a grant and hands the lock to the first waiter whose own end is
// later than due; the ones before it that are overdue leave. It reports whether
// a waiter got the lock. The events show the lock as it is when all of this is
// done: in between it would be free and have waiters, which never is.
func (t *table) free(l *openLock, due command.Time) (promoted bool) {
	held := max(0, t.wall-l.since) // by two leaders' wall clocks, perhaps: it is for people
	t.ended++
	t.heldFor += held
	l.usual = l.usual.after(held)
	if l.flags&lockRetried != 0 {
		t.remember(l.id, command.Caller{Client: l.owner, Request: l.request}, denial{})
	}
	from := len(t.events)
	for l.waiters > 0 && !promoted {
		w, _ := t.queue.first(l.id)
		if end, _ := w.end(); end <= due {
			t.leave(l, &w, w.ending())
			continue
		}
		if w.flags&waiterDetached != 0 && t.follows(shortTurns) && w.turnEnd() <= t.at {
			t.leave(l, &w, fsm.Lapsed)
			continue
		}
		t.promote(l, &w)
		promoted = true
	}
	if !promoted {
		t.setFree(l)
	}
	view := l.view()
	for i := from; i < len(t.events); i++ {
		t.events[i].Lock = view
	}
	return promoted
}

// noteEnd puts a grant that is about to end into the outcome.
func (t *table) noteEnd(l *openLock, how fsm.EndKind) {
	t.endings = append(t.endings, fsm.End{Lock: l.id, Owner: l.owner, Token: l.version, Held: max(0, t.wall-l.since), How: how})
}

// promote makes a waiter the holder.
func (t *table) promote(l *openLock, w *waiter) {
	t.waits = append(t.waits, max(0, t.wall-w.joined))
	g := grant{id: w.identity(), end: t.at.Plus(w.ttl), metadata: w.metadata}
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
	t.give(l, g)
	t.events[len(t.events)-1].Claim = l.onlyClaim()
}

// grant is what a lock gets with its new holder, besides a token.
type grant struct {
	id       command.Caller
	end      command.Time
	metadata *command.Metadata
	flags    lockFlags
}

func (t *table) give(l *openLock, g grant) {
	if l.known && !l.held() {
		t.freed.remove(uint64(l.since))
	}
	if !l.held() {
		t.held++
	}
	t.token++
	t.granted++
	l.owner, l.request = g.id.Client, g.id.Request
	l.version, l.end = t.token, g.end
	l.since, l.modified = t.wall, t.wall
	l.metadata, l.flags = g.metadata, g.flags
	l.known, l.dirty = true, true
}

// setFree leaves the lock without a holder, listed for a while.
func (t *table) setFree(l *openLock) {
	t.held--
	t.freeings++
	l.owner, l.request, l.metadata, l.flags = "", "", nil, 0
	l.since, l.end, l.modified = int64(t.freeings), t.at.Plus(listedFor), t.wall
	l.dirty = true
	t.freed.add(freedLock{id: l.id, place: t.freeings, end: l.end})
	for t.freed.len() > maxFreed {
		t.dropFreed()
	}
}

// leave takes a waiter out of the queue and tells how its wait ended.
func (t *table) leave(l *openLock, w *waiter, kind fsm.EventKind) {
	t.queue.remove(w)
	t.countWaiter(l, -1)
	if kind == fsm.TimedOut && w.flags&waiterRetried != 0 {
		t.remember(l.id, w.identity(), denial{code: pb.ErrorCode_TIMEOUT})
	}
	t.events = append(t.events, fsm.Event{Kind: kind, Waiter: w.number, ID: w.identity(), Lock: l.view()})
}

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

// remember sees to it that a late attempt of a call does not come through. told
// is the refusal that the call got, if it got one.
func (t *table) remember(lock string, id command.Caller, told denial) {
	if !t.follows(tellsAgain) {
		told = denial{}
	}
	t.memory.add(request{end: t.at.Plus(rememberedFor), lock: lock, id: id, told: told})
}

// waiterOf finds an identity's wait for an open lock.
func (t *table) waiterOf(l *openLock, id command.Caller) (waiter, bool) {
	if l.waiters == 0 {
		return waiter{}, false
	}
	return t.queue.find(l.id, id)
}

// saveWaiter writes a waiter and sees to it that its end is met.
func (t *table) saveWaiter(w *waiter) {
	t.standWaiter(w)
	t.queue.put(w)
}

// clone returns the state as it is now. It costs microseconds, whatever the
// size; the pages that either side changes afterwards are copied as needed.
func (t *table) clone() *tableView {
	return &tableView{
		at: t.at, token: t.token, seq: t.seq, freeings: t.freeings, hash: t.Hash(),
		locks: t.locks.clone(), queue: t.queue.tree.clone(), memory: t.memory.tree.clone(),
	}
}

// View implements fsm.Machine.
func (t *table) View() fsm.View { return t.clone() }
