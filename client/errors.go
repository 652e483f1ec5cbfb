package client

import (
	"errors"
	"fmt"

	"github.com/raftlock/raftlock/internal/call/callctx"
	"github.com/raftlock/raftlock/internal/call/grpcclient"
	"github.com/raftlock/raftlock/pb"
)

// Errors returned by this package. They are wrapped, so test for them with errors.Is.
var (
	// ErrLockHeld is returned by Acquire without Wait if another caller holds the lock, and by
	// EnqueueWaiter if the caller itself holds it. Nothing was changed. Retry after the
	// BackoffAdvice, or wait in the queue. Hold and Do return it together with ErrTimeout if their
	// wait for a held lock times out.
	//
	// If an earlier attempt of an Acquire without a RequestID got no response, a Dial or
	// testcluster client adds ErrOutcomeUnknown, because that attempt may still get the lock.
	ErrLockHeld = errors.New("lock is already held by another client")

	// ErrNotLockOwner is returned by Release and Renew if the lock is free or held by another
	// client. The grant has ended, so stop the work that it protected. Do not retry.
	ErrNotLockOwner = errors.New("client does not own the lock")

	// ErrVersionMismatch is returned by Release and Renew if the caller holds the lock with a
	// different fencing token. The requested grant has ended. CancelWait returns it if the caller
	// is queued with a different Version. Do not retry.
	ErrVersionMismatch = errors.New("lock version mismatch")

	// ErrLockNotFound is returned by Release, Renew and GetLockInfo if the lock was never acquired,
	// or has been free for so long that the cluster has dropped it. Do not retry.
	ErrLockNotFound = errors.New("lock not found")

	// ErrInvalidTTL is returned by Acquire and Renew if the TTL is outside the cluster's limits,
	// which are in ClientError.Details. Nothing was changed.
	ErrInvalidTTL = errors.New("invalid TTL value")

	// ErrWaitQueueFull is returned by Acquire with Wait and by EnqueueWaiter if the lock's queue is
	// full, or too many calls share one queue entry. It is safe to retry after a backoff. If the
	// error also wraps ErrOutcomeUnknown, an earlier attempt may still be queued.
	ErrWaitQueueFull = errors.New("wait queue is full")

	// ErrNotWaiting is returned by CancelWait if the caller is not queued. Acquire returns it if
	// its wait was cancelled, or if the lock was granted while the client was disconnected, and the
	// client did not reconnect in time. The call has left no waiter or grant behind, unless the
	// error also wraps ErrOutcomeUnknown; see ErrLockHeld.
	ErrNotWaiting = errors.New("client is not waiting in the queue")

	// ErrTimeout is returned by Acquire if WaitTimeout passes without a grant, and by any call that
	// times out during an attempt. If the error also wraps ErrOutcomeUnknown, the request may have
	// been applied.
	//
	// A call that times out between two attempts returns the error of the last attempt. To test for
	// your own deadline, use context.DeadlineExceeded.
	ErrTimeout = errors.New("operation timed out")

	// ErrOverloaded is returned by an Acquire that timed out or was cancelled while load shedding
	// held it back. The error also wraps that reason, such as ErrTimeout and
	// context.DeadlineExceeded. The attempt changed nothing. Retry after a backoff.
	ErrOverloaded = errors.New("the cluster is overloaded")

	// ErrLeaderUnavailable is returned if the cluster had no leader for the duration of the call.
	// The request was not applied, so it is safe to retry.
	ErrLeaderUnavailable = errors.New("no leader available")

	// ErrInvalidArgument is returned if a field is invalid. A *ValidationError or
	// ClientError.Details names the field. Nothing was changed, and the same request will fail
	// again.
	ErrInvalidArgument = errors.New("invalid argument")

	// ErrUnavailable is returned if no member is reachable or able to serve. If the error also
	// wraps ErrOutcomeUnknown, the request may have been applied. Otherwise it is safe to retry.
	ErrUnavailable = errors.New("service unavailable")

	// ErrClusterReplaced is returned, together with ErrUnavailable, by a client from Dial whose
	// endpoints have all belonged to one other cluster for a minute. The original cluster and its
	// locks are gone. Do not retry: call Dial again, or restart the program.
	ErrClusterReplaced = grpcclient.ErrClusterReplaced

	// ErrRateLimit is returned if the cluster has reached one of its limits. The call changed
	// nothing. Retry after a backoff.
	ErrRateLimit = errors.New("request rate limited")

	// ErrPermissionDenied is returned if the member's policy does not allow the call. Nothing was
	// granted, and retries fail until the policy changes. If a waiter loses its permission, the
	// error also wraps ErrOutcomeUnknown, because it keeps its queue position for 2 s.
	ErrPermissionDenied = errors.New("permission denied")

	// ErrClientClosed is returned after Close by a client, and by handles and other objects that
	// use it. For calls that were in flight, the error may also wrap ErrOutcomeUnknown.
	ErrClientClosed = errors.New("client is closed")

	// ErrLockLost means that a hold ended without a release, for example because it could not be
	// renewed before it expired. Stop the work, because another caller may get the lock.
	ErrLockLost = callctx.ErrLockLost

	// ErrMaxHold means that a lock was held for as long as WithMaxHold allows. The error also wraps
	// ErrLockLost.
	ErrMaxHold = errors.New("it was held for the longest time allowed")

	// ErrOutcomeUnknown is returned, together with ErrTimeout or ErrUnavailable, if a request was
	// sent but no response arrived. The cluster may have applied the request, or may still apply
	// it.
	//
	// To find out, retry with the same RequestID or Version, which is safe. For an Acquire, also
	// set Attempt to 2. The exception is an Acquire whose context has ended. It is withdrawn, and
	// needs a new RequestID, because the old one is rejected with ErrNotWaiting.
	ErrOutcomeUnknown = errors.New("outcome unknown: the call may have been applied")
)

// errorOfCode is what each code means to a caller. Codes that are not in it
// become a codeError.
var errorOfCode = map[pb.ErrorCode]error{
	pb.ErrorCode_LOCK_HELD:        ErrLockHeld,
	pb.ErrorCode_LOCK_NOT_HELD:    ErrNotLockOwner,
	pb.ErrorCode_NOT_LOCK_OWNER:   ErrNotLockOwner,
	pb.ErrorCode_VERSION_MISMATCH: ErrVersionMismatch,
	pb.ErrorCode_LOCK_NOT_FOUND:   ErrLockNotFound,
	pb.ErrorCode_INVALID_TTL:      ErrInvalidTTL,
	pb.ErrorCode_WAIT_QUEUE_FULL:  ErrWaitQueueFull,
	pb.ErrorCode_NOT_WAITING:      ErrNotWaiting,
	pb.ErrorCode_NOT_LEADER:       ErrLeaderUnavailable,
	pb.ErrorCode_NO_LEADER:        ErrLeaderUnavailable,
	pb.ErrorCode_TIMEOUT:          ErrTimeout,
	pb.ErrorCode_RATE_LIMITED:     ErrRateLimit,
	pb.ErrorCode_UNAVAILABLE:      ErrUnavailable,
	pb.ErrorCode_INVALID_ARGUMENT: ErrInvalidArgument,

	pb.ErrorCode_PERMISSION_DENIED: ErrPermissionDenied,
}

// ErrorFromCode returns the error value for a protocol error code, or nil for OK. If a code has no
// exported error, because it is unset, internal or from a newer server, the result names the code.
// Results for the same code are equal, so errors.Is works for them too.
func ErrorFromCode(code pb.ErrorCode) error {
	if code == pb.ErrorCode_OK {
		return nil
	}
	if err, ok := errorOfCode[code]; ok {
		return err
	}
	return codeError(code)
}

// codeError is the error of a code that has none of its own.
type codeError pb.ErrorCode

func (e codeError) Error() string {
	return "error code " + pb.ErrorCode(e).String()
}

// ErrorDetail is the server's description of a rejected request, as included in results. To handle
// a failure, use the error that the call returns instead.
type ErrorDetail struct {
	// Code is the machine-readable error code.
	Code pb.ErrorCode

	// Message is a human-readable description.
	Message string

	// Details holds additional information. Its keys depend on Code.
	Details map[string]string
}

// ClientError records a failed call and its cause. It is not modified after it is created, so
// goroutines may share it.
type ClientError struct {
	// Op is the method that failed, such as "Acquire".
	Op string

	// Err is the cause. It wraps one or more errors of this package. For example, if the deadline
	// passes while a request is in flight, it wraps ErrOutcomeUnknown, ErrTimeout and the context's
	// error.
	Err error

	// Code is the error code from the server, or from the client for a local failure. It is
	// ERROR_CODE_UNSPECIFIED if no code applies.
	Code pb.ErrorCode

	// Details holds additional information from the server. The key "outcome" tells what happened
	// to the request: not_acquired, not_proposed (it never reached the raft log) or unknown.
	Details map[string]string
}

// NewClientError returns a [ClientError] with the given fields. It does not copy details.
func NewClientError(op string, err error, code pb.ErrorCode, details map[string]string) *ClientError {
	return &ClientError{Op: op, Err: err, Code: code, Details: details}
}

// Error returns the operation, the cause, the code, and any details sorted by key.
func (e *ClientError) Error() string {
	if len(e.Details) == 0 {
		return fmt.Sprintf("client %s failed: %v (code: %s)", e.Op, e.Err, e.Code)
	}
	return fmt.Sprintf("client %s failed: %v (code: %s, details: %v)", e.Op, e.Err, e.Code, e.Details)
}

// Is reports whether errors.Is(e.Err, target) is true.
func (e *ClientError) Is(target error) bool {
	return errors.Is(e.Err, target)
}

// Unwrap returns Err.
func (e *ClientError) Unwrap() error {
	return e.Err
}
