package client

import (
	"slices"
	"time"

	"github.com/raftlock/raftlock/internal/base/owned"
)

// Lock describes a grant: the holder of a lock, its fencing token and its expiry.
type Lock struct {
	// LockID names the lock.
	LockID string

	// OwnerID is the holder's ClientID.
	OwnerID string

	// Version is the fencing token. Each grant gets a new one, which is greater than all earlier
	// tokens of any lock in the cluster. Renewals do not change it. Pass it to the resource that
	// the lock protects, which must reject tokens lower than the highest it has seen.
	Version int64

	// AcquiredAt is when the lock was granted, according to the leader's wall clock. It is
	// informational only.
	AcquiredAt time.Time

	// ExpiresAt is when the grant expires unless it is renewed. It is the time at which the request
	// was sent, plus the remaining TTL that the leader reported. It uses this process's monotonic
	// clock, so compare it only with time.Now in this process. That clock stops while the machine
	// is suspended, which only Hold and LockHandle detect.
	//
	// ExpiresAt has no margin for clock drift. At 500 ppm, a grant of one hour can expire 1.8 s
	// sooner. Stop 1 % early, as Hold does.
	//
	// If the cluster stops responding right after a grant, ExpiresAt can be in the past. In that
	// case, do not use the lock. Release it, or it may block others for its TTL.
	ExpiresAt time.Time

	// Metadata holds the key-value pairs that were passed to Acquire.
	Metadata map[string]string

	// Floor is the lowest fencing token of this lock that was still valid when the cluster
	// responded. For an exclusive lock, it equals Version. The holder of a shared lock passes both
	// to the resource; see fence.Guard.Admit.
	Floor int64
}

// LockInfo describes a lock, which may be held or free. A freed lock stays listed until the
// cluster's first write after one minute. If the lock has several holders, OwnerID, Version,
// AcquiredAt, ExpiresAt and Metadata describe the one with the lowest token.
type LockInfo struct {
	// LockID names the lock.
	LockID string

	// OwnerID is the holder's ClientID, or empty if the lock is free.
	OwnerID string

	// Version is the fencing token of the current grant, or of the last grant if the lock is free.
	Version int64

	// AcquiredAt is when it was granted, by the leader's wall clock.
	AcquiredAt time.Time

	// ExpiresAt is when the grant expires unless it is renewed, on this process's clock; see Lock.
	// It is zero if the lock is free. The grant can expire sooner if its holder's Acquire has not
	// returned yet.
	ExpiresAt time.Time

	// WaiterCount is the number of queued requests.
	WaiterCount int32

	// WaitersInfo lists the waiters in queue order, if IncludeWaiters was set. It has at most
	// 10 000 entries, so it may be shorter than WaiterCount.
	WaitersInfo []*WaiterInfo

	// Metadata holds the key-value pairs that were passed to Acquire.
	Metadata map[string]string

	// LastModifiedAt is when the lock last changed, by the leader's wall clock.
	LastModifiedAt time.Time

	// HolderCount is the number of holders.
	HolderCount int32

	// Holders lists the holders in token order, if IncludeWaiters was set. A response is limited to
	// 3 MiB, so the list may be shorter than HolderCount.
	Holders []*HolderInfo
}

// HolderInfo describes one grant of a lock.
type HolderInfo struct {
	// ClientID identifies the holder.
	ClientID string

	// Version is the holder's fencing token.
	Version int64

	// AcquiredAt and ExpiresAt are as in Lock.
	AcquiredAt, ExpiresAt time.Time

	// Metadata holds the key-value pairs that were passed to Acquire.
	Metadata map[string]string

	// Weight and Limit are the values that were passed to Acquire. Both are 1 for an exclusive
	// lock.
	Weight, Limit int32
}

// WaiterInfo describes a request in a lock's queue.
type WaiterInfo struct {
	// ClientID identifies the waiter.
	ClientID string

	// EnqueuedAt is when the request was queued, according to the leader's wall clock.
	EnqueuedAt time.Time

	// TimeoutAt is when the wait times out.
	TimeoutAt time.Time

	// Priority is the request's priority. Higher values are served first.
	Priority int32

	// Position is the queue position, starting at 0.
	Position int32

	// Weight and Limit are the values that were passed to Acquire. Both are 1 for an exclusive
	// lock.
	Weight, Limit int32

	// NoStandby marks a caller that waits behind a leader, a job or a group, and is none of their
	// standbys.
	NoStandby bool

	// Caller is the identity and address of a waiter that has asked over HTTP.
	Caller string
}

// LockFilter selects the locks that match all of its non-zero fields. The zero filter selects all
// locks. A shared lock is selected if one of its holders matches all fields.
type LockFilter struct {
	// LockIDPattern must match the whole LockID. * matches any sequence of characters, and ?
	// matches one character. An empty pattern matches everything.
	LockIDPattern string

	// OwnerIDPattern is like LockIDPattern, but matches OwnerID.
	OwnerIDPattern string

	// OnlyHeld selects only locks that are held.
	OnlyHeld bool

	// OnlyContested selects only locks that have waiters.
	OnlyContested bool

	// ExpiresBefore selects locks that expire at or before this time. For a remote client, both
	// this time and ExpiresAfter are compared with the member's wall clock.
	ExpiresBefore *time.Time

	// ExpiresAfter selects locks that expire at or after this time.
	ExpiresAfter *time.Time

	// MetadataFilter selects locks that have all of these entries.
	MetadataFilter map[string]string

	// Wanted lists up to 4 000 fencing tokens. It selects locks that are held with one of them and
	// have a waiter. With GetLocksRequest.Wait, the call blocks until a lock matches. Most
	// programs should use Held.Wanted instead.
	Wanted []int64
}

// clone returns a deep copy, or nil for nil.
func (f *LockFilter) clone() *LockFilter {
	if f == nil {
		return nil
	}
	c := *f
	owned.Strings(&c.LockIDPattern, &c.OwnerIDPattern)
	c.MetadataFilter, c.Wanted = owned.Map(f.MetadataFilter), slices.Clone(f.Wanted)
	if f.ExpiresBefore != nil {
		c.ExpiresBefore = new(*f.ExpiresBefore)
	}
	if f.ExpiresAfter != nil {
		c.ExpiresAfter = new(*f.ExpiresAfter)
	}
	return &c
}

// BackoffAdvice is a suggested exponential backoff for retrying a held lock.
type BackoffAdvice struct {
	// InitialBackoff is the delay before the first retry.
	InitialBackoff time.Duration

	// MaxBackoff is the maximum delay. For a held lock, it never exceeds the grant's remaining TTL.
	MaxBackoff time.Duration

	// Multiplier is the factor by which the delay grows after each retry.
	Multiplier float64

	// JitterFactor is the fraction of each delay to randomize, from 0 to 1, so that callers do not
	// all retry at once.
	JitterFactor float64
}
