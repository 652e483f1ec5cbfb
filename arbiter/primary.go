package arbiter

import (
	"context"
	"time"
)

// A PrimaryStore is a [Store] that also says which server has answered a read. The stores of this
// package are such. With it, locks come back sooner after a crash:
//
//   - While the primary stays the same, it has lost no write. So a cluster goes on as soon as an
//     outage of the database ends. Without an ID, each failed request may have been a failover, and
//     voters whose mandates have ended meanwhile wait for a takeover.
//   - The wait for a takeover counts from the record's last write. Without a clock, it counts from
//     the start of the waiting process, which must therefore live for more than the grace period.
//
// Without a clock, one process must watch the record for 66 s with the default settings, and then wait
// for DefaultTTL. Processes that live shorter never recover from a lost quorum.
//
// Without an ID, a process that starts after a failover cannot know of it. So restarted voters go on
// at once only if all of them are back. If the failover has lost the takeover of an instance that they
// cannot reach, a lock can get two holders.
//
// The record's age is the smaller of two: that by the server's clock, and that by the clocks of its
// writer and its reader. It never counts from before the server's last start. If a clock lags, the
// wait is longer, but never longer than that of a process which has watched the record all the time.
//
// A wrapper around a store of this package must pass LoadFromPrimary on.
type PrimaryStore interface {
	Store

	// LoadFromPrimary is Load. It also describes the server that has returned this version, also
	// if there is no record.
	LoadFromPrimary(ctx context.Context) (record []byte, version string, from Primary, err error)
}

// Primary describes the server that has answered a read. Each field is zero if the store cannot tell.
type Primary struct {
	// ID must change whenever a Swap that has succeeded may have been lost, as in a failover to an
	// asynchronous replica, and must not return to an earlier value. It should stay the same in a
	// restart that loses nothing. All instances get the same ID from one server. It has at most 64 bytes of ASCII.
	ID string

	// Time is the server's clock at a moment during the call. It may be cut to whole seconds.
	Time time.Time

	// Started is when the server has started, by that clock. It may have started from a backup with
	// the same ID, so the wait for a takeover does not count from before then.
	Started time.Time
}
