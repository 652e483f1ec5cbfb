package arbiter

import (
	"context"
)

// A PrimaryStore is a [Store] that also says which server has answered a read. The stores of this
// package are such. Implement it if your store can fail over to a replica that lacks the last writes.
//
// While the primary stays the same, it has lost no write. So a cluster goes on as soon as an outage
// of the database ends. Without an ID, each failed request may have been a failover, and voters whose
// mandates have ended meanwhile wait for a takeover.
//
// Without an ID, a process that starts after a failover cannot know of it. So restarted voters go on
// at once only if all of them are back. If the failover has lost the writes of an instance that they
// cannot reach, a lock can get two holders.
type PrimaryStore interface {
	Store

	// LoadFromPrimary is Load. It also describes the server that has returned this version, also
	// if there is no record.
	LoadFromPrimary(ctx context.Context) (record []byte, version string, from Primary, err error)
}

// Primary describes the server that has answered a read.
type Primary struct {
	// ID must change whenever a Swap that has succeeded may have been lost, as in a failover to an
	// asynchronous replica, and must not return to an earlier value. It should stay the same in a
	// restart that loses nothing. All instances get the same ID from one server. It has at most 64 bytes
	// of ASCII, and is "" if the store cannot tell.
	ID string
}
