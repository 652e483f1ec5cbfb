package failure

import (
	"time"

	"github.com/raftlock/raftlock/pb"
)

// ended is the failure of a call to a member that is closed.
func ended(outcome Outcome, message string) *Failure {
	f := New(pb.ErrorCode_UNAVAILABLE, outcome, "%s", message)
	f.Closed = true
	return f
}

const diskHangs = "the disk of this member does not answer: ask another member"

// The failures that do not depend on the call. They are shared, and never changed.
var (
	NoLeader     = New(pb.ErrorCode_NO_LEADER, OutcomeNotProposed, "no leader is known")
	NotProposed  = New(pb.ErrorCode_UNAVAILABLE, OutcomeNotProposed, "the leader did not propose the call in time")
	Overloaded   = New(pb.ErrorCode_RATE_LIMITED, OutcomeNotProposed, "too many calls are under way (Limits.Pending, --max-pending or --memory)")
	TimedOut     = New(pb.ErrorCode_TIMEOUT, OutcomeUnknown, "no answer within the request time-out")
	ReadTimedOut = New(pb.ErrorCode_TIMEOUT, OutcomeNotProposed, "no answer within the request time-out")
	LeaderLost   = New(pb.ErrorCode_UNAVAILABLE, OutcomeUnknown, "the leader was lost before it answered")
	WorkUnsaved  = Explained(pb.ErrorCode_UNAVAILABLE, OutcomeUnknown, "the arbiter has not stored the record in time")
	AskerRemoved = New(pb.ErrorCode_UNAVAILABLE, OutcomeUnknown, "this member was removed from the cluster during the call")
	DiskHangs    = New(pb.ErrorCode_UNAVAILABLE, OutcomeNotProposed, diskHangs).Because(diskHangs)
	MemberClosed = ended(OutcomeUnknown, "the member was closed before the call was answered")
	MemberGone   = ended(OutcomeNotProposed, "the member is closed")

	Elsewhere = &Failure{
		Code: pb.ErrorCode_NOT_LEADER, Message: "not the leader", Again: true,
		Outcome: OutcomeNotProposed,
	}
	WaitInterrupted = &Failure{
		Code: pb.ErrorCode_UNAVAILABLE, Message: "the leader was lost during the wait", Interrupted: true,
		Outcome: OutcomeUnknown,
	}
)

// DetailRecovery is the key of the detail that says how long Paused lasts.
const DetailRecovery = "recovery"

// Paused is the refusal of a new grant by a cluster that was recovered.
func Paused(left time.Duration) *Failure {
	left = (left + time.Second - 1).Truncate(time.Second)
	f := Explained(pb.ErrorCode_UNAVAILABLE, OutcomeNotProposed, "the cluster was recovered or is new, and grants nothing for another %v", left)
	f.Details[DetailRecovery] = left.String()
	return f
}

// PauseNote is what the status says about that pause.
func PauseNote(left time.Duration) string {
	return Paused(left).Message + ", because an earlier cluster may have granted any lock with a TTL that lasts until then"
}

// DetailRecovered marks the refusal to renew a grant from before a recovery. The grant keeps the end that it had.
const DetailRecovered = "granted_before_recovery"

// DetailRecordedTTL is the key of the detail that has the longest TTL in UnrecordedTTL.
const DetailRecordedTTL = "recorded_ttl"

// UnrecordedTTL refuses a call whose TTL is longer than the arbiter knows of.
func UnrecordedTTL(recorded time.Duration) *Failure {
	f := Explained(pb.ErrorCode_UNAVAILABLE, OutcomeNotProposed, "the arbiter is unavailable, and must record a TTL above %v before its first use", recorded)
	f.Details[DetailRecordedTTL] = recorded.String()
	return f
}

// NoRoomForWork refuses work whose record would not fit into an arbiter that takes so many bytes.
func NoRoomForWork(limit int) *Failure {
	return Explained(pb.ErrorCode_RATE_LIMITED, OutcomeRefused, "the arbiter has no room for more records of jobs and of Once: "+
		"its limit is %d KiB, compressed; use shorter periods, fewer jobs, or a SQL arbiter, which has no such limit", limit>>10)
}

// PublicArbiter refuses Once, whose name would stand in a record that anybody may read.
var PublicArbiter = Explained(pb.ErrorCode_PERMISSION_DENIED, OutcomeRefused, "anybody may read the arbiter's record, which would show the names of Once: "+
	"deny anonymous reads of the arbiter's key in the bucket's policy, and then restart the instances")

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
	return RefusedChange(ChangeRenewed, pb.ErrorCode_UNAVAILABLE, "member %q was replaced or added again in the meantime, and is still a member", name).StillUnknown()
}

// PlaceGone ends a replacement whose name has no place any more. A removal may have come
// first. Or the replacement was made, and the new place was removed.
func PlaceGone(name string) *Failure {
	return RefusedChange(ChangeGone, pb.ErrorCode_UNAVAILABLE, "member %q was removed in the meantime, and is no longer a member", name).StillUnknown()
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

// SameAs reports whether f is one of the shared failures, or a copy from another member. Their
// texts are part of the format: nothing else tells them apart there.
func (f *Failure) SameAs(shared *Failure) bool {
	return f.Code == shared.Code && f.Message == shared.Message
}
