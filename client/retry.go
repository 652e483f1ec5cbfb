package client

import (
	"math"
	"time"

	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// RetryPolicy says when and how often a client repeats a call that failed. One
// retry is one pass over all endpoints. A refusal by the cluster (the lock is
// held, the token is old, …) is final and never repeated, whatever the policy.
type RetryPolicy struct {
	// MaxRetries is how many times a call is repeated after its first attempt.
	// Default 3; 0 is none. If a wait is interrupted after 100 ms or more, its
	// retries do not count in the 2 s for which the cluster keeps its place.
	MaxRetries int

	// InitialBackoff is the pause before the first repeat. Default 100 ms.
	// A renewal may be repeated without a pause, because its TTL is running.
	InitialBackoff time.Duration

	// MaxBackoff is the longest pause. Default 5 s. A call that may stand in a
	// queue pauses 1 s at most, since the cluster keeps its place for 2 s.
	MaxBackoff time.Duration

	// BackoffMultiplier is by how much each pause is longer than the one
	// before. Default 2; below 1 the pauses shrink.
	BackoffMultiplier float64

	// JitterFactor is the share of each pause that is random, 0 to 1, so that
	// clients that failed together do not come back together. Default 0.1.
	JitterFactor float64

	// RetryableErrors are the codes that a call is repeated on. Default:
	// NO_LEADER, NOT_LEADER, UNAVAILABLE, TIMEOUT; none: no call is.
	RetryableErrors []pb.ErrorCode
}

// DefaultRetryPolicy returns the policy of a client that was given none: it
// bears with a change of the leader and with a member that is gone. The caller
// may change every part of it.
func DefaultRetryPolicy() RetryPolicy { return RetryPolicy(retry.DefaultPolicy()) }

// isZero reports whether nothing of the policy was written.
func (p *RetryPolicy) isZero() bool {
	return p.MaxRetries == 0 && p.InitialBackoff == 0 && p.MaxBackoff == 0 &&
		p.BackoffMultiplier == 0 && p.JitterFactor == 0 && p.RetryableErrors == nil
}

// check hands each of the policy's fields, and whether it is in bounds, on.
func (p *RetryPolicy) check(field func(ok bool, name string, value any, message string)) {
	field(p.MaxRetries >= 0, "RetryPolicy.MaxRetries", p.MaxRetries, "must not be negative")
	field(p.InitialBackoff >= 0, "RetryPolicy.InitialBackoff", p.InitialBackoff, "must not be negative")
	field(p.MaxBackoff >= 0, "RetryPolicy.MaxBackoff", p.MaxBackoff, "must not be negative")
	field(p.BackoffMultiplier >= 0 && !math.IsInf(p.BackoffMultiplier, 1), "RetryPolicy.BackoffMultiplier", p.BackoffMultiplier, "must be a number that is not negative")
	field(p.JitterFactor >= 0 && p.JitterFactor <= 1, "RetryPolicy.JitterFactor", p.JitterFactor, "must be between 0 and 1")
}
