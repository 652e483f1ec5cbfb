package client

import "context"

// RaftLockClient acquires, renews, releases and inspects locks. It is safe for concurrent use.
//
// A context limits how long the caller waits. If it ends while a request is in flight, the cluster
// may still apply the request, and the error wraps [ErrOutcomeUnknown]. The caller may reuse a
// request after the call returns, and owns the result.
//
// In addition to the errors that each method lists, any call can fail with:
//
//   - [ErrInvalidArgument] if a field is invalid. Nothing was changed.
//   - [ErrLeaderUnavailable] if the cluster had no leader for the duration of the call.
//   - [ErrUnavailable] if no member is reachable.
//   - [ErrRateLimit] if the cluster has reached a limit. Retry later.
//   - [ErrTimeout] or [ErrClientClosed].
//
// To wrap a client, embed it in your type. A wrapper that passes on each call's context and error changes
// nothing that [Do], [Lead] or a job does. Logging and the count of lost locks work behind it, too.
//
// raftlock reads the embedded field to find the instance's name, and the simulated clock of a testcluster
// client, unless the struct has a mutex. So if you replace the client while the wrapper is in use, keep the
// mutex for that in the same struct. With any mutex, or with the client in a named field, a wrapper hides
// those two. To keep the name, add a method InstanceName() string that returns the Name of your embed.Member.
//
// A wrapper must not change the RequestID of an Acquire, or drop its context's values.
// Otherwise cancelling a retry or duplicate can release a grant that is in use, and the lock gets
// two holders. All duplicates of a call share one grant, so do not release or cancel the grant of
// the slower one.
type RaftLockClient interface {
	// Acquire acquires a lock for req.TTL.
	//
	// If the lock is held and req.Wait is false, Acquire returns ErrLockHeld immediately, with
	// BackoffAdvice in the result. If req.Wait is true, it waits in the lock's queue until the lock
	// is granted, req.WaitTimeout passes, or ctx ends.
	//
	// When ctx ends, a call with a RequestID is withdrawn: it leaves the queue, and releases the
	// lock if it was granted at the same moment. A call without a RequestID may leave the lock
	// held, because another call with the same ClientID could be using it.
	//
	// If the same ClientID and RequestID already hold the lock, Acquire returns the existing grant,
	// with the same Version. Without a RequestID, that may extend the grant, but never shortens it.
	// So callers that pass the same ClientID and no RequestID share the lock and its fencing token.
	// They also share one queue entry, with one TTL and timeout. If a call without a RequestID is
	// cancelled, it can stay queued for 10 s after a leader change.
	//
	// Acquire can also fail with ErrWaitQueueFull, ErrInvalidTTL, ErrTimeout if req.WaitTimeout
	// passed without a grant, or ErrNotWaiting. ErrNotWaiting means that the wait was cancelled, or
	// that the lock was granted and expired while the client was disconnected. A call with a
	// RequestID does not queue again after that.
	Acquire(ctx context.Context, req *AcquireRequest) (*AcquireResult, error)

	// Release releases the grant with the fencing token req.Version. If the lock has waiters, the
	// first one gets it in the same step, and the result reports that.
	//
	// It returns ErrNotLockOwner if the lock is free or held by another client, ErrVersionMismatch
	// if the caller holds it with a different token, and ErrLockNotFound if the lock is unknown. In
	// each case the grant has already ended, so there is no need to retry.
	Release(ctx context.Context, req *ReleaseRequest) (*ReleaseResult, error)

	// Renew extends the grant with the fencing token req.Version to req.NewTTL from now. It never
	// shortens a grant, so a late or duplicate renewal is harmless, and it never restores a lost
	// lock. It succeeds only after a quorum has written the renewal to disk.
	//
	// ErrNotLockOwner, ErrVersionMismatch and ErrLockNotFound mean that the lock is lost, and the
	// work must stop. After a manual recovery or a restore, all earlier grants get ErrNotLockOwner.
	// Renew can also return ErrInvalidTTL.
	Renew(ctx context.Context, req *RenewRequest) (*RenewResult, error)

	// GetLockInfo returns the state of one lock, or ErrLockNotFound. The read is linearizable: it
	// shows the lock at some moment during the call.
	GetLockInfo(ctx context.Context, req *GetLockInfoRequest) (*LockInfo, error)

	// GetLocks lists the locks that match a filter, ordered by LockID. If req.Limit is 0, it
	// fetches all pages. Each page is a linearizable read, but the list as a whole is not. A call
	// with StartAfter or After waits and retries when it is rate limited, unless
	// RetryPolicy.MaxRetries is 0.
	GetLocks(ctx context.Context, req *GetLocksRequest) (*GetLocksResult, error)

	// Close closes the client. It always returns nil, and later calls fail with ErrClientClosed. It
	// waits for the releases of Do that are not committed yet. It releases no other lock: those expire
	// after their TTL.
	//
	// An in-process client lets calls in flight continue until their contexts end. A remote client
	// fails them with ErrClientClosed, and also with ErrOutcomeUnknown if they may have been
	// applied. See Dial.
	Close() error
}

// AdminClient reports the status and health of members, for tools and dashboards. It is safe for
// concurrent use.
//
// A call that gets no response fails with [ErrUnavailable], [ErrTimeout] or [ErrClientClosed].
type AdminClient interface {
	// GetStatus returns the raft state, lock statistics and health of the member that handles the
	// call.
	GetStatus(ctx context.Context, req *GetStatusRequest) (*ClusterStatus, error)

	// Health reports whether the member that handles the call can serve requests. If it cannot, the
	// status is HealthStatusNotServing, and the error wraps ErrUnavailable.
	Health(ctx context.Context, req *HealthRequest) (*HealthStatus, error)

	// GetBackoffAdvice returns the suggested backoff for retrying a held lock. It also works for a
	// lock that was never acquired.
	GetBackoffAdvice(ctx context.Context, req *BackoffAdviceRequest) (*BackoffAdvice, error)

	// Close closes the client. It always returns nil. See RaftLockClient.
	Close() error
}

// AdvancedClient gives direct access to wait queues, and to the client's own state. Most programs
// should use Acquire with Wait instead.
//
// It is safe for concurrent use. Methods that take a context can return the errors listed at
// [RaftLockClient].
type AdvancedClient interface {
	// EnqueueWaiter adds req.ClientID to a lock's queue, without a RequestID, and returns its queue
	// position immediately. If the lock is free, it is granted at once, and the result has Enqueued
	// set and Position 0. Otherwise it is granted when the caller's turn comes. Either way, it has
	// the cluster's default TTL. To obtain the fencing token, call Acquire with the same ClientID
	// and no RequestID. Calling EnqueueWaiter again updates the timeout and priority.
	//
	// If an Acquire with the same ClientID and no RequestID is already waiting, both calls share
	// one queue entry. The entry keeps the TTL of the Acquire, and takes the new timeout and
	// priority, so the Acquire can time out early.
	//
	// A remote client retries a request that gets no response. The original request can still reach
	// the cluster after the retry succeeded, and queue the caller again, even after CancelWait.
	//
	// It returns ErrLockHeld if the caller already holds the lock, and ErrWaitQueueFull if the
	// queue is full.
	EnqueueWaiter(ctx context.Context, req *EnqueueWaiterRequest) (*EnqueueResult, error)

	// CancelWait removes the caller from a lock's queue. All calls that share that queue entry fail
	// with ErrNotWaiting. If req.RequestID is set, CancelWait withdraws only that Acquire, and
	// succeeds even if it is not waiting. An Acquire without a RequestID that is disconnected at
	// that moment can queue again.
	//
	// With a remote client, an abandoned attempt can arrive after the call has succeeded, and
	// cancel a later wait. To prevent that, give each wait its own Version, and pass it here.
	//
	// It returns ErrNotWaiting if the caller is not queued, and ErrVersionMismatch if it is queued
	// with a different Version.
	CancelWait(ctx context.Context, req *CancelWaitRequest) (*CancelWaitResult, error)

	// GetLeaderAddress returns the last known client address of the leader, or "" if it is unknown.
	// It does not block.
	GetLeaderAddress() string

	// IsConnected reports whether a call could be sent now. It does not block.
	IsConnected() bool

	// SetRetryPolicy replaces the retry policy for calls that begin after it.
	// The policy is copied.
	SetRetryPolicy(policy RetryPolicy)

	// GetMetrics returns the client's metrics. It returns nil if Config.EnableMetrics is false, and
	// for a client that calls its member in process.
	GetMetrics() Metrics

	// Close closes the client. It always returns nil. See RaftLockClient.
	Close() error
}

// Client combines the three client interfaces. Functions that take a client should accept the
// smallest interface that they need. Functions that create one should return a Client.
type Client interface {
	RaftLockClient
	AdminClient
	AdvancedClient
}
