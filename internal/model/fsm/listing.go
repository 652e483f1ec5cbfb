package fsm

import (
	"slices"
	"strings"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/internal/model/command"
)

// Query is one call of GetLocks.
type Query struct {
	Filter     Filter
	Only       []string // if not nil, no other locks are listed; sorted
	StartAfter string   // the page begins behind this id; "" is the beginning
	Offset     int      // matches to skip from there
	Limit      int      // locks on the page; 0 is as many as a page holds
	MaxBytes   int      // bytes of the page, estimated; 0 is pageBytes
	Waiters    bool     // list the queues and the holders too
	Uncounted  bool     // total is not asked for: the scan ends with the page

	// GivenUp, unless it is nil, is asked between locks, and between shares. True ends the
	// scan, and the page is of no use.
	GivenUp func() bool
}

// Filter says which locks are listed: those that meet all of it. The zero
// value is met by every lock.
type Filter struct {
	ID            string // pattern; "" is any
	Owner         string // pattern; "" is any
	OnlyHeld      bool
	OnlyContested bool
	// Bounds of the end, inclusive. A free lock has no end and meets neither.
	Before, After       command.Time
	HasBefore, HasAfter bool
	Metadata            command.Metadata // pairs that the grant must have, sorted by key
	Tokens              []int64          // if not empty, the grant must have one of them; sorted

	// Visible hides the locks that a remote caller may not see. nil shows all.
	Visible func(id string) bool
	// OwnerName is the caller's name for an owner, which Owner must match. nil keeps the name.
	OwnerName func(owner string) string
}

// IsWork reports whether a grant may belong to a job, a group or an election. If it accepts the
// ID and the Metadata of a Filter, it also accepts each grant that meets that filter.
func IsWork(id string, m command.Metadata) bool {
	isOfJob := strings.HasSuffix(id, input.DoneSuffix) && strings.Contains(id, input.JobStem)
	return isOfJob || input.IsGroupLock(id) || slices.ContainsFunc(m, func(p command.Pair) bool { return p.Key == input.LeadKey })
}

// Page is what a listing answers.
type Page struct {
	Locks []Listed // by id
	Total int      // all that meet the filter, on this page or not
	More  bool     // the page ended before the matches did
}

// Listed is one lock of a page.
type Listed struct {
	command.Lock
	Queue  []Waiter // its start, if it is too long for a page
	Grants []Holder // by token; as many as fit into a page
}

// Holder is a copy of what a grant's record says.
type Holder struct {
	Client   string
	Version  int64
	End      command.Time
	Acquired int64 // wall clock, µs
	Metadata command.Metadata
	Share    command.Share
}

// Waiter is a copy of what a waiter's record says.
type Waiter struct {
	Client, Request string
	Number, Claim   uint64
	Version         int64
	Joined          int64        // wall clock, µs
	Timeout         command.Time // the end of the wait itself
	Priority        int32
	Position        int32 // how many stand before it
	Share           command.Share
	Enqueued        bool
	Detached        bool
	Standby         bool   // see ExpectsStandbys
	Caller          string // see CallerOf
}

// CallerOf names who has asked over HTTP with this metadata, or is "".
func CallerOf(m command.Metadata) string { return m.Value(input.CallerKey) }

// ExpectsStandbys reports whether a call with this metadata is that of a leader, a job or a group. Those are meant to wait.
func ExpectsStandbys(m command.Metadata) bool {
	return slices.ContainsFunc(m, func(p command.Pair) bool { return p.Key == input.LeadKey || p.Key == input.GroupKey })
}
