package failure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// Outcome is what is known about the command of a failed call.
type Outcome uint8

const (
	// OutcomeRefused means that the table has refused the command. The code says why.
	OutcomeRefused Outcome = iota
	// OutcomeNotProposed means that the command has not reached the log, and never will.
	OutcomeNotProposed
	// OutcomeNotAcquired means that a wait has timed out in the table, or has met a limit there.
	OutcomeNotAcquired
	// OutcomeUnknown means that the command may have been applied, or may still be.
	OutcomeUnknown
)

// DetailOutcome is the key under which the wire and the public errors have the outcome.
const DetailOutcome = "outcome"

var outcomeNames = [...]string{"", "not_proposed", "not_acquired", "unknown"}

// String is the value of DetailOutcome.
func (o Outcome) String() string { return outcomeNames[o] }

// Details returns new public details that tell only the outcome.
func (o Outcome) Details() map[string]string { return map[string]string{DetailOutcome: o.String()} }

// OutcomeIn reads the outcome from public details. One that this build does not know is unknown.
func OutcomeIn(details map[string]string) Outcome {
	if i := slices.Index(outcomeNames[:], details[DetailOutcome]); i >= 0 {
		return Outcome(i)
	}
	return OutcomeUnknown
}

// Failure is why an attempt, or a whole call, has no result. Calls may share one, so its
// methods return copies.
type Failure struct {
	Code    pb.ErrorCode
	Outcome Outcome
	Message string
	Details map[string]string // the keys are API

	// Again tells a forwarding member that another member may propose the call.
	Again bool
	// Interrupted says that the call stood in a queue when it lost its leader or its
	// connection. It keeps its place for a while, and a retry claims it.
	Interrupted bool

	// The fields below do not travel between members.

	Final        bool   // the cluster has decided, and no retry could change that
	Sent         bool   // a member may have received the attempt
	Answered     bool   // a member has sent it, or the failure of another endpoint in the same round
	Arrived      bool   // it has reached the table, so it cannot overtake its retry
	Closed       bool   // the member in this process is closed
	ClientClosed bool   // the client is closed
	Reason       string // what the caller's error says beside the code
	Err          error  // replaces the code's error, if the failure was made from an error
	Cause        error  // is added to the error; usually that of the caller's context
}

// New returns a failure whose Details may be added to.
func New(code pb.ErrorCode, outcome Outcome, format string, args ...any) *Failure {
	return &Failure{Code: code, Outcome: outcome, Message: fmt.Sprintf(format, args...), Details: map[string]string{}}
}

// detailExplained marks the failures of Explained between members. Callers do not see it.
const detailExplained = "explained"

// Explained is New for a failure whose message is part of the caller's error, also at another member.
func Explained(code pb.ErrorCode, outcome Outcome, format string, args ...any) *Failure {
	f := New(code, outcome, format, args...)
	f.Reason, f.Details[detailExplained] = f.Message, "true"
	return f
}

// FromError returns the failure behind the fields of a public error.
func FromError(code pb.ErrorCode, details map[string]string, err error) *Failure {
	f := &Failure{Code: code, Err: err}
	f.SetPublicDetails(details)
	return f
}

// PublicDetails returns a copy of the details that includes the outcome.
func (f *Failure) PublicDetails() map[string]string {
	if f.Outcome == OutcomeRefused {
		return maps.Clone(f.Details)
	}
	details := f.Outcome.Details()
	maps.Copy(details, f.Details)
	return details
}

// SetPublicDetails is the inverse of PublicDetails, for a failure that is not shared yet.
func (f *Failure) SetPublicDetails(details map[string]string) {
	f.Outcome, f.Details = OutcomeIn(details), make(map[string]string, len(details))
	maps.Copy(f.Details, details)
	delete(f.Details, DetailOutcome)
}

// IsRefusal reports whether the lock table refuses calls with this code.
func IsRefusal(code pb.ErrorCode) bool {
	switch code {
	case pb.ErrorCode_LOCK_HELD, pb.ErrorCode_LOCK_NOT_HELD, pb.ErrorCode_NOT_LOCK_OWNER, pb.ErrorCode_VERSION_MISMATCH,
		pb.ErrorCode_LOCK_NOT_FOUND, pb.ErrorCode_INVALID_TTL, pb.ErrorCode_WAIT_QUEUE_FULL, pb.ErrorCode_NOT_WAITING:
		return true
	}
	return false
}

// The failures of calls that no client sends.
var (
	ClientClosed = &Failure{Code: pb.ErrorCode_UNAVAILABLE, Outcome: OutcomeNotProposed, ClientClosed: true}
	NilRequest   = New(pb.ErrorCode_INVALID_ARGUMENT, OutcomeNotProposed, "request is nil")
	// Withdrawn refuses an Acquire while an earlier one with its RequestID is being withdrawn.
	Withdrawn = &Failure{Code: pb.ErrorCode_NOT_WAITING, Final: true}
)

// StillUnknown is f for a call of which an earlier attempt may have been applied.
func (f *Failure) StillUnknown() *Failure {
	unknown := *f
	unknown.Outcome = OutcomeUnknown
	if f.Code != pb.ErrorCode_NO_LEADER && f.Code != pb.ErrorCode_NOT_LEADER {
		return &unknown
	}
	// These two codes, and their error, would say that nothing was proposed.
	unknown.Code = pb.ErrorCode_UNAVAILABLE
	if f.Err != nil {
		unknown.Err, unknown.Reason, unknown.Cause = nil, f.Err.Error(), ContextErrorIn(f.Err)
	}
	return &unknown
}

// CausedBy is f with a cause, unless that is nil.
func (f *Failure) CausedBy(cause error) *Failure {
	if cause == nil {
		return f
	}
	caused := *f
	caused.Cause = cause
	return &caused
}

// EndedBy is the failure of a call whose context ended.
func EndedBy(err error, outcome Outcome) *Failure {
	if errors.Is(err, context.DeadlineExceeded) {
		return New(pb.ErrorCode_TIMEOUT, outcome, "the deadline of the call has passed").CausedBy(err)
	}
	return New(pb.ErrorCode_UNAVAILABLE, outcome, "the call was cancelled").CausedBy(err)
}

// DetailOverload is the key of the detail that marks an acquire which a gate has shed.
const DetailOverload = "overload"

// Thousands of calls a second may end with these, so clients word their errors only once.
var (
	shedAtDeadline  = unadmitted(context.DeadlineExceeded, true)
	stuckAtDeadline = unadmitted(context.DeadlineExceeded, false)
)

// Unadmitted is the failure of an acquire that has got no place at a gate. ended is the error of its
// context, or nil if its time is up.
func Unadmitted(ended error, overloaded bool) *Failure {
	switch {
	case !errors.Is(ended, context.DeadlineExceeded):
		return unadmitted(ended, overloaded)
	case overloaded:
		return shedAtDeadline
	}
	return stuckAtDeadline
}

func unadmitted(ended error, overloaded bool) *Failure {
	f := &Failure{Code: pb.ErrorCode_TIMEOUT, Outcome: OutcomeNotProposed, Cause: ended}
	if errors.Is(ended, context.Canceled) {
		f.Code = pb.ErrorCode_UNAVAILABLE
	}
	if overloaded {
		f.Details = map[string]string{DetailOverload: "shed"}
	} else {
		f.Reason = "the cluster has not answered the calls before this one"
	}
	return f
}

// IsShed reports whether a gate has shed the call because of an overload. f may be nil.
func (f *Failure) IsShed() bool { return f != nil && f.Details[DetailOverload] != "" }

// Because is f with a reason for the caller to read.
func (f *Failure) Because(why string) *Failure {
	told := *f
	told.Reason = why
	return &told
}

// AtClosing is f from a member that is about to end: when its streams break
// first, a call seems to have lost its leader.
func (f *Failure) AtClosing() *Failure {
	if f.Code != pb.ErrorCode_UNAVAILABLE && f.Code != pb.ErrorCode_NO_LEADER {
		return f
	}
	closing := *f
	closing.Closed = true
	return &closing
}

// Faulty is the refusal of a request's field.
func Faulty(code pb.ErrorCode, fault *input.Fault) *Failure {
	if fault == nil {
		return nil
	}
	if fault.Field == "" {
		return NilRequest
	}
	f := New(code, OutcomeNotProposed, "%s", fault.Why)
	f.Details["field"], f.Details["value"] = fault.Field, fault.Value
	if fault.Max != "" {
		f.Details["min"], f.Details["max"] = fault.Min, fault.Max
	}
	return f
}

// ContextErrorIn returns the error of the context that has ended a call, or nil.
func ContextErrorIn(err error) error {
	for _, ended := range [...]error{context.DeadlineExceeded, context.Canceled} {
		if errors.Is(err, ended) {
			return ended
		}
	}
	return nil
}
