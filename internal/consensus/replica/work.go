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

// With an arbiter, all logs may be lost at once. So a leader answers a call that has written a record
// of finished work only when the arbiter has that record. Its owner saves them: TakeWork, and then WorkSaved.

// Work is the table at one entry, for the arbiter. Term is 0 if the member does not serve as the leader.
type Work struct {
	Term, Index uint64
	Now         command.Time
	Table       fsm.View
	// Changed has the records that have changed since the last TakeWork of this term. One that has ended has no time left.
	Changed []fsm.Record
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
	calls   []unsavedCall // by index
	saved   SavedWork
	// promised has the records that are about to come, with their estimated sizes. They count against the room.
	promised map[string]promise
}

type unsavedCall struct {
	*Call
	result  command.Result
	index   uint64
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

// noteWork takes locks that this leader's entry has changed.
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
			r.cfg.SaveWork()
		}
	}
}

// showsRecord reports whether a result would tell its caller that finished work, or a job's pause, is recorded.
// The start of a run does not wait for the arbiter: if that record is lost, the run is repeated.
func (r *Replica) showsRecord(c *Call, res *command.Result) bool {
	l := &res.Lock
	isStored := r.cfg.SaveWork != nil && c.returnsGrant(res.Code) && IsRecord(l.ID, l.Owner, l.Metadata)
	return isStored && !(input.IsJobOwner(l.Owner) && slices.Contains(l.Metadata, command.Pair{Key: input.JobStateKey, Value: input.JobStarted}))
}

func (r *Replica) awaitSave(c *Call, res *command.Result) {
	r.noteWork(res.Lock.ID)
	r.work.calls = append(r.work.calls, unsavedCall{c, *res, r.applied, r.now})
}

// TakeWork returns what the arbiter should have.
func (r *Replica) TakeWork() Work {
	if !r.leader.serving() {
		return Work{}
	}
	w := Work{Term: r.term, Index: r.applied, Now: r.clock.now(), Table: r.table.View()}
	for id := range r.work.changed {
		record := fsm.Record{Lock: id}
		if l := r.table.Peek(id); l.Held() && IsRecord(id, l.Owner, l.Metadata) {
			record = fsm.Record{Lock: id, Owner: l.Owner, Token: l.Version, Left: command.Span(l.End - w.Now), Metadata: l.Metadata}
		}
		w.Changed = append(w.Changed, record)
	}
	r.work.changed = nil
	return w
}

// WorkSaved answers the calls that have waited for it.
func (r *Replica) WorkSaved(s SavedWork) {
	if s.Term != r.term || !r.leads() {
		return
	}
	r.work.saved = s
	r.endUnsaved(func(c *unsavedCall) bool { return c.index <= s.Index }, func(c *unsavedCall) {
		switch {
		case s.LeftOut[c.result.Lock.ID]:
			r.answer(c.Call, Reply{Failure: failure.NoRoomForWork(s.Limit).StillUnknown()})
		case c.leaving != 0: // an answer with the grant would count as unheard, and end the record
			r.answer(c.Call, Reply{Failure: failure.WorkUnsaved})
		default:
			r.answerWith(c.Call, &c.result)
		}
	})
	maps.DeleteFunc(r.work.promised, func(lock string, p promise) bool {
		record, work := r.table.Peek(lock), r.table.Peek(strings.TrimSuffix(lock, input.DoneSuffix))
		isSaved, hasNotCome := record.Held() && !r.work.changed[lock], !work.Held() && r.now.Sub(p.at) > HoldLimit
		return isSaved || hasNotCome
	})
}

// failUnsaved ends the calls that have waited for at least so long. Their records stay, and a repeated call finds them.
func (r *Replica) failUnsaved(waited time.Duration, why *failure.Failure) {
	r.endUnsaved(func(c *unsavedCall) bool { return r.now.Sub(c.applied) >= waited }, func(c *unsavedCall) { r.answer(c.Call, Reply{Failure: why}) })
}

func (r *Replica) endUnsaved(isDue func(*unsavedCall) bool, end func(*unsavedCall)) {
	n := 0
	for ; n < len(r.work.calls) && isDue(&r.work.calls[n]); n++ {
		end(&r.work.calls[n])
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
