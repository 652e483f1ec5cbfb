package fsm

import (
	"io"
	"strconv"
	"strings"

	"github.com/raftlock/raftlock/internal/model/command"
	"github.com/raftlock/raftlock/internal/model/snapshot"
)

// PauseLock is held in a recovered cluster for as long as that must grant nothing. No
// client can take it. An operator can release it by force.
const PauseLock = "raftlock:recovery"

// PauseFormat is the first format whose leaders obey PauseLock.
const PauseFormat command.Format = 3

// Fate is what a recovery knows about the leases in a log.
type Fate int

const (
	// InDoubt: a lease may have ended in a lost part of the log, and the lock may have had another holder.
	// It runs out or is released, but cannot be renewed. Its own request gets a new grant in its place.
	InDoubt Fate = iota
	// Intact: the log has every committed entry, so the leases go on as after an election.
	Intact
	// RunOut: all leases have ended, although the log has not counted that time.
	RunOut
)

const recoveredPrefix = "recovered-"

// RecoveredRequest is the request id that the table shows for a grant that is InDoubt.
func RecoveredRequest(token int64) string { return recoveredPrefix + strconv.FormatInt(token, 10) }

// IsRecovered reports whether a grant is InDoubt.
func IsRecovered(grant *command.Lock) bool {
	return strings.HasPrefix(grant.Request, recoveredPrefix) && grant.Request == RecoveredRequest(grant.Version)
}

// Machine is the lock table as the code that replicates it sees it. One goroutine
// owns it. No method blocks, except restore.
type Machine interface {
	// ApplyEach does what an entry says. If each is not nil, it gets each command's result
	// as soon as that is known. The outcome's slices are valid until the next ApplyEach.
	ApplyEach(e *command.Entry, each func(i int, r *command.Result)) Outcome
	// Restore loads a snapshot into an empty table. After an error the table is of no use.
	Restore(from io.Reader) (*snapshot.Header, error)

	// Recovered returns the first table of a cluster that follows a lost one. It has no PauseLock and no
	// waiters, and its next token is above floor. The exclusive grants that isRecord accepts are no leases, and stay.
	Recovered(floor int64, leases Fate, isRecord func(lock, owner string, m command.Metadata) bool) Machine
	// WithGrants returns such a table with the grants of View.Grants, which replace its own locks of the same names.
	// Each keeps the time that it had left, less elapsed.
	WithGrants(of Machine, elapsed command.Span) Machine

	// Now is the stamp of the last entry.
	Now() command.Time
	// LastToken is the greatest token that was given.
	LastToken() int64
	// Revision grows with each grant and each end of a grant.
	Revision() int64
	// NextEnd is when the next grant or wait runs out; false if none does up to limit.
	// Its cost grows with the limit.
	NextEnd(limit command.Time) (command.Time, bool)
	// Tidy corrects the outdated deadlines up to now, and a few of those that will soon come
	// all at once. Call it at each tick. No result depends on it.
	Tidy(now command.Time)
	// NoEndBefore is a cheap bound: nextEnd is not earlier.
	NoEndBefore() (command.Time, bool)
	// NextForgetting is when the next freed lock or remembered request is due. It is
	// command.Never if they are so few that one entry can forget them all.
	NextForgetting() command.Time
	// NextRoom is when the next freed lock is due. It is command.Never if the table has
	// fewer locks and fewer bytes than these.
	NextRoom(locks, bytes int64) command.Time
	// Refuses reports whether an Acquire at that time would be refused with LOCK_HELD and
	// change nothing. Then it needs no entry.
	Refuses(c *command.Command, at command.Time) (command.Lock, bool)
	// AwaitsClaim reports whether a command is a repeat with a RequestID, and its wait or
	// grant may end soon unless a call claims it. The entry that detaches it may be on its way.
	AwaitsClaim(c *command.Command) bool
	// QuotaReached is the limit of its quota that would refuse an Acquire or Enqueue now; 0 if none would.
	QuotaReached(c *command.Command) int64
	// Info describes one lock; false if the table does not know it.
	Info(id string) (command.Lock, bool)
	// Grant is Info. If the lock has a grant with this token, it shows that one and not the first.
	Grant(id string, token int64) (command.Lock, bool)
	// InfoCost is how many further holders Info and Grant would visit now. They visit none,
	// unless more has run out than the last entry could end.
	InfoCost(id string) int
	// Peek shows a lock with its first grant, even if that is overdue. It visits no other holder.
	Peek(id string) command.Lock
	// UsualHold is how long a lock was held lately; 0 if that is not known.
	UsualHold(id string) command.Span

	HeldCount() int
	WaiterCount() int
	ContestedCount() int // locks that have waiters

	// Hash is equal for tables that have applied the same entries.
	Hash() uint64
	// View returns the state as it is now. It costs microseconds, whatever the size.
	View() View
}

// View is the lock table at one entry. It never changes, and any goroutine may read it.
type View interface {
	// List returns one page of the locks that match a query.
	List(q *Query) Page
	// Revision is the table's at that entry.
	Revision() int64
	// Waiters lists a lock's queue in its order.
	Waiters(id string) []Waiter
	// Holders lists a lock's grants by token.
	Holders(id string) []Holder
	// OldestWaiter is when the oldest waiter joined its queue, by the wall clock in µs. It
	// skips waiters whose metadata has the key except. False if there is none.
	OldestWaiter(except string) (joined int64, ok bool)
	// Describe adds the queue and the holders to a lock that was read at the same entry.
	Describe(lock command.Lock) Listed
	// DescribePart is Describe with only the clients that shown accepts. nil accepts all.
	DescribePart(lock command.Lock, shown func(client string) bool) Listed
	// Survey visits all grants and waiters. isRecord chooses the exclusive grants that are records.
	// It uses held, and brings that up to date.
	Survey(now command.Time, isRecord func(lock, owner string, m command.Metadata) bool, held *HeldLocks) Survey
	// Records lists those that Survey leaves out.
	Records(now command.Time, isRecord func(lock, owner string, m command.Metadata) bool) []Record
	// Grants returns a table with only the grants that are neither records nor PauseLock. It stops beyond limit.
	Grants(isRecord func(lock, owner string, m command.Metadata) bool, limit int) (_ Machine, complete bool)
	// WriteSnapshot writes a snapshot file. It adds the table's own counters to the header.
	WriteSnapshot(w io.Writer, h snapshot.Header) error
}
