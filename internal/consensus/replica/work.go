package replica

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/fsm"
)

// With an arbiter, all logs may be lost at once. So a leader answers a call that has written or removed a record
// of finished work only when the arbiter has that change. Its owner saves them: TakeWork, and then WorkSaved.

// Work is the table at one entry, for the arbiter. Term is 0 if the member does not serve as the leader.
type Work struct {
	Term, Index uint64
	Now         command.Time
	Table       fsm.View
	// Changed has the records that have changed since the last TakeWork of this term. One that has ended has no time left.
	Changed []fsm.Record
	// AwaitsRemoval: a call waits until the arbiter knows that a record is gone. A log may have that record, even if the arbiter never had it.
	AwaitsRemoval bool
}

// Records lists all records of the table.
func (w *Work) Records() []fsm.Record { return w.Table.Records(w.Now, IsRecord) }

// Ending is the state in which the only voter has stopped. It spares its owner reading the whole log again.
type Ending struct {
	Work
	LastToken int64
	// Quiet has passed since Now.
	Quiet time.Duration
}

// SavedWork says that the arbiter has the records of a Work.
type SavedWork struct {
	Term, Index uint64
	// Limit is how many bytes of records the arbiter takes, or 0 if it takes all. Room is what is left of
	// that for new work. LeftOut names the records that it has not taken.
	Limit, Room int
	LeftOut     map[string]bool
}

// unsavedWork belongs to one term of a leader.
type unsavedWork struct {
	changed map[string]bool
	// startedAt is when the first run began whose start is in changed; zero if there is none.
	startedAt time.Time
	calls     []unsavedCall // the oldest first
	// pending has the writes whose callers have not heard of their success. A call may fail long before a slow arbiter has
	// saved its entry. So its retry waits for that same entry, and not for its own.
	pending map[recordWrite]pendingWrite
	saved   SavedWork
	// promised has the records that are about to come, with their estimated sizes. They count against the room.
	promised map[string]promise
}

// recordWrite is what all attempts of one call have in common.
type recordWrite struct {
	kind  command.Kind
	lock  string
	token int64
}

type pendingWrite struct {
	index   uint64 // of the first attempt
	ttl     command.Span
	triedAt time.Time
	isSaved bool
}

// retriedWithin is for how long after an attempt a saved write waits for a retry.
const retriedWithin = 10 * time.Second

type unsavedCall struct {
	*Call
	write   recordWrite
	result  command.Result
	index   uint64 // the entry that it waits for
	applied time.Time
}

type promise struct {
	bytes int
	at    time.Time
}

// IsRecord is input.IsRecord for a grant of the table.
func IsRecord(lock, owner string, m command.Metadata) bool {
	return input.IsRecord(lock, owner, slices.ContainsFunc(m, isUntil))
}

func isUntil(p command.Pair) bool { return p.Key == input.UntilKey }

// noteWork takes locks that this leader's entry has changed. Unless a caller waits for it, a change is saved with
// the next one that has such a caller, or with the next renewal of the arbiter's record.
func (r *Replica) noteWork(locks ...string) {
	if r.cfg.SaveWork == nil || !r.leads() {
		return
	}
	for _, lock := range locks {
		if strings.HasSuffix(lock, input.DoneSuffix) {
			if r.work.changed == nil {
				r.work.changed = map[string]bool{}
			}
			r.work.changed[lock] = true
			if l := r.table.Peek(lock); r.work.startedAt.IsZero() && l.Held() && isStartOfRun(&l) {
				r.work.startedAt = r.now
			}
		}
	}
}

// maxStartDelay is how long the start of a run waits for another save. A short run is over by then, and needs none for its start.
const maxStartDelay = 250 * time.Millisecond

func (r *Replica) saveOldStarts() {
	if w := &r.work; !w.startedAt.IsZero() && r.now.Sub(w.startedAt) >= maxStartDelay {
		w.startedAt = time.Time{}
		r.cfg.SaveWork()
	}
}

func isStartOfRun(l *command.Lock) bool {
	return input.IsJobOwner(l.Owner) && slices.Contains(l.Metadata, command.Pair{Key: input.JobStateKey, Value: input.JobStarted})
}

func isLimited(p command.Pair) bool { return p.Key == input.JobLimitedKey }

// showsRecord reports whether a result would tell its caller that finished work, or a job's pause, is recorded.
// The start of a run waits for the arbiter only if the job limits its attempts: if that record is lost, the run is repeated.
func (r *Replica) showsRecord(c *Call, res *command.Result) bool {
	l := &res.Lock
	isStored := r.cfg.SaveWork != nil && c.returnsGrant(res.Code) && IsRecord(l.ID, l.Owner, l.Metadata)
	return isStored && (!isStartOfRun(l) || slices.ContainsFunc(l.Metadata, isLimited))
}

func writeOf(c *Call, res *command.Result) recordWrite {
	if c.Cmd.Kind == command.Release {
		return recordWrite{command.Release, c.Cmd.Lock, c.Cmd.Version}
	}
	return recordWrite{c.Cmd.Kind, res.Lock.ID, res.Lock.Version}
}

// showsWork reports whether a caller relies on the arbiter having what a result says.
func (r *Replica) showsWork(c *Call, res *command.Result) bool {
	return r.showsRecord(c, res) || r.showsRemoval(c, res)
}

// needsSave reports whether the answer to a call must wait for the arbiter.
func (r *Replica) needsSave(c *Call, res *command.Result) bool {
	if !r.showsWork(c, res) {
		return false
	}
	write := writeOf(c, res)
	first := r.work.pending[write]
	isSaved := first.isSaved && c.Cmd.TTL <= first.ttl
	if isSaved {
		delete(r.work.pending, write)
	}
	return !isSaved
}

// notePending returns the entry of a write's first attempt.
func (r *Replica) notePending(write recordWrite, ttl command.Span) (index uint64) {
	if r.work.pending == nil {
		r.work.pending = map[recordWrite]pendingWrite{}
	}
	first, isRetry := r.work.pending[write]
	if !isRetry || ttl > first.ttl {
		first = pendingWrite{index: r.applied, ttl: ttl}
	}
	first.triedAt = r.now
	r.work.pending[write] = first
	return first.index
}

func (r *Replica) awaitSave(c *Call, res *command.Result) {
	write := writeOf(c, res)
	index := r.notePending(write, c.Cmd.TTL)
	if index == r.applied { // a retry moves the record's end a little; saving that, too, would keep a slow arbiter from catching up
		r.noteWork(write.lock)
	}
	r.cfg.SaveWork()
	r.work.calls = append(r.work.calls, unsavedCall{c, write, *res, index, r.now})
}

// TakeWork returns what the arbiter should have.
func (r *Replica) TakeWork() Work {
	if !r.leader.serving() {
		return Work{}
	}
	return r.takeWork(r.clock.now())
}

// Ending is for a replica that was closed. It returns nil unless that served as the only voter, and has applied its whole log.
func (r *Replica) Ending() *Ending {
	if r.cfg.SaveWork == nil || !r.hasServedAlone() {
		return nil
	}
	return &Ending{r.takeWork(r.table.Now()), r.table.LastToken(), r.quietTime()}
}

func (r *Replica) takeWork(now command.Time) Work {
	w := Work{Term: r.term, Index: r.applied, Now: now, Table: r.table.View(), AwaitsRemoval: r.work.awaitsRemoval()}
	for id := range r.work.changed {
		record := fsm.Record{Lock: id}
		if l := r.table.Peek(id); l.Held() && IsRecord(id, l.Owner, l.Metadata) {
			record = fsm.Record{Lock: id, Owner: l.Owner, Token: l.Version, Left: command.Span(l.End - w.Now), Metadata: l.Metadata}
		}
		w.Changed = append(w.Changed, record)
	}
	r.work.changed, r.work.startedAt = nil, time.Time{}
	return w
}

// RecordsSaved is WorkSaved for some records of a Work, while the others are still being saved.
func (r *Replica) RecordsSaved(term, index uint64, records []fsm.Record) {
	if term != r.term || !r.leads() {
		return
	}
	for _, record := range records {
		for _, kind := range []command.Kind{command.Acquire, command.Renew} {
			r.markSaved(recordWrite{kind, record.Lock, record.Token}, index)
		}
	}
	r.answerSaved()
}

func (r *Replica) markSaved(write recordWrite, index uint64) {
	if p, ok := r.work.pending[write]; ok && p.index <= index {
		p.isSaved = true
		r.work.pending[write] = p
	}
}

// answerSaved ends the calls whose records the arbiter has, or has no room for.
func (r *Replica) answerSaved() {
	w := &r.work
	var heard []recordWrite
	w.calls = slices.DeleteFunc(w.calls, func(c unsavedCall) (isAnswered bool) {
		switch {
		case c.index <= w.saved.Index && w.saved.LeftOut[c.write.lock]:
			r.answer(c.Call, Reply{Failure: r.whyLeftOut(&c.result).StillUnknown()})
		case c.index > w.saved.Index && !w.pending[c.write].isSaved:
			return false
		case c.leaving != 0: // an answer with the grant would count as unheard, and end the record
			r.answer(c.Call, Reply{Failure: failure.WorkUnsaved})
		default:
			heard = append(heard, c.write)
			r.answerWith(c.Call, &c.result)
		}
		return true
	})
	for _, write := range heard {
		delete(w.pending, write)
	}
}

func (r *Replica) whyLeftOut(res *command.Result) *failure.Failure {
	if r.mandate.IsPublic && !input.IsJobOwner(res.Lock.Owner) {
		return failure.PublicArbiter
	}
	return failure.NoRoomForWork(r.work.saved.Limit)
}

// WorkSaved answers the calls that have waited for it.
func (r *Replica) WorkSaved(s SavedWork) {
	if s.Term != r.term || !r.leads() {
		return
	}
	r.work.saved = s
	r.answerSaved()
	for write, p := range r.work.pending {
		isGivenUp := p.index <= s.Index && r.now.Sub(p.triedAt) > retriedWithin
		if isGivenUp || s.LeftOut[write.lock] {
			delete(r.work.pending, write)
		} else {
			r.markSaved(write, s.Index)
		}
	}
	maps.DeleteFunc(r.work.promised, func(lock string, p promise) bool {
		record, work := r.table.Peek(lock), r.table.Peek(strings.TrimSuffix(lock, input.DoneSuffix))
		isSaved, hasNotCome := record.Held() && !r.work.changed[lock], !work.Held() && r.now.Sub(p.at) > HoldLimit
		return isSaved || hasNotCome
	})
}

// failUnsaved ends the calls that have waited for at least so long. Their records stay, and a repeated call finds them.
func (r *Replica) failUnsaved(waited time.Duration, why *failure.Failure) {
	n := 0
	for ; n < len(r.work.calls) && r.now.Sub(r.work.calls[n].applied) >= waited; n++ {
		r.answer(r.work.calls[n].Call, Reply{Failure: why})
	}
	r.work.calls = shift(r.work.calls, n)
}

// lacksRoom reports whether a command begins new work, for whose record a small arbiter has no room.
// Otherwise it promises that room.
func (r *Replica) lacksRoom(c *command.Command) bool {
	w := &r.work
	if w.saved.Limit == 0 || !r.beginsNewWork(c) {
		return false
	}
	const compressedRest = 48 // a record's owner, token and dates
	asked, room := promise{len(c.Lock) + compressedRest, r.now}, w.saved.Room
	for lock, p := range w.promised {
		if lock != c.Lock {
			room -= p.bytes
		}
	}
	if asked.bytes > room {
		return true
	}
	if w.promised == nil {
		w.promised = map[string]promise{}
	}
	w.promised[c.Lock] = asked
	return false
}

// beginsOnce is true for the renewal with which Once tests its period, before it takes its lock. No grant has that token.
func beginsOnce(c *command.Command) bool {
	return c.Kind == command.Renew && c.Version == 1 && strings.HasSuffix(c.Lock, input.DoneSuffix) && !input.IsJobOwner(c.Client)
}

// beginsNewWork is true for the renewal with which Once tests its period, and for a job's first record or pause.
func (r *Replica) beginsNewWork(c *command.Command) bool {
	if !strings.HasSuffix(c.Lock, input.DoneSuffix) {
		return false
	}
	if record := r.table.Peek(c.Lock); record.Held() {
		return false
	}
	if !input.IsJobOwner(c.Client) {
		return c.Kind == command.Renew
	}
	stem := input.JobRecordStem(c.Lock)
	next := r.table.View().List(&fsm.Query{Filter: fsm.Filter{OnlyHeld: true}, StartAfter: stem, Limit: 1, Uncounted: true}).Locks
	replacesOne := len(next) > 0 && strings.HasPrefix(next[0].ID, stem)
	return c.Kind == command.Acquire && !replacesOne
}
