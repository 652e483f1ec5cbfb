package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/pb"
)

var publicErrors = failure.API[*ClientError, *ValidationError]{
	NewError: NewClientError, NewInvalid: NewValidationError, FromCode: ErrorFromCode, Closed: ErrClientClosed, Unknown: ErrOutcomeUnknown,
	Overloaded: ErrOverloaded,
}

// refusalOf returns the detail for the result of an operation, and its error. Both are nil without a failure.
func refusalOf(op string, f *failure.Failure) (*ErrorDetail, error) {
	if f == nil {
		return nil, nil
	}
	err := publicErrors.Of(op, f)
	detail := &ErrorDetail{Code: f.Code, Message: err.Err.Error(), Details: err.Details}
	if f.Final && f.Sent && f.Message != "" {
		detail.Message = f.Message // a member's own words
	}
	return detail, err
}

// Holds call through users' wrappers, so they can judge a failure only by its public error.

func outcomeOf(err error) failure.Outcome { return failure.OutcomeIn(detailsOf(err)) }

func detailsOf(err error) map[string]string {
	if e, ok := errors.AsType[*ClientError](err); ok {
		return e.Details
	}
	return nil
}

// reasonOf is an error without the name of the call and its codes.
func reasonOf(err error) string {
	if e, ok := errors.AsType[*ClientError](err); ok && e.Err != nil {
		return e.Err.Error()
	}
	return err.Error()
}

// isTransient reports whether a cluster that failed so may answer a little later.
func isTransient(err error) bool {
	return !isPermanent(err) && (errors.Is(err, ErrLeaderUnavailable) || errors.Is(err, ErrUnavailable))
}

// isPermanent reports whether the same call would fail in the same way again.
func isPermanent(err error) bool {
	return errors.Is(err, ErrClientClosed) || errors.Is(err, ErrInvalidArgument) || errors.Is(err, ErrInvalidTTL) ||
		errors.Is(err, ErrPermissionDenied) || errors.Is(err, ErrClusterReplaced)
}

// gaveUp reports whether a call has timed out without an answer.
func gaveUp(err error) bool {
	return errors.Is(err, ErrTimeout) && errors.Is(err, ErrOutcomeUnknown)
}

// timedOut reports whether an Acquire has timed out without an answer. Any other ErrTimeout
// ends the wait.
func timedOut(err error) bool {
	unsent := outcomeOf(err) == failure.OutcomeNotProposed
	return gaveUp(err) || errors.Is(err, ErrTimeout) && unsent
}

// wasCancelled reports whether some context has ended a call.
func wasCancelled(err error) bool { return failure.ContextErrorIn(err) != nil }

// hasExpired reports whether a grant has expired, and another may last.
func hasExpired(err error) bool { return errors.Is(err, errExpired) && !isPermanent(err) }

// missedGrant reports whether a grant came and went while its answers were lost. The table
// refuses its RequestID from then on, so a wait needs a new one.
func missedGrant(err error) bool { return errors.Is(err, ErrNotWaiting) }

// waitIsOver reports whether the cluster has answered that a wait has timed out.
func waitIsOver(err error) bool {
	return errors.Is(err, ErrTimeout) && outcomeOf(err) == failure.OutcomeNotAcquired
}

// endedUnsent reports whether the deadline of ctx has ended a call that has changed nothing.
func endedUnsent(ctx context.Context, err error) bool {
	e, ok := errors.AsType[*ClientError](err)
	return ok && e.Code == pb.ErrorCode_TIMEOUT && failure.OutcomeIn(e.Details) == failure.OutcomeNotProposed && wasEndedBy(ctx, err)
}

// isPaused reports whether a recovered cluster has refused a call. An earlier attempt may have
// had an unknown outcome, but no wait survives a recovery.
func isPaused(err error) bool { return detailsOf(err)["recovery"] != "" }

// precedesTakeover reports whether a call has failed in an instance that counts down to a takeover.
func precedesTakeover(err error) bool { return detailsOf(err)[failure.DetailTakeover] != "" }

// stillUnknown is the error of a call after one that may have left a grant. A client in process
// tells only of the later call, and may say that nothing was proposed.
func stillUnknown(err error) error {
	e, ok := errors.AsType[*ClientError](err)
	if !ok || outcomeOf(e) != failure.OutcomeNotProposed {
		return err
	}
	f := failure.FromError(e.Code, e.Details, e.Err)
	if errors.Is(e, ErrLeaderUnavailable) { // under any code, it says that nothing was proposed; only its text may stay
		f.Err, f.Reason, f.Cause = nil, reasonOf(e), failure.ContextErrorIn(e)
	}
	return publicErrors.Of(e.Op, f.StillUnknown())
}

// isRefusal reports whether a Renew or Release was refused because the grant
// that it named is over.
func isRefusal(err error) bool {
	return errors.Is(err, ErrNotLockOwner) || errors.Is(err, ErrVersionMismatch) || errors.Is(err, ErrLockNotFound)
}

// endedError is the error of a call that did nothing because ctx ended.
func endedError(op string, ctx context.Context) *ClientError {
	return publicErrors.Of(op, failure.EndedBy(ctx.Err(), failure.OutcomeRefused)) // its details name no outcome
}

// badArgument is the error of an argument that nothing was sent with.
func badArgument(op, field string, value any, message string) error {
	why, code := ErrInvalidArgument, pb.ErrorCode_INVALID_ARGUMENT
	if field == "ttl" {
		why, code = ErrInvalidTTL, pb.ErrorCode_INVALID_TTL
	}
	fault := NewValidationError(field, value, message)
	return NewClientError(op, fmt.Errorf("%w: %w", why, fault), code, map[string]string{"field": field, "outcome": "not_proposed"})
}

// wasEndedBy reports whether ctx ended the call that failed with err. The client withdraws
// such a call itself. ctx alone cannot tell: it may have ended just after the call.
func wasEndedBy(ctx context.Context, err error) bool {
	return ctx.Err() != nil && errors.Is(err, ctx.Err())
}

// refusalOr is the error of an Acquire that was not granted. A client that has
// none to tell breaks its contract, and gets one.
func refusalOr(err error, res *AcquireResult) error {
	switch {
	case err != nil:
		return err
	case res != nil && res.Error != nil:
		return NewClientError("Acquire", ErrorFromCode(res.Error.Code), res.Error.Code, res.Error.Details)
	case res != nil && res.Acquired: // without the token it is of no use
		return NewClientError("Acquire", fmt.Errorf("%w: the response contains no lock: %w", ErrUnavailable, ErrOutcomeUnknown), pb.ErrorCode_UNAVAILABLE, nil)
	}
	return NewClientError("Acquire", ErrLockHeld, pb.ErrorCode_LOCK_HELD, nil)
}

// longestAllowed is the longest wait that a cluster allows which refused one for
// being longer.
func longestAllowed(err error) (time.Duration, bool) {
	e, ok := errors.AsType[*ClientError](err)
	if !ok || e.Code != pb.ErrorCode_INVALID_ARGUMENT || e.Details["field"] != "wait_timeout" {
		return 0, false
	}
	longest, parseErr := time.ParseDuration(e.Details["max"])
	return longest, parseErr == nil && longest > 0
}

// withoutCancel is for a call that the end of a lock, or a timeout of ours, may have ended. A caller
// would take a context's error for its own. So of such an error, only an unknown outcome is kept.
func withoutCancel(err error) error {
	switch {
	case !wasCancelled(err):
		return err
	case errors.Is(err, ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", ErrUnavailable, ErrOutcomeUnknown)
	}
	return nil
}

// unlessDone is the error of a Renew or Release. An answer that neither succeeds nor says why
// breaks the client's contract, and is an error.
func unlessDone(op string, done bool, why *ErrorDetail, err error) error {
	switch {
	case err != nil || done:
		return err
	case why == nil:
		return NewClientError(op, ErrUnavailable, pb.ErrorCode_ERROR_CODE_UNSPECIFIED, nil)
	}
	return NewClientError(op, ErrorFromCode(why.Code), why.Code, why.Details)
}
