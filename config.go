package raftlock

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/consensus/replica"
	"github.com/raftlock/raftlock/internal/model/membership"
)

// Config says who a member is and what it runs on. The fields without a
// default must be set. Open reports every fault at once, each with its field.
type Config struct {
	// Name is this member's name, unique in the cluster and the same at every
	// start: 1 to 64 bytes of UTF-8 without control characters.
	Name string
	// ClusterName keeps clusters apart that reach each other by mistake; all
	// members give the same. Default "raftlock".
	ClusterName string
	// InitialCluster names every member of the first start and its peer
	// address, this member included; at a restart the names must be the same, or those of
	// the present members. The addresses may change. Empty means a cluster of one. An even number of
	// members survives no more failures than one fewer. Where a cluster of one
	// has grown, its first member must name the others before it is ever started
	// on an empty disk: it would make a second cluster.
	InitialCluster map[string]string
	// Readmit lets a member that has lost its disk come back by itself, under a new id, if a
	// majority is up. Set it on all members. Without TLS between them, whoever has a stopped
	// member's address can take its place.
	Readmit bool
	// ClientAddress is where this member serves programs that do not embed,
	// told to the other members; empty when it serves nobody.
	ClientAddress string

	// Storage is this member's disk and Transport its way to the others.
	// The Node owns both from the call of Open on, whatever Open returns.
	// Transport may be nil in a cluster of one.
	Storage   Storage
	Transport Transport

	// Logger gets what an operator wants to know: elections, lost peers,
	// refused peers. nil is silent.
	Logger *slog.Logger

	// TickInterval is the unit of raft's time. Default 50 ms; 1 ms to 1 min.
	// Shorter finds a dead leader sooner and costs more when idle. It may be shorter
	// than the round trip between members. A longer one slows failover: keep TTLs at ten
	// election time-outs or more. See
	// https://github.com/raftlock/raftlock/blob/main/docs/guides/regions.md.
	TickInterval time.Duration
	// ElectionTicks is how many ticks without a leader's message make a member
	// campaign: an election time-out is between one and two times this many.
	// A leader is heard five times in it, every tick if it has fewer than ten.
	// Default 10, at least 3, at most 1000.
	ElectionTicks int

	// RequestTimeout bounds a call that waits for its commit, not counting the
	// time in a lock's queue. Default 30 s, at least 10 ms.
	RequestTimeout time.Duration

	// Limits bound what callers may ask. Those of the leader count; give all
	// members the same.
	Limits Limits

	// Snapshots bound the log, on disk and in memory.
	Snapshots Snapshots

	// Warnings, if set, returns what only the host knows to break soon, such as a
	// certificate that expires. The status page shows it. It must not block for long.
	Warnings func() []string

	// Memory is about how many bytes this member may use, at least 64 MiB. It lowers the
	// defaults of Limits and Snapshots. Zero keeps them.
	Memory int64

	// FreeBytes, if set, returns how much room Storage has left, or -1 if that is unknown. With
	// little room, the member takes snapshots earlier. It is called at each tick, and must not block.
	FreeBytes func() int64
}

// Limits are bounds on input. Zero means the default; a value below the
// smallest allowed one, or above the largest, is refused by Open.
//
// A freed lock counts in Locks and Bytes for a minute.
type Limits struct {
	MinTTL      time.Duration // shortest TTL; default 100 ms, at least 1 ms (client.Hold needs over 5 ms)
	MaxTTL      time.Duration // longest TTL; default 31 days, at most 10 years
	DefaultTTL  time.Duration // for a TTL of 0; default 30 s, within the two
	DefaultWait time.Duration // for a wait time-out of 0; default 60 s, at most MaxWait (a remote client gives up a default wait after 24 h)
	MaxWait     time.Duration // longest wait time-out; default 24 h, at most 10 years

	// These refuse new calls. A waiter that is in a queue gets its share even beyond Locks.
	LockWaiters int // waiters of one lock; default 10 000, at most 1 million
	Locks       int // locks in the table, freed ones included; default 4 million, at most 100 million
	Waiters     int // waiters in the table; default 1 million, at most 10 million

	// Bytes bounds the memory of the table in each member: locks, waiters, their
	// names and metadata, by an estimate. Whoever would take or wait for a lock
	// beyond it is refused with RATE_LIMITED. Default 2 GiB, at least 1 MiB, at
	// most 1 TiB. It holds once all members are of a version that knows it.
	Bytes int64

	// Pending is how many calls may be under way that are not yet applied; a
	// wait in a queue does not count. Default 65 536, at most 1 million.
	//
	// Four kinds of calls have as many places of their own: renewals and releases;
	// repeated acquires and cancels; GetLockInfo; and withdrawals of cancelled calls, which
	// have at least 4 096. Each kind, and all other calls together, may have 64 MiB of commands.
	//
	// As many calls of GetLocks may wait for changes. The calls that share a waiter, beyond
	// two for each, have the same limits; more fail with client.ErrWaitQueueFull.
	// With permissions, an identity's GetLocks get three quarters of the places that others leave.
	Pending int
}

const (
	defaultClusterName    = "raftlock"
	defaultTickInterval   = 50 * time.Millisecond
	defaultElectionTicks  = 10
	defaultRequestTimeout = 30 * time.Second

	tenYears = 10 * 365 * 24 * time.Hour
)

// WithDefaults returns the configuration as Open would use it. Fields of Snapshots that are zero
// get their upper bounds. Set them to zero again if the log shall follow the table.
func (c Config) WithDefaults() Config {
	c.setDefaults()
	most := c.compaction()
	setDefault(&c.Snapshots.MinLogBytes, int(most.MinLog.Most))
	setDefault(&c.Snapshots.KeepLogBytes, int(most.KeepLog.Most))
	return c
}

func (c *Config) setDefaults() {
	setDefault(&c.ClusterName, defaultClusterName)
	setDefault(&c.TickInterval, defaultTickInterval)
	setDefault(&c.ElectionTicks, defaultElectionTicks)
	setDefault(&c.RequestTimeout, defaultRequestTimeout)
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if len(c.InitialCluster) == 0 {
		c.InitialCluster = map[string]string{c.Name: ""}
	}
	c.InitialCluster = maps.Clone(c.InitialCluster)
	c.fitMemory()
	c.Limits.setDefaults()
}

func (l *Limits) setDefaults() {
	setDefault(&l.MinTTL, 100*time.Millisecond)
	setDefault(&l.MaxTTL, 31*24*time.Hour)
	setDefault(&l.DefaultTTL, 30*time.Second)
	setDefault(&l.DefaultWait, time.Minute)
	setDefault(&l.MaxWait, 24*time.Hour)
	setDefault(&l.LockWaiters, 10_000)
	setDefault(&l.Locks, 4_000_000)
	setDefault(&l.Waiters, 1_000_000)
	setDefault(&l.Bytes, 2<<30)
	setDefault(&l.Pending, 65_536)
}

func setDefault[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Validate reports what Open would refuse in c, every fault at once. It opens
// nothing and changes nothing: it is for whoever makes Storage and Transport and
// wants to know before.
func (c Config) Validate() error {
	c.setDefaults()
	return c.validate()
}

// validate reports all faults; the defaults are set.
func (c *Config) validate() error {
	var errs []error
	fault := func(field, format string, args ...any) {
		errs = append(errs, fmt.Errorf("config: %s: %s", field, fmt.Sprintf(format, args...)))
	}
	if why := membership.BadName(c.Name); why != "" {
		fault("Name", "%s", why)
	}
	if why := membership.BadName(c.ClusterName); why != "" {
		fault("ClusterName", "%s", why)
	}
	if _, ok := c.InitialCluster[c.Name]; !ok {
		fault("InitialCluster", "does not name this member %q; it names %s", c.Name, membership.NameList(membership.Names(c.InitialCluster)))
	}
	for _, name := range slices.Sorted(maps.Keys(c.InitialCluster)) {
		if why := membership.BadName(name); why != "" {
			fault("InitialCluster", "member %q: %s", name, why)
		}
		if len(c.InitialCluster) > 1 && c.InitialCluster[name] == "" {
			fault("InitialCluster", "member %q has no address", name)
		}
	}
	if c.Storage == nil {
		fault("Storage", "is required")
	}
	if c.Transport == nil && len(c.InitialCluster) > 1 {
		fault("Transport", "is required in a cluster of %d", len(c.InitialCluster))
	}
	within(fault, "TickInterval", c.TickInterval, time.Millisecond, time.Minute)
	within(fault, "ElectionTicks", c.ElectionTicks, 3, 1000)
	within(fault, "RequestTimeout", c.RequestTimeout, 10*time.Millisecond, tenYears)
	c.validateMemory(fault)
	c.Limits.validate(fault)
	c.Snapshots.validate(fault)
	return errors.Join(errs...)
}

func (l *Limits) validate(fault func(field, format string, args ...any)) {
	within(fault, "Limits.MinTTL", l.MinTTL, time.Millisecond, tenYears)
	within(fault, "Limits.MaxTTL", l.MaxTTL, l.MinTTL, tenYears)
	within(fault, "Limits.DefaultTTL", l.DefaultTTL, l.MinTTL, l.MaxTTL)
	within(fault, "Limits.MaxWait", l.MaxWait, time.Millisecond, tenYears)
	within(fault, "Limits.DefaultWait", l.DefaultWait, time.Millisecond, l.MaxWait)
	within(fault, "Limits.LockWaiters", l.LockWaiters, 1, 1_000_000)
	within(fault, "Limits.Locks", l.Locks, 1, 100_000_000)
	within(fault, "Limits.Waiters", l.Waiters, 1, 10_000_000)
	within(fault, "Limits.Bytes", l.Bytes, 1<<20, 1<<40)
	within(fault, "Limits.Pending", l.Pending, 1, 1_000_000)
}

func within[T int | int64 | time.Duration](fault func(string, string, ...any), field string, got, low, high T) {
	if got < low || got > high {
		fault(field, "%v is not within %v and %v", got, low, high)
	}
}

// Snapshots says when a member takes a snapshot, and how much of the log it
// keeps behind one. Each field is at least 1 KiB, and at most 1 TiB.
//
// Zero means that the field follows the table: it is 16 times the last snapshot, or the log of
// the last two election time-outs if that is more. It stays between 4 MiB and 64 MiB, and
// Config.Memory lowers these bounds.
type Snapshots struct {
	// MinLogBytes is how many bytes of log make a snapshot due: these, or four
	// times the last snapshot, if that is more. Less costs more writing; more makes
	// a restart read more. A disk that is filling makes a snapshot due earlier.
	MinLogBytes int
	// KeepLogBytes is about how many bytes of entries a member keeps in memory
	// behind its snapshot, for members that were away for a while: one that lacks
	// more gets a snapshot.
	KeepLogBytes int
}

const (
	// With leastDefaultLog, the log between the older snapshot and the next fits into one segment on disk.
	leastDefaultLog  = 4 << 20
	mostDefaultLog   = 64 << 20
	smallestSnapshot = 1 << 10
	largestSnapshot  = min(1<<40, math.MaxInt) // an int may have 32 bits
)

// compaction returns Snapshots with the bounds of its defaults.
func (c *Config) compaction() replica.Compaction {
	return replica.Compaction{
		MinLog:  logSize(c.Snapshots.MinLogBytes, c.shareOfMemory(16, mostDefaultLog)),
		KeepLog: logSize(c.Snapshots.KeepLogBytes, c.shareOfMemory(32, mostDefaultLog)),
	}
}

func logSize(given int, most int64) replica.LogSize {
	if given != 0 {
		return replica.FixedLog(given)
	}
	return replica.LogSize{Least: uint64(min(leastDefaultLog, most)), Most: uint64(most)}
}

func (s *Snapshots) validate(fault func(field, format string, args ...any)) {
	within(fault, "Snapshots.MinLogBytes", cmp.Or(s.MinLogBytes, leastDefaultLog), smallestSnapshot, largestSnapshot)
	within(fault, "Snapshots.KeepLogBytes", cmp.Or(s.KeepLogBytes, leastDefaultLog), smallestSnapshot, largestSnapshot)
}
