package fsm

import (
	"github.com/raftlock/raftlock/internal/model/command"
)

// EventKind says what happened to a waiter outside its own command.
type EventKind uint8

const (
	Granted   EventKind = 1 // its turn came: it holds the lock
	TimedOut  EventKind = 2 // its own wait time-out passed
	Cancelled EventKind = 3 // CancelWait, Withdraw or Abandon ended it
	Lapsed    EventKind = 4 // nobody claimed it within the window of its detachment
)

// Event tells the calls that are attached to a waiter how their wait ended.
// Each waiter has exactly one.
type Event struct {
	Kind   EventKind
	Waiter uint64
	Claim  uint64 // granted: as in a result
	ID     command.Caller
	Lock   command.Lock // after the event
}

// Outcome is all that one entry did: a result for each command, in order, and
// the ends of waits, in the order in which they came about.
type Outcome struct {
	Results []command.Result
	Events  []Event
	Changed []string // the locks that were granted or freed; one may come several times
	Wanted  []int64  // the tokens of the grants whose locks have got their first waiter
	// more: the sweep stopped at its cap with ends still due; another entry
	// must follow at once.
	More bool
	// How many grants this entry made, how many it ended, and how many of those
	// ended by time; and how long those that ended were held, in µs of the
	// leaders' wall clocks.
	Granted, Ended, Expired int
	HeldFor                 int64
	// Ends has each grant that ended. Waits has the wait that each of Events has ended.
	// Both are only for metrics, the history and the log.
	Ends  []End
	Waits []Wait
}

// Wait is a wait that has ended.
type Wait struct {
	Waited    int64 // µs
	Metadata  command.Metadata
	Exclusive bool // it was for the whole lock, and not for a share
}

// End is a grant that has ended.
type End struct {
	Lock, Owner string
	Token       int64
	Held        int64 // µs
	How         EndKind
	Caller      string // see CallerOf

	Unclaimed    bool // no call was told of it
	AwaitedShare bool // it was a share of a lock with waiters, so its end may have served none
	OthersHold   bool // the lock has other grants
}

// EndKind says why a grant has ended.
type EndKind uint8

const (
	Released  EndKind = 1
	Expired   EndKind = 2
	Withdrawn EndKind = 3 // its caller gave up the Acquire that won it
)
