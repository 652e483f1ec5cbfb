package failure

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// Failure is why a call did not get a result of the table: it was refused
// before it was proposed, or its outcome is not known. It travels between
// members as it is.
type Failure struct {
	Code    pb.ErrorCode
	Message string
	Details map[string]string // the keys are API

	// again: this member did not propose the call and never will, but another
	// may. It is for the forwarding member only.
	Again bool
	// interrupted: the call stood in a queue when its leader was lost. It has
	// kept its place, and the same call, made again at once, claims it.
	Interrupted bool
	// closed: this member itself is closed. It never travels.
	Closed bool
	// Reason is what the caller's error says beside the code. It never travels.
	Reason string
}

// The keys and values of details that say how a call ended.
const (
	DetailOutcome      = "outcome"
	OutcomeNotAcquired = "not_acquired"
	OutcomeNotProposed = "not_proposed"
	OutcomeUnknown     = "unknown"
)

func (f *Failure) Outcome() string { return f.Details[DetailOutcome] }

func New(code pb.ErrorCode, outcome, format string, args ...any) *Failure {
	return &Failure{
		Code:    code,
		Message: fmt.Sprintf(format, args...),
		Details: map[string]string{DetailOutcome: outcome},
	}
}

// ended is the failure of a call to a member that is closed.
func ended(outcome, message string) *Failure {
	f := New(pb.ErrorCode_UNAVAILABLE, outcome, "%s", message)
	f.Closed = true
	return f
}

const diskHangs = "the disk of this member does not answer: ask another member"

// The failures that do not depend on the call. They are shared, and never changed.
var (
	NoLeader     = New(pb.ErrorCode_NO_LEADER, OutcomeNotProposed, "no leader is known")
	NotProposed  = New(pb.ErrorCode_UNAVAILABLE, OutcomeNotProposed, "the leader did not propose the call in time")
	Overloaded   = New(pb.ErrorCode_RATE_LIMITED, OutcomeNotProposed, "too many calls are under way")
	TimedOut     = New(pb.ErrorCode_TIMEOUT, OutcomeUnknown, "no answer within the request time-out")
	ReadTimedOut = New(pb.ErrorCode_TIMEOUT, OutcomeNotProposed, "no answer within the request time-out")
	LeaderLost   = New(pb.ErrorCode_UNAVAILABLE, OutcomeUnknown, "the leader was lost before it answered")
	AskerRemoved = New(pb.ErrorCode_UNAVAILABLE, OutcomeUnknown, "this member was removed from the cluster during the call")
	DiskHangs    = New(pb.ErrorCode_UNAVAILABLE, OutcomeNotProposed, diskHangs).Because(diskHangs)
	MemberClosed = ended(OutcomeUnknown, "the member was closed before the call was answered")
	MemberGone   = ended(OutcomeNotProposed, "the member is closed")

	Elsewhere = &Failure{
		Code: pb.ErrorCode_NOT_LEADER, Message: "not the leader", Again: true,
		Details: map[string]string{DetailOutcome: OutcomeNotProposed},
	}
	WaitInterrupted = &Failure{
		Code: pb.ErrorCode_UNAVAILABLE, Message: "the leader was lost during the wait", Interrupted: true,
		Details: map[string]string{DetailOutcome: OutcomeUnknown},
	}
)

// DetailUpgrade is the key of the detail that names the members in NeedsUpgrade.
const DetailUpgrade = "upgrade"

// NeedsUpgrade is the refusal of a share while members are older, or have not been met.
func NeedsUpgrade(members string) *Failure {
	f := New(pb.ErrorCode_UNAVAILABLE, OutcomeNotProposed, "shared locks need a newer build on all members; upgrade or start %s", members)
	f.Details[DetailUpgrade] = members
	return f
}

// Paused is the refusal of a new grant by a cluster that was recovered.
func Paused(left time.Duration) *Failure {
	left = (left + time.Second - 1).Truncate(time.Second)
	f := New(pb.ErrorCode_UNAVAILABLE, OutcomeNotProposed, "the cluster was recovered, and grants nothing for another %v", left)
	f.Details["recovery"] = left.String()
	return f
}

// EndedBy is the failure of a call whose context ended.
func EndedBy(err error, outcome string) *Failure {
	if errors.Is(err, context.DeadlineExceeded) {
		return New(pb.ErrorCode_TIMEOUT, outcome, "the deadline of the call has passed")
	}
	return New(pb.ErrorCode_UNAVAILABLE, outcome, "the call was cancelled")
}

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

// StillUnknown is f for a call of which an earlier attempt may have been
// applied. Its code says so too: NO_LEADER would mean that nothing was proposed.
func (f *Failure) StillUnknown() *Failure {
	unknown := *f
	if f.Code == pb.ErrorCode_NO_LEADER {
		unknown.Code = pb.ErrorCode_UNAVAILABLE
	}
	unknown.Details = maps.Clone(f.Details)
	unknown.Details[DetailOutcome] = OutcomeUnknown
	return &unknown
}

// Faulty is the refusal of a request's field.
func Faulty(code pb.ErrorCode, fault *input.Fault) *Failure {
	if fault == nil {
		return nil
	}
	f := New(code, OutcomeNotProposed, "%s", fault.Why)
	f.Details["field"], f.Details["value"] = fault.Field, fault.Value
	if fault.Max != "" {
		f.Details["min"], f.Details["max"] = fault.Min, fault.Max
	}
	return f
}

// Why a membership request is refused. It stands in the details, under DetailChange.
const (
	DetailChange = "change"

	ChangeExists  = "exists"
	ChangeUnknown = "unknown_member"
	ChangeTaken   = "taken"
	ChangeRefused = "refused"
	ChangeRenewed = "renewed"
	ChangeGone    = "gone"
)

// RefusedChange refuses a membership request.
func RefusedChange(why string, code pb.ErrorCode, format string, args ...any) *Failure {
	f := New(code, OutcomeNotProposed, format, args...)
	f.Details[DetailChange] = why
	return f
}

// PlaceRenewed ends a removal whose member is gone, while its name has a newer place. A
// replacement may have come first. Or the removal was made, and the name was added again.
func PlaceRenewed(name string) *Failure {
	return RefusedChange(ChangeRenewed, pb.ErrorCode_UNAVAILABLE, "member %q was replaced or added again meanwhile, and has a place", name).StillUnknown()
}

// PlaceGone ends a replacement whose name has no place any more. A removal may have come
// first. Or the replacement was made, and the new place was removed.
func PlaceGone(name string) *Failure {
	return RefusedChange(ChangeGone, pb.ErrorCode_UNAVAILABLE, "member %q was removed meanwhile, and has no place", name).StillUnknown()
}

// AdditionOvertaken ends an addition that must not be repeated, or whose repeat was refused.
// An earlier attempt may have made the place, and it was removed since.
func AdditionOvertaken(name, advice string) *Failure {
	return RefusedChange(ChangeRenewed, pb.ErrorCode_UNAVAILABLE, "member %q may have been added and removed meanwhile; %s", name, advice).StillUnknown()
}

// NoSuchMember refuses a membership request that names nobody.
func NoSuchMember(name string) *Failure {
	return RefusedChange(ChangeUnknown, pb.ErrorCode_INVALID_ARGUMENT, "there is no member %.80q", name)
}
