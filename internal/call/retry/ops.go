package retry

import (
	"strconv"

	"github.com/raftlock/raftlock/internal/call/failure"
	"github.com/raftlock/raftlock/internal/call/input"
	"github.com/raftlock/raftlock/pb"
)

// Op is the method of a call, as errors and metrics name it.
type Op string

// These operations change the lock table. All others are reads.
const (
	Acquire       Op = "Acquire"
	Release       Op = "Release"
	Renew         Op = "Renew"
	EnqueueWaiter Op = "EnqueueWaiter"
	CancelWait    Op = "CancelWait"
)

// IsRead reports whether the operation changes nothing, so that its outcome is never unknown.
func (op Op) IsRead() bool {
	return op != Acquire && op != Release && op != Renew && op != EnqueueWaiter && op != CancelWait
}

// Settle returns what a failure means for the call, after all earlier attempts. It is nil if the
// failure shows that one of those has succeeded.
func (c *Call) Settle(f *failure.Failure) *failure.Failure {
	switch {
	case !c.Unsure || f.Outcome == failure.OutcomeUnknown:
		return f
	case f.Final && c.provesSuccess(f):
		return nil
	case f.Outcome == failure.OutcomeNotProposed, c.Unnamed && !c.allArrived && c.mayDiffer(f.Code):
		return f.StillUnknown()
	}
	return f
}

// provesSuccess reports whether a refusal is the one that follows on a successful attempt.
func (c *Call) provesSuccess(f *failure.Failure) bool {
	owner := f.Details["owner_id"]
	switch f.Code {
	case pb.ErrorCode_LOCK_NOT_FOUND, pb.ErrorCode_LOCK_NOT_HELD, pb.ErrorCode_NOT_LOCK_OWNER, pb.ErrorCode_VERSION_MISMATCH:
		// With the same token, the grant stands, and is another client's.
		return c.Op == Release && f.Details["version"] != strconv.FormatInt(c.Version, 10)
	case pb.ErrorCode_LOCK_HELD:
		return c.Op == EnqueueWaiter && (owner == c.ClientID || input.WithoutIdentity(owner) == c.ClientID)
	case pb.ErrorCode_NOT_WAITING: // a member names the owner only if the waiter has got the lock
		return c.Op == CancelWait && owner == ""
	}
	return false
}

// mayDiffer reports whether another attempt may get another answer than this refusal.
func (c *Call) mayDiffer(code pb.ErrorCode) bool {
	switch code {
	case pb.ErrorCode_LOCK_HELD, pb.ErrorCode_WAIT_QUEUE_FULL, pb.ErrorCode_VERSION_MISMATCH, pb.ErrorCode_TIMEOUT, pb.ErrorCode_RATE_LIMITED:
		return true
	}
	return c.Wait > 0 && code == pb.ErrorCode_NOT_WAITING
}
