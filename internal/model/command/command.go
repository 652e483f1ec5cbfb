package command

import (
	"github.com/raftlock/raftlock/pb"
	"strings"
)

// Time is an instant of cluster time: nanoseconds that the cluster has
// counted since it was made. Only the log carries it (see replica/clustertime.go); it is
// never a wall clock and never a member's own clock.
type Time int64

// Span is a length of cluster time in nanoseconds. The pure files use it in
// place of time.Duration, whose package they must not import.
type Span int64

// Never is the end of what has no end.
const Never = Time(1<<63 - 1)

// Plus returns t+d; it saturates at never and does not go below t for a
// negative d.
func (t Time) Plus(d Span) Time {
	if d <= 0 {
		return t
	}
	if t > Never-Time(d) {
		return Never
	}
	return t + Time(d)
}

// Caller names a contender for a lock. The empty request is a value: plain
// calls of one client share an identity.
type Caller struct{ Client, Request string }

// Kind says what a command does. Values are part of the log's format:
// they are never changed or reused.
type Kind uint8

const (
	Acquire  Kind = 1 // take the lock, or join its queue, or claim a wait or grant of the same identity
	Release  Kind = 2 // give the lock back
	Renew    Kind = 3 // move the grant's end, never earlier
	Enqueue  Kind = 4 // join the queue without a call that waits
	Cancel   Kind = 5 // CancelWait without a request id: leave the queue
	Withdraw Kind = 6 // CancelWait with a request id: end wait and grant, remember the request
	Abandon  Kind = 7 // the context of the last plain call that waited has ended
	Detach   Kind = 8 // the connection of the last call that waited is lost
)

// Command is one call as it stands in the log, or (before the leader has
// resolved its defaults) as a caller made it: then a zero ttl or timeout means
// the default, and arrival is unset.
type Command struct {
	Kind     Kind
	Wait     bool // Acquire: join the queue when the lock is held
	Attempt  int32
	Priority int32 // Acquire, Enqueue: higher is served first

	Lock    string
	Client  string
	Request string // Acquire, Withdraw, Detach; "" for a plain call

	Version int64  // Release, Renew: the token; Enqueue: remembered with the wait; Cancel: 0 or the wait's; Detach: of a grant that nobody heard of, or 0
	TTL     Span   // Acquire, Renew, Enqueue
	Timeout Span   // Acquire with wait, Enqueue: how long the wait may last
	Claim   uint64 // Abandon, Detach: the claim that it ends; a newer one stands
	Asker   uint64 // Acquire, Withdraw: the sender ID, which tells clients apart, or 0; see package withdrawal
	Arrival Time   // when it reached the leader, never later than the entry's stamp

	Metadata Metadata // Acquire
	Share    Share    // Acquire

	Quota Quota // Acquire, Enqueue
}

// Quota bounds what the identity of a command's client may have in the table. The identity
// is what stands before "::" in the client's name. 0 is no limit.
type Quota struct {
	Locks   int64 // grants and waits together
	Waiters int64
	Bytes   int64
}

// IdentityOf returns the identity of a client, if it has one.
func IdentityOf(client string) (identity string, ok bool) {
	if strings.IndexByte(client, ':') < 0 { // several times faster than Cut, and every write asks
		return "", false
	}
	identity, _, ok = strings.Cut(client, "::")
	return identity, ok
}

func (c *Command) Caller() Caller { return Caller{c.Client, c.Request} }

// Entry is what one raft entry carries: a batch of commands under one stamp.
type Entry struct {
	// Format is that of the entry's bytes. It says which rules of the table hold
	// (statemachine.go); 0 is the oldest.
	Format Format

	Stamp Time  // cluster time; ends that the commands make count from it
	Wall  int64 // the leader's wall clock, µs since 1970: for people and statistics; no lock depends on it

	// First marks the first entry of a term. It carries floor, below or at
	// which no token of the term lies (ignored above maxFloor), and detaches
	// every wait, because its calls were attached to an earlier leader.
	First bool
	Floor int64

	Bounds   Bounds
	Commands []Command
}

// Bounds are the leader's limits, written into the entry so that every member
// decides alike. They are in the log only when a command needs them.
type Bounds struct {
	LockWaiters int64 // waiters of one lock
	Locks       int64 // locks in the table, freed ones included
	Waiters     int64 // waiters in the table
	Bytes       int64 // what locks and waiters take together
}

// Result is what the table answers to one command.
type Result struct {
	// Code is OK, or the refusal: LOCK_HELD, LOCK_NOT_HELD, NOT_LOCK_OWNER,
	// VERSION_MISMATCH, LOCK_NOT_FOUND, WAIT_QUEUE_FULL, NOT_WAITING,
	// RATE_LIMITED, TIMEOUT (of a wait that is asked about again). A queued Acquire or Enqueue is OK with queued set.
	Code pb.ErrorCode

	Queued   bool   // Acquire, Enqueue: stands in the queue as waiter, under claim
	Promoted bool   // Release, Withdraw: the freed lock went to a waiter
	Waiter   uint64 // the waiter's number: its place in log order, never reused
	Claim    uint64 // queued: the claim that this command made; larger is newer. Else: the token of a grant of which only this call is told, or 0
	Position int32  // queued: how many stand before it. RATE_LIMITED: TableFull, or 0 if a quota may be the cause

	Limit int64 // WAIT_QUEUE_FULL, RATE_LIMITED: the bound that was reached
	Lock  Lock  // the lock as the command left it, or found it when refused
}

// TableFull is the Position of a refusal whose Limit is a bound of the table, and not a quota.
// The leader sets it after the table has answered.
const TableFull = 1

// Lock is a copy of what a lock's record says.
type Lock struct {
	ID       string
	Owner    string // "" when free
	Request  string // the holder's request id
	Version  int64  // the token of the grant, or of the last one when free; 0 when there was none
	End      Time
	Acquired int64 // wall clock of the grant's entry, µs
	Modified int64 // wall clock of the last change, µs
	Waiters  int32
	Metadata Metadata // of the grant; nil when free
	Floor    int64    // the token of the lock's first grant, if this is another grant; else 0
	Holders  int32    // how many grants the lock has; only reads say so
}

// Held reports whether somebody holds the lock.
func (v *Lock) Held() bool { return v.Owner != "" }

// Size estimates the bytes of a command in an entry.
func (c *Command) Size() int {
	size := 64 + len(c.Lock) + len(c.Client) + len(c.Request)
	if c.Quota != (Quota{}) {
		size += 36
	}
	if c.Asker != 0 {
		size += 12
	}
	for _, p := range c.Metadata {
		size += 8 + len(p.Key) + len(p.Value)
	}
	return size
}

// ShowsNoGrant reports whether a refused release shows that its grant is not held, as after
// an earlier attempt of the same release. The token in the result may be smaller: a shared
// lock shows its first grant. If it is the same, the grant stands, and is another client's.
func (r *Result) ShowsNoGrant(c *Command) bool {
	switch r.Code {
	case pb.ErrorCode_LOCK_NOT_FOUND, pb.ErrorCode_LOCK_NOT_HELD, pb.ErrorCode_VERSION_MISMATCH:
		return true
	case pb.ErrorCode_NOT_LOCK_OWNER:
		return r.Lock.Version != c.Version
	}
	return false
}

// ShowsCancelled reports whether a repeated Cancel was refused because an earlier attempt
// has ended the wait. If the waiter holds the lock, its turn came first.
func (r *Result) ShowsCancelled(c *Command) bool {
	return r.Code == pb.ErrorCode_NOT_WAITING && (r.Lock.Owner != c.Client || r.Lock.Request != "")
}

// ShowsGrantTo reports whether a repeated Enqueue was refused because an earlier attempt
// got the lock.
func (r *Result) ShowsGrantTo(c *Command) bool {
	return r.Code == pb.ErrorCode_LOCK_HELD && r.Lock.Owner == c.Client && r.Lock.Request == ""
}
