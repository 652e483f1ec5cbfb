package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
)

// Survey is what a successor of the cluster would have to know about the table.
type Survey struct {
	// Held bounds what is left of the grants, without records and PauseLock. Reserved is its part that Reserve has made.
	Held, Reserved Leases
	// Waiting bounds the TTLs that waiters have asked for.
	Waiting Leases
	// Pause is what is left of PauseLock.
	Pause command.Span
}

// NoteGrant adds a grant that is no record.
func (s *Survey) NoteGrant(lock, owner string, left command.Span) {
	s.Held.Add(lock, time.Duration(left))
	if owner == input.TakeoverOwner {
		s.Reserved.Add(lock, time.Duration(left))
	}
}

// NoteWaiter adds a waiter.
func (s *Survey) NoteWaiter(lock string, ttl command.Span) { s.Waiting.Add(lock, time.Duration(ttl)) }

// HeldLocks lists the held locks that are no records, as of one revision of a table. Each grant and each end of one
// changes the revision. Until then, a survey need not visit the records, of which there may be very many. The zero value is ready.
type HeldLocks struct {
	revision   int64
	ids        []string
	isComplete bool
}

// maxHeldLocks bounds the memory of that list.
const maxHeldLocks = 4096

// At returns the list, if it is that of the revision.
func (h *HeldLocks) At(revision int64) (ids []string, ok bool) {
	return h.ids, h.isComplete && h.revision == revision
}

// Reset begins the list of another revision.
func (h *HeldLocks) Reset(revision int64) { *h = HeldLocks{revision: revision, isComplete: true} }

// Add adds a lock.
func (h *HeldLocks) Add(id string) {
	if h.isComplete = len(h.ids) < maxHeldLocks; h.isComplete {
		h.ids = append(h.ids, id)
	}
}

// Record is a lock that only stores finished work, or the state of a job. No work runs under it.
type Record struct {
	Lock, Owner string
	Token       int64
	Left        command.Span
	Metadata    command.Metadata
}

// BeginAt sets the time of a table that has had no entry.
func BeginAt(table Machine, format command.Format, now command.Time, wall int64) {
	if table.Now() == 0 && now > 0 {
		table.ApplyEach(&command.Entry{Format: format, Wall: wall, Stamp: now}, nil)
	}
}

// Forget removes a record from the table of a lost cluster. wall is the clock in µs.
func Forget(table Machine, format command.Format, r *Record, wall int64) {
	release := command.Command{Kind: command.Release, Lock: r.Lock, Client: r.Owner, Version: r.Token}
	applyUnbounded(table, &command.Entry{Format: format, Wall: wall, Commands: []command.Command{release}})
}

// Remember puts records into the table of a lost cluster. Each replaces another grant of its lock. It keeps
// its token if the table has not passed that. wall is the clock in µs.
func Remember(table Machine, format command.Format, records []Record, wall int64) {
	for _, r := range slices.SortedFunc(slices.Values(records), func(a, b Record) int { return cmp.Compare(a.Token, b.Token) }) {
		old := table.Peek(r.Lock)
		if old.Held() && old.Version >= r.Token {
			continue
		}
		e := command.Entry{Format: format, Wall: wall, First: true, Floor: r.Token - 1}
		if old.Held() {
			e.Commands = append(e.Commands, command.Command{Kind: command.Release, Lock: r.Lock, Client: old.Owner, Version: old.Version})
		}
		e.Commands = append(e.Commands, command.Command{Kind: command.Acquire, Lock: r.Lock, Client: r.Owner, TTL: r.Left, Metadata: r.Metadata})
		applyUnbounded(table, &e)
	}
}
