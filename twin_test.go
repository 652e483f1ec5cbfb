package raftlock

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/raftlock/raftlock/internal/command"
	"github.com/raftlock/raftlock/internal/fsm"
	"github.com/raftlock/raftlock/pb"
)

// The numbers of docs/locktable.md, written here once more on purpose: a slip
// in the table's constants must show.
const (
	twinSecond        = command.Span(1_000_000_000)
	twinDetachWindow  = 2 * twinSecond
	twinNewTermWindow = 10 * twinSecond
	twinKeepFreed     = 60 * twinSecond
	twinKeepRequest   = 60 * twinSecond
	twinMaxFreed      = 100_000
	twinMaxRequests   = 100_000
	twinSweepCap      = 1000
	twinMaxFloor      = int64(1) << 52
	twinTurn          = 2 * twinSecond
	twinLockBytes     = 200
	twinWaiterBytes   = 400
	twinPairBytes     = 48
)

// twin is the lock table written a second time, from docs/locktable.md, with
// no thought for speed: slices that are searched from end to end, a sort
// wherever an order matters, nothing that is kept up to date in two places.
// It is what the real table is compared with, so it must be right at a glance.
type twin struct {
	time     command.Time
	token    int64
	seq      uint64
	freed    int // how many locks have become free so far
	locks    []*twinLock
	waits    []*twinWait
	requests []twinRequest

	// of the entry at work
	second bool // it is of format 2 or later
	wall   int64
	bounds command.Bounds
	out    fsm.Outcome

	// seen counts the situations that came up, by name, so that a test can
	// tell whether its random logs reach the rare ones.
	seen map[string]int
}

type twinLock struct {
	id       string
	owner    string // "" when free
	request  string
	version  int64
	end      command.Time
	acquired int64
	modified int64
	metadata command.Metadata
	// unclaimed: granted to a detached waiter that nobody has come back for.
	unclaimed bool
	// retried: a later attempt of the holder's request was seen.
	retried bool
	oneCall bool

	place   int          // free: which freeing this was, counted over all locks
	freedAt command.Time // free: when
}

type twinWait struct {
	lock      string
	id        command.Caller
	number    uint64
	claim     uint64
	priority  int32
	ttl       command.Span
	version   int64
	timeout   command.Time
	joined    int64
	detached  bool
	detachEnd command.Time
	metadata  command.Metadata
	enqueued  bool
	retried   bool
	oneCall   bool
	newTerm   bool
}

type twinRequest struct {
	lock string
	id   command.Caller
	end  command.Time
	// told is what a late attempt is told: NOT_WAITING if there is nothing else.
	told  pb.ErrorCode
	limit int64
}

func newTwin() *twin { return &twin{seen: map[string]int{}} }

func (m *twin) apply(e *command.Entry) fsm.Outcome {
	prev := m.time
	m.time = max(m.time, e.Stamp)
	m.second, m.wall, m.bounds, m.out = e.Format >= 2, e.Wall, e.Bounds, fsm.Outcome{}
	m.noteIf(e.Stamp < prev, "entry: stamp older than the table")
	m.noteIf(e.Stamp == prev, "entry: stamp repeated")
	if e.First {
		m.newTerm(e.Floor)
	}
	for i := range e.Commands {
		c := &e.Commands[i]
		if c.Lock == "" || c.Client == "" {
			m.out.Results = append(m.out.Results, command.Result{Code: pb.ErrorCode_INVALID_ARGUMENT, Lock: command.Lock{ID: c.Lock}})
			continue
		}
		due := max(min(c.Arrival, m.time), prev)
		m.settle(c.Lock, due)
		r := m.run(c, due)
		r.Lock = m.view(c.Lock)
		m.out.Results = append(m.out.Results, r)
	}
	m.sweep()
	return m.out
}

func (m *twin) newTerm(floor int64) {
	if floor >= 0 && floor <= twinMaxFloor {
		m.noteIf(floor > m.token, "first: floor raises the token")
		m.noteIf(floor <= m.token, "first: floor below the token")
		m.token = max(m.token, floor)
	} else {
		m.note("first: floor ignored")
	}
	for _, w := range m.waits {
		m.noteIf(w.enqueued, "first: an enqueued wait stays attached")
		m.noteIf(w.detached, "first: a detached wait keeps its end")
		if !w.enqueued && !w.detached {
			m.note("first: a wait is detached")
			w.detached, w.detachEnd, w.newTerm = true, m.time.Plus(twinNewTermWindow), m.second
		}
	}
}

// settle brings the lock that a command names up to the instant due.
func (m *twin) settle(id string, due command.Time) {
	for l := m.lock(id); l != nil && l.owner != "" && l.end <= due; {
		m.noteIf(l.end == due, "settle: end exactly due")
		m.noteIf(l.end < due, "settle: end before due")
		m.expire(l, due)
	}
}

func (m *twin) run(c *command.Command, due command.Time) command.Result {
	switch c.Kind {
	case command.Acquire:
		return m.acquire(c)
	case command.Release:
		return m.release(c, due)
	case command.Renew:
		return m.renew(c)
	case command.Enqueue:
		return m.enqueue(c)
	case command.Cancel:
		return m.cancel(c)
	case command.Withdraw:
		return m.withdraw(c, due)
	case command.Abandon:
		return m.abandon(c)
	case command.Detach:
		return m.detach(c)
	}
	panic("the logs of the tests hold no such command")
}

func (m *twin) acquire(c *command.Command) command.Result {
	id, l, w := c.Caller(), m.lock(c.Lock), m.waiter(c.Lock, c.Caller())
	retry := c.Request != "" && c.Attempt > 1
	if past := m.remembered(c.Lock, id); c.Request != "" && past != nil {
		m.note("acquire: refused as remembered")
		m.noteIf(past.told != pb.ErrorCode_NOT_WAITING, "acquire: told again "+past.told.String())
		return command.Result{Code: past.told, Limit: past.limit}
	}
	if l == nil || l.owner == "" {
		return m.take(c, l, retry)
	}
	if l.owner == c.Client && l.request == c.Request {
		m.reacquire(c, l, retry)
		return command.Result{Code: pb.ErrorCode_OK, Claim: l.only()}
	}
	if w != nil && c.Wait {
		return m.claim(c, w, retry)
	}
	if w != nil {
		m.note("acquire: held, no wait, the identity waits already")
		return command.Result{Code: pb.ErrorCode_LOCK_HELD}
	}
	if !c.Wait {
		m.note("acquire: held")
		return m.refuse(c, command.Result{Code: pb.ErrorCode_LOCK_HELD}, retry)
	}
	if r, full := m.full(c); full {
		return m.refuse(c, r, retry)
	}
	return m.join(&twinWait{
		lock: c.Lock, id: id, priority: c.Priority, ttl: c.TTL,
		timeout: m.time.Plus(c.Timeout), metadata: c.Metadata, retried: retry, oneCall: m.second,
	})
}

// reacquire is Acquire by the identity that holds the lock.
func (m *twin) reacquire(c *command.Command, l *twinLock, retry bool) {
	before, fresh, wasUnclaimed := l.end, m.time.Plus(c.TTL), l.unclaimed
	switch {
	case l.unclaimed:
		m.note("acquire: claims a detached grant")
		m.noteIf(fresh < before, "acquire: the claim of a detached grant shortens it")
		l.end, l.unclaimed, l.oneCall = fresh, false, m.second
	case c.Request == "":
		m.noteIf(fresh > before, "acquire: the holder extends")
		m.noteIf(fresh < before, "acquire: the holder would shorten")
		l.end = max(l.end, fresh)
	default:
		m.note("acquire: the holder's request again")
	}
	if !wasUnclaimed {
		m.noteIf(l.oneCall, "acquire: a second call is told of a grant")
		l.oneCall = false
	}
	m.noteIf(retry && !l.retried, "acquire: the holder's request is retried")
	l.retried = l.retried || retry
	if l.end != before {
		l.modified = m.wall
	}
}

// claim is a waiting Acquire by an identity that waits already.
func (m *twin) claim(c *command.Command, w *twinWait, retry bool) command.Result {
	m.noteIf(w.detached, "claim: of a detached wait")
	m.noteIf(w.enqueued, "claim: of an enqueued wait")
	m.noteIf(retry && !w.retried, "claim: marks the wait as retried")
	m.noteIf(w.oneCall && !w.detached, "claim: a second call waits")
	m.seq++
	w.oneCall = m.second && w.detached
	w.claim, w.detached, w.detachEnd, w.newTerm = m.seq, false, 0, false
	w.retried = w.retried || retry
	if c.Request == "" && c.Attempt <= 1 {
		m.noteIf(m.time.Plus(c.Timeout) > w.timeout, "claim: a plain call prolongs the wait")
		m.noteIf(m.time.Plus(c.Timeout) < w.timeout, "claim: a plain call would shorten the wait")
		w.timeout = max(w.timeout, m.time.Plus(c.Timeout))
	}
	return m.queued(w)
}

// take grants a lock that is free or unknown (then l is nil).
func (m *twin) take(c *command.Command, l *twinLock, retry bool) command.Result {
	if l == nil && int64(len(m.locks)) >= m.bounds.Locks {
		m.note("refused: too many locks")
		return m.refuse(c, command.Result{Code: pb.ErrorCode_RATE_LIMITED, Limit: m.bounds.Locks}, retry)
	}
	if r, full := m.outOfBytes(); full {
		return m.refuse(c, r, retry)
	}
	m.noteIf(l != nil, "granted: a freed lock")
	m.noteIf(l == nil, "granted: an unknown lock")
	if l == nil {
		l = &twinLock{id: c.Lock}
		m.locks = append(m.locks, l)
	}
	m.grant(l, c.Caller(), m.time.Plus(c.TTL), c.Metadata)
	l.retried, l.oneCall = retry, m.second && c.Kind == command.Acquire
	return command.Result{Code: pb.ErrorCode_OK, Claim: l.only()}
}

// only is what a result says when one call at most knows of a grant.
func (l *twinLock) only() uint64 {
	if l.oneCall {
		return uint64(l.version)
	}
	return 0
}

// outOfBytes refuses what would add to a table that takes too much already.
func (m *twin) outOfBytes() (command.Result, bool) {
	if !m.second || m.bytes() < m.bounds.Bytes {
		return command.Result{}, false
	}
	m.note("refused: too many bytes")
	return command.Result{Code: pb.ErrorCode_RATE_LIMITED, Limit: m.bounds.Bytes}, true
}

func (m *twin) bytes() (n int64) {
	texts := func(texts ...string) {
		for _, s := range texts {
			n += int64(len(s))
		}
	}
	pairs := func(md command.Metadata) {
		for _, p := range md {
			n += twinPairBytes
			texts(p.Key, p.Value)
		}
	}
	for _, l := range m.locks {
		n += twinLockBytes
		texts(l.id, l.owner, l.request)
		pairs(l.metadata)
	}
	for _, w := range m.waits {
		n += twinWaiterBytes
		texts(w.lock, w.id.Client, w.id.Request)
		pairs(w.metadata)
	}
	return n
}

// refuse remembers the request of a refused call of which a repetition is known.
func (m *twin) refuse(c *command.Command, r command.Result, retry bool) command.Result {
	if retry {
		m.note("remembered: a refused attempt")
		m.remember(c.Lock, c.Caller(), r.Code, r.Limit)
	}
	return r
}

func (m *twin) full(c *command.Command) (command.Result, bool) {
	if int64(len(m.queue(c.Lock))) >= m.bounds.LockWaiters {
		m.note("refused: the queue is full")
		return command.Result{Code: pb.ErrorCode_WAIT_QUEUE_FULL, Limit: m.bounds.LockWaiters}, true
	}
	if int64(len(m.waits)) >= m.bounds.Waiters {
		m.note("refused: too many waiters")
		return command.Result{Code: pb.ErrorCode_RATE_LIMITED, Limit: m.bounds.Waiters}, true
	}
	return m.outOfBytes()
}

func (m *twin) join(w *twinWait) command.Result {
	m.seq++
	w.number, w.claim, w.joined = m.seq, m.seq, m.wall
	m.waits = append(m.waits, w)
	r := m.queued(w)
	m.noteIf(int(r.Position) < len(m.queue(w.lock))-1, "join: overtakes by priority")
	return r
}

func (m *twin) queued(w *twinWait) command.Result {
	position := slices.Index(m.queue(w.lock), w)
	m.noteIf(position >= 64, "queued: far behind")
	return command.Result{
		Code: pb.ErrorCode_OK, Queued: true, Waiter: w.number, Claim: w.claim, Position: int32(position),
	}
}

// owned makes the checks that Release and Renew share.
func (m *twin) owned(c *command.Command) (*twinLock, pb.ErrorCode) {
	l := m.lock(c.Lock)
	switch {
	case l == nil:
		return nil, pb.ErrorCode_LOCK_NOT_FOUND
	case l.owner == "":
		return nil, pb.ErrorCode_LOCK_NOT_HELD
	case l.owner != c.Client:
		return nil, pb.ErrorCode_NOT_LOCK_OWNER
	case l.version != c.Version:
		return nil, pb.ErrorCode_VERSION_MISMATCH
	}
	return l, pb.ErrorCode_OK
}

func (m *twin) release(c *command.Command, due command.Time) command.Result {
	l, code := m.owned(c)
	m.note("release: " + code.String())
	if l == nil {
		return command.Result{Code: code}
	}
	promoted := m.free(l, due)
	m.noteIf(promoted, "release: promotes")
	return command.Result{Code: code, Promoted: promoted}
}

func (m *twin) renew(c *command.Command) command.Result {
	l, code := m.owned(c)
	m.note("renew: " + code.String())
	if l == nil {
		return command.Result{Code: code}
	}
	fresh := m.time.Plus(c.TTL)
	m.noteIf(fresh > l.end, "renew: extends")
	m.noteIf(fresh < l.end, "renew: would shorten")
	m.noteIf(l.unclaimed, "renew: of a detached grant")
	m.noteIf(l.oneCall, "renew: a second call is told of a grant")
	l.end, l.unclaimed, l.oneCall, l.modified = max(l.end, fresh), false, false, m.wall
	return command.Result{Code: code}
}

func (m *twin) enqueue(c *command.Command) command.Result {
	id, l := command.Caller{Client: c.Client, Request: ""}, m.lock(c.Lock)
	if l == nil || l.owner == "" {
		return m.take(c, l, false)
	}
	if l.owner == c.Client && l.request == "" {
		m.note("enqueue: by the holder")
		l.oneCall, l.unclaimed = false, l.unclaimed && !m.second
		return command.Result{Code: pb.ErrorCode_LOCK_HELD}
	}
	m.noteIf(l.owner == c.Client, "enqueue: the client holds by a request")
	if w := m.waiter(c.Lock, id); w != nil {
		return m.enqueueAgain(c, w)
	}
	if r, full := m.full(c); full {
		return r
	}
	return m.join(&twinWait{
		lock: c.Lock, id: id, priority: c.Priority, ttl: c.TTL,
		version: c.Version, timeout: m.time.Plus(c.Timeout), enqueued: true,
	})
}

func (m *twin) enqueueAgain(c *command.Command, w *twinWait) command.Result {
	m.noteIf(w.priority != c.Priority, "enqueue: again, changes the priority")
	m.noteIf(m.time.Plus(c.Timeout) < w.timeout, "enqueue: again, shortens the wait")
	m.noteIf(!w.enqueued, "enqueue: takes over an Acquire's wait")
	m.noteIf(w.detached, "enqueue: again, of a detached wait")
	m.seq++
	w.priority, w.timeout, w.version = c.Priority, m.time.Plus(c.Timeout), c.Version
	w.enqueued, w.detached, w.detachEnd, w.claim = true, false, 0, m.seq
	w.newTerm, w.oneCall = false, false
	return m.queued(w)
}

func (m *twin) cancel(c *command.Command) command.Result {
	w := m.waiter(c.Lock, command.Caller{Client: c.Client, Request: ""})
	if w == nil {
		m.note("cancel: not waiting")
		return command.Result{Code: pb.ErrorCode_NOT_WAITING}
	}
	if c.Version != 0 && c.Version != w.version {
		m.note("cancel: other version")
		return command.Result{Code: pb.ErrorCode_VERSION_MISMATCH}
	}
	m.noteIf(c.Version != 0, "cancel: by version")
	m.noteIf(c.Version == 0, "cancel: any")
	m.leave(w, fsm.Cancelled)
	return command.Result{Code: pb.ErrorCode_OK}
}

func (m *twin) withdraw(c *command.Command, due command.Time) command.Result {
	r := command.Result{Code: pb.ErrorCode_OK}
	if w := m.waiter(c.Lock, c.Caller()); w != nil {
		m.note("withdraw: a wait")
		m.leave(w, fsm.Cancelled)
	}
	if l := m.lock(c.Lock); l != nil && l.owner == c.Client && l.request == c.Request {
		m.note("withdraw: a grant")
		r.Promoted = m.free(l, due)
		m.noteIf(r.Promoted, "withdraw: promotes")
	}
	m.noteIf(m.remembered(c.Lock, c.Caller()) != nil, "withdraw: a remembered request")
	m.remember(c.Lock, c.Caller(), pb.ErrorCode_NOT_WAITING, 0)
	return r
}

func (m *twin) abandon(c *command.Command) command.Result {
	w := m.waiter(c.Lock, command.Caller{Client: c.Client, Request: ""})
	m.noteIf(w != nil && w.claim != c.Claim, "abandon: another claim stands")
	m.noteIf(w != nil && w.claim == c.Claim && w.enqueued, "abandon: of an enqueued wait")
	if w != nil && w.claim == c.Claim && !w.enqueued {
		m.note("abandon: ends the wait")
		m.leave(w, fsm.Cancelled)
	}
	return command.Result{Code: pb.ErrorCode_OK}
}

func (m *twin) detach(c *command.Command) command.Result {
	w := m.waiter(c.Lock, c.Caller())
	m.noteIf(w != nil && w.claim != c.Claim, "detach: another claim stands")
	m.noteIf(w != nil && w.claim == c.Claim && w.enqueued, "detach: of an enqueued wait")
	m.noteIf(w != nil && w.claim == c.Claim && w.detached, "detach: again")
	if w != nil && w.claim == c.Claim && !w.enqueued && !w.detached {
		m.note("detach: detaches")
		w.detached, w.detachEnd = true, m.time.Plus(twinDetachWindow)
	}
	if l := m.lock(c.Lock); m.second && c.Version != 0 && l != nil && l.owner == c.Client && l.request == c.Request {
		m.unheard(c, l)
	}
	return command.Result{Code: pb.ErrorCode_OK}
}

// unheard brings the end of a grant near whose only call has gone without an answer.
func (m *twin) unheard(c *command.Command, l *twinLock) {
	switch near := m.time.Plus(twinDetachWindow); {
	case l.version != c.Version:
		m.note("detach: of another grant")
	case !l.oneCall:
		m.note("detach: of a grant that others know of")
	default:
		m.noteIf(near < l.end, "detach: a grant ends early")
		m.noteIf(near >= l.end, "detach: a grant ends soon anyway")
		if near < l.end {
			l.end, l.modified = near, m.wall
		}
		l.unclaimed, l.oneCall = true, false
	}
}

// expire ends a grant whose time has passed.
func (m *twin) expire(l *twinLock, due command.Time) {
	m.noteIf(l.unclaimed, "expired: a detached grant")
	if m.second && (l.unclaimed || l.oneCall) {
		m.noteIf(l.retried, "expired: a grant leaves no trace")
		l.retried = false
	}
	m.noteIf(m.second && l.retried, "expired: the request is remembered")
	m.out.Expired++
	m.free(l, due)
}

// free ends a grant: the next in the queue has the lock from here on, or nobody.
// Waiters whose own time is up by due are not considered.
func (m *twin) free(l *twinLock, due command.Time) (promoted bool) {
	if l.request != "" && l.retried {
		m.note("remembered: the request of an ended grant")
		m.remember(l.id, command.Caller{Client: l.owner, Request: l.request}, pb.ErrorCode_NOT_WAITING, 0)
	}
	m.freed++
	*l = twinLock{id: l.id, version: l.version, modified: m.wall, place: m.freed, freedAt: m.time}
	// A free lock has no waiters, so no event shows it like that: all of them
	// show what comes out in the end.
	events := len(m.out.Events)
	for _, w := range m.queue(l.id) {
		end, how := w.ending()
		if end > due && m.second && w.detached && w.turnEnd() <= m.time {
			m.note("promotion: passes over a wait that nobody claimed in time")
			m.leave(w, fsm.Lapsed)
			continue
		}
		if end > due {
			m.promote(l, w)
			promoted = true
			break
		}
		m.note("promotion: passes over a wait that is overdue")
		m.leave(w, how)
	}
	for i := events; i < len(m.out.Events); i++ {
		m.out.Events[i].Lock = m.view(l.id)
	}
	if free := m.freeLocks(); len(free) > twinMaxFreed {
		m.note("freed locks: one too many")
		m.drop(free[0].id)
	}
	return promoted
}

// turnEnd is until when a detached waiter has a claim on a free lock.
func (w *twinWait) turnEnd() command.Time {
	if w.newTerm {
		return w.detachEnd - command.Time(twinNewTermWindow-twinTurn)
	}
	return w.detachEnd
}

func (m *twin) promote(l *twinLock, w *twinWait) {
	end := m.time.Plus(w.ttl)
	if w.detached {
		end = w.detachEnd
		if m.second {
			m.noteIf(w.newTerm, "promotion: of a wait that a new term detached")
			end = w.turnEnd()
		}
	}
	m.noteIf(w.detached, "promotion: of a detached wait")
	m.noteIf(end <= m.time, "promotion: the new end is due already")
	m.noteIf(w.enqueued, "promotion: of an enqueued wait")
	m.noteIf(w.retried, "promotion: of a retried request")
	m.grant(l, w.id, end, w.metadata)
	l.unclaimed, l.retried = w.detached, w.retried
	l.oneCall = m.second && w.oneCall && !w.detached
	m.leave(w, fsm.Granted)
	m.out.Events[len(m.out.Events)-1].Claim = l.only()
}

// grant makes id the holder, with a new token.
func (m *twin) grant(l *twinLock, id command.Caller, end command.Time, md command.Metadata) {
	m.token++
	*l = twinLock{
		id: l.id, owner: id.Client, request: id.Request, version: m.token, end: end,
		acquired: m.wall, modified: m.wall, metadata: md,
	}
}

// leave takes a waiter out of its queue and says why.
func (m *twin) leave(w *twinWait, why fsm.EventKind) {
	m.waits = slices.DeleteFunc(m.waits, func(o *twinWait) bool { return o == w })
	if why == fsm.TimedOut && w.retried {
		m.note("remembered: the request of a wait that timed out")
		m.remember(w.lock, w.id, pb.ErrorCode_TIMEOUT, 0)
	}
	m.out.Events = append(m.out.Events, fsm.Event{Kind: why, Waiter: w.number, ID: w.id, Lock: m.view(w.lock)})
}

func (m *twin) remember(lock string, id command.Caller, told pb.ErrorCode, limit int64) {
	if !m.second {
		told, limit = pb.ErrorCode_NOT_WAITING, 0
	}
	m.forget(lock, id)
	m.requests = append(m.requests, twinRequest{lock, id, m.time.Plus(twinKeepRequest), told, limit})
	if len(m.requests) > twinMaxRequests {
		m.note("remembered requests: one too many")
		first := slices.MinFunc(m.requests, func(a, b twinRequest) int {
			return cmp.Or(cmp.Compare(a.end, b.end), cmp.Compare(a.lock, b.lock),
				cmp.Compare(a.id.Client, b.id.Client), cmp.Compare(a.id.Request, b.id.Request))
		})
		m.forget(first.lock, first.id)
	}
}

func (m *twin) forget(lock string, id command.Caller) {
	m.requests = slices.DeleteFunc(m.requests, func(r twinRequest) bool { return r.lock == lock && r.id == id })
}

func (m *twin) remembered(lock string, id command.Caller) *twinRequest {
	for i := range m.requests {
		if r := &m.requests[i]; r.lock == lock && r.id == id {
			return r
		}
	}
	return nil
}

// twinEnd is something that ends by time. The fields stand in the order in
// which ends are told apart.
type twinEnd struct {
	end    command.Time
	kind   int
	lock   string
	number uint64
	id     command.Caller
}

// The kinds of ends, in the order of the sweep.
const (
	twinEndHeld = iota
	twinEndTimeout
	twinEndDetach
	twinEndFreed
	twinEndRequest
)

// counted: what the sweep's cap counts, and what an entry must come for.
func (e *twinEnd) counted() bool { return e.kind <= twinEndDetach }

func compareTwinEnds(a, b twinEnd) int {
	if a.end != b.end {
		return cmp.Compare(a.end, b.end)
	}
	return cmp.Or(cmp.Compare(a.kind, b.kind), cmp.Compare(a.lock, b.lock),
		cmp.Compare(a.number, b.number), cmp.Compare(a.id.Client, b.id.Client), cmp.Compare(a.id.Request, b.id.Request))
}

// ending is when and how a wait ends by itself.
func (w *twinWait) ending() (command.Time, fsm.EventKind) {
	if w.detached && w.detachEnd < w.timeout {
		return w.detachEnd, fsm.Lapsed
	}
	return w.timeout, fsm.TimedOut
}

// ends goes over all ends in no order.
func (m *twin) ends(visit func(twinEnd) bool) {
	for _, l := range m.locks {
		e := twinEnd{end: l.end, kind: twinEndHeld, lock: l.id}
		if l.owner == "" {
			e.end, e.kind = l.freedAt.Plus(twinKeepFreed), twinEndFreed
		}
		if !visit(e) {
			return
		}
	}
	for _, w := range m.waits {
		e := twinEnd{kind: twinEndTimeout, lock: w.lock, number: w.number}
		var how fsm.EventKind
		if e.end, how = w.ending(); how == fsm.Lapsed {
			e.kind = twinEndDetach
		}
		if !visit(e) {
			return
		}
	}
	for _, r := range m.requests {
		if !visit(twinEnd{end: r.end, kind: twinEndRequest, lock: r.lock, id: r.id}) {
			return
		}
	}
}

// firstEnd is the next in the order of the sweep.
func (m *twin) firstEnd() (first twinEnd, any bool) {
	for e := range m.ends {
		if !any || compareTwinEnds(e, first) < 0 {
			first, any = e, true
		}
	}
	return first, any
}

// sweep ends, after the last command, what is due by the stamp. It stops where
// it would go beyond its cap.
func (m *twin) sweep() {
	for counted := 0; ; {
		first, any := m.firstEnd()
		if !any || first.end > m.time {
			return
		}
		if first.counted() {
			counted++
		}
		if counted > twinSweepCap {
			m.note("sweep: stops at its cap")
			m.out.More = true
			return
		}
		m.finish(first)
	}
}

func (m *twin) finish(e twinEnd) {
	switch e.kind {
	case twinEndHeld:
		m.note("sweep: a held lock")
		m.noteIf(e.end == m.time, "sweep: end exactly at the stamp")
		// In the order of the sweep no waiter is overdue when its lock ends.
		m.expire(m.lock(e.lock), math.MinInt64)
	case twinEndTimeout, twinEndDetach:
		w := m.waits[slices.IndexFunc(m.waits, func(w *twinWait) bool { return w.number == e.number })]
		_, how := w.ending()
		m.noteIf(how == fsm.TimedOut && w.detached && w.detachEnd == w.timeout, "sweep: time-out and detachment end together")
		m.noteIf(how == fsm.TimedOut, "sweep: a wait times out")
		m.noteIf(how == fsm.Lapsed, "sweep: a detached wait lapses")
		m.leave(w, how)
	case twinEndFreed:
		m.note("sweep: a freed lock is forgotten")
		m.drop(e.lock)
	case twinEndRequest:
		m.note("sweep: a request is forgotten")
		m.forget(e.lock, e.id)
	}
}

// nextEnd is the end that an entry must come for: forgetting can wait.
func (m *twin) nextEnd() (command.Time, bool) {
	next, any := command.Never, false
	for e := range m.ends {
		if e.counted() {
			next, any = min(next, e.end), true
		}
	}
	return next, any
}

func (m *twin) lock(id string) *twinLock {
	for _, l := range m.locks {
		if l.id == id {
			return l
		}
	}
	return nil
}

func (m *twin) drop(id string) {
	m.locks = slices.DeleteFunc(m.locks, func(l *twinLock) bool { return l.id == id })
}

// freeLocks lists the free locks, the one freed first in front.
func (m *twin) freeLocks() []*twinLock {
	var free []*twinLock
	for _, l := range m.locks {
		if l.owner == "" {
			free = append(free, l)
		}
	}
	slices.SortFunc(free, func(a, b *twinLock) int { return cmp.Compare(a.place, b.place) })
	return free
}

// queue lists the waiters of a lock, the next one in front.
func (m *twin) queue(lock string) []*twinWait {
	var q []*twinWait
	for _, w := range m.waits {
		if w.lock == lock {
			q = append(q, w)
		}
	}
	slices.SortFunc(q, func(a, b *twinWait) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.number, b.number))
	})
	return q
}

func (m *twin) waiter(lock string, id command.Caller) *twinWait {
	for _, w := range m.waits {
		if w.lock == lock && w.id == id {
			return w
		}
	}
	return nil
}

func (m *twin) view(id string) command.Lock {
	l := m.lock(id)
	if l == nil {
		return command.Lock{ID: id}
	}
	return command.Lock{
		ID: id, Owner: l.owner, Request: l.request, Version: l.version, End: l.end,
		Acquired: l.acquired, Modified: l.modified, Waiters: int32(len(m.queue(id))), Metadata: l.metadata,
	}
}

// read is view as a read answers it: a grant whose end has come counts as ended,
// also before the entry that ends it.
func (m *twin) read(id string) command.Lock {
	v := m.view(id)
	if v.Owner != "" && v.End <= m.time {
		m.note("read: a grant whose end has come")
		return command.Lock{ID: id, Version: v.Version, Modified: v.Modified, Waiters: v.Waiters}
	}
	return v
}

// waiters lists a queue as a read answers it.
func (m *twin) waiters(id string) (views []fsm.Waiter) {
	for i, w := range m.queue(id) {
		views = append(views, fsm.Waiter{
			Client: w.id.Client, Request: w.id.Request, Number: w.number, Claim: w.claim,
			Version: w.version, Joined: w.joined, Timeout: w.timeout, Priority: w.priority,
			Position: int32(i), Enqueued: w.enqueued, Detached: w.detached,
		})
	}
	return views
}

func (m *twin) heldCount() (n int) {
	for _, l := range m.locks {
		if l.owner != "" {
			n++
		}
	}
	return n
}

// contestedCount counts the locks that somebody waits for.
func (m *twin) contestedCount() (n int) {
	for _, l := range m.locks {
		if len(m.queue(l.id)) > 0 {
			n++
		}
	}
	return n
}

// text is the whole state. Of the places of freed locks only their order counts.
func (m *twin) text() string {
	var b strings.Builder
	fmt.Fprintln(&b, m.time, m.token, m.seq)
	free := m.freeLocks()
	for _, l := range slices.SortedFunc(slices.Values(m.locks), func(a, b *twinLock) int { return cmp.Compare(a.id, b.id) }) {
		shown := *l
		shown.place = slices.Index(free, l)
		fmt.Fprintf(&b, "%+v\n", shown)
	}
	for _, w := range m.waits { // in the order of their numbers
		fmt.Fprintf(&b, "%+v\n", *w)
	}
	for _, r := range slices.SortedFunc(slices.Values(m.requests), func(a, b twinRequest) int {
		return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b))
	}) {
		fmt.Fprintf(&b, "%+v\n", r)
	}
	return b.String()
}

func (m *twin) note(situation string) { m.seen[situation]++ }

func (m *twin) noteIf(yes bool, situation string) {
	if yes {
		m.note(situation)
	}
}
