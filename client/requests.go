package client

import "time"

// AcquireRequest holds the arguments of Acquire.
type AcquireRequest struct {
	// LockID names the lock: 1 to 256 bytes of UTF-8 without control
	// characters.
	LockID string

	// ClientID identifies the calling process, and has the same limits as LockID. See NewClientID.
	ClientID string

	// TTL is how long the grant lasts unless it is renewed. Zero selects the cluster's default,
	// normally 30 s. A value outside the cluster's limits, normally 100 ms to 31 days, causes
	// ErrInvalidTTL.
	//
	// A call without a RequestID shares any existing queue entry of its ClientID, even one that was
	// just cancelled. The grant then has that entry's metadata and TTL, which may be shorter. Check
	// Lock.ExpiresAt, or set a RequestID.
	TTL time.Duration

	// Wait makes the call wait in the queue if the lock is held.
	Wait bool

	// WaitTimeout limits the time in the queue, and is ignored unless Wait is set. Zero selects the
	// cluster's default, normally 60 s. The maximum is 24 h, unless the cluster sets another. Like
	// a TTL, the timeout can be paused while the cluster cannot commit.
	//
	// Set a RequestID if the call needs its own timeout. Without one, all calls of a ClientID share
	// a queue entry, with these effects:
	//
	//   - The wait can last for the longest of their timeouts, even that of a call that was just
	//     cancelled.
	//   - A first attempt that arrives late restarts the timeout.
	//   - After a lost attempt, a call with the default timeout may time out together with a
	//     shorter call.
	WaitTimeout time.Duration

	// Priority orders the queue, and ranges from −1000 to 1000. Higher priorities are served first,
	// and equal ones in order of arrival.
	Priority int32

	// Metadata is stored with the grant, and is visible to anyone who inspects the lock. It may
	// have up to 32 entries, with keys of 1 to 64 bytes and values of up to 256 bytes.
	Metadata map[string]string

	// RequestID identifies this call across its retries, in up to 128 bytes. Use a new one for each
	// call. Calls with the same ClientID and different RequestIDs exclude each other. Calls with
	// the same ClientID and RequestID, even an empty one, count as one holder: each gets the same
	// grant, and each can release it.
	//
	// A cancelled call is withdrawn, which removes its waiter or releases its grant. The grant is
	// kept in two cases:
	//
	//   - Another client has sent the same request, even if no caller uses the grant. All clients
	//     of one Node count as one client. With Join or an arbiter, a call that outlasts its
	//     leader may count as two. A client that leaves thousands of grants unreleased may
	//     count as a different one in a later call.
	//   - This client has already returned the grant to a caller, and the cancelled call's Attempt
	//     is at most 1.
	//
	// A withdrawal can still release any grant with its RequestID if the cluster has never
	// applied an exception, and the leader has not reached every member since it started.
	RequestID string

	// Attempt numbers the attempts of this call, starting at 1. Zero means unknown. raftlock's
	// clients count only attempts that may have been applied. Set it to 2 when you retry after
	// ErrOutcomeUnknown. Otherwise the retry can be rejected, while the earlier attempt can still
	// arrive and acquire the lock.
	Attempt int32

	// Weight is the number of permits to acquire, and Limit is the number that all holders may have
	// in total while this grant lasts. For both, zero means 1. Weight must not exceed Limit. If
	// they are equal, the lock is exclusive. Otherwise it is shared, and RequestID is required. See
	// Shared and Permits.
	Weight, Limit int32
}

// ReleaseRequest holds the arguments of Release.
type ReleaseRequest struct {
	// LockID names the lock.
	LockID string

	// ClientID is the ID that acquired the lock.
	ClientID string

	// Version is the grant's fencing token, from Lock.Version.
	Version int64

	// Force releases another client's grant. Set ClientID and Version to the values that
	// GetLockInfo returns. For a remote client, this requires the "force" permission, and is
	// recorded in the member's audit log.
	Force bool

	// Reason explains a forced release in the audit log, which keeps the first 512 characters.
	Reason string
}

// RenewRequest holds the arguments of Renew.
type RenewRequest struct {
	// LockID names the lock.
	LockID string

	// ClientID is the ID that acquired the lock.
	ClientID string

	// Version is the grant's fencing token, from Lock.Version. A renewal does not change it.
	Version int64

	// NewTTL is how long the grant should last from now. Zero, or a value outside the cluster's
	// limits, causes ErrInvalidTTL. The limits are normally 100 ms to 31 days.
	NewTTL time.Duration
}

// GetLockInfoRequest holds the arguments of GetLockInfo.
type GetLockInfoRequest struct {
	// LockID names the lock.
	LockID string

	// IncludeWaiters adds the lists of waiters and holders to the result.
	IncludeWaiters bool

	// Version selects which holder of a shared lock the result describes, by its fencing token. If
	// no holder has this token, the result describes the first holder.
	Version int64
}

// GetLocksRequest holds the arguments of GetLocks.
type GetLocksRequest struct {
	// Filter selects the locks; nil selects all.
	Filter *LockFilter

	// Limit is the maximum number of locks to return. Zero returns all of them. A page can be
	// shorter than Limit if the response would be too large, so check HasMore.
	Limit int32

	// Offset is the number of matching locks to skip. If locks are added or removed between calls,
	// paging by Offset can repeat or miss locks. StartAfter avoids that.
	Offset int32

	// IncludeWaiters adds each lock's waiters and holders to the result.
	IncludeWaiters bool

	// StartAfter starts the list after this LockID. To get the next page, pass the last LockID of
	// the previous one. A lock that exists throughout is neither repeated nor skipped.
	StartAfter string

	// After is the Revision of an earlier result. If it is set, the call returns only the locks
	// that were granted or freed since then; see GetLocksResult.Since. Filter may then set only
	// LockIDPattern. Most programs should use Watch instead.
	After int64

	// Wait is how long to block if there is no change yet, up to one hour. Zero returns
	// immediately. It is ignored unless After or LockFilter.Wanted is set.
	//
	// A Wait of up to a minute works with every member. A longer one is shortened to 3 s by a
	// member that is registered on its host program's own gRPC server.
	Wait time.Duration

	// Uncounted lets the member stop searching at the end of the page. TotalMatching may then be 0.
	// It is ignored if After is set.
	Uncounted bool
}

// EnqueueWaiterRequest holds the arguments of EnqueueWaiter.
type EnqueueWaiterRequest struct {
	// LockID names the lock.
	LockID string

	// ClientID identifies the waiting process.
	ClientID string

	// Timeout limits the time in the queue. Zero selects the cluster's default, normally 60 s. The
	// maximum is 24 h, unless the cluster sets another.
	Timeout time.Duration

	// Priority orders the queue: higher first, −1000 to 1000.
	Priority int32

	// Version is a number of your choice that identifies this wait to CancelWait. It is not a
	// fencing token.
	Version int64
}

// CancelWaitRequest holds the arguments of CancelWait.
type CancelWaitRequest struct {
	// LockID names the lock.
	LockID string

	// ClientID identifies the waiter.
	ClientID string

	// Version is the value that was passed to EnqueueWaiter. Zero matches any wait.
	Version int64

	// RequestID selects the Acquire to withdraw. Its waiter is removed, any grant that it has got
	// is released, and its late attempts fail with ErrNotWaiting. If it is empty, the call cancels
	// the ClientID's wait that has no RequestID.
	RequestID string
}

// BackoffAdviceRequest holds the arguments of GetBackoffAdvice.
type BackoffAdviceRequest struct {
	// LockID names the lock.
	LockID string
}

// GetStatusRequest holds the arguments of GetStatus.
type GetStatusRequest struct {
	// IncludeReplicationDetails adds each peer's replication progress to the result. Only the
	// leader reports it.
	IncludeReplicationDetails bool

	// IncludeMembers adds the status of all members to the result. That takes up to a second if one
	// of them is unreachable.
	IncludeMembers bool
}

// HealthRequest holds the arguments of Health.
type HealthRequest struct {
	// ServiceName is the service to check. If it is empty, the whole member is checked.
	ServiceName string
}
