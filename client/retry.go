package client

import (
	"math"
	"time"

	"github.com/raftlock/raftlock/internal/call/retry"
	"github.com/raftlock/raftlock/pb"
)

// RetryPolicy controls how a client retries failed calls. One retry is one pass over all endpoints.
// A call that the cluster rejects, for example because the lock is held or the token is stale, is
// never retried.
//
// A policy with at least the default's RetryableErrors, MaxRetries and total backoff (700 ms) keeps all of
// the default's patience in an outage. With less, a call without [WithWait] fails when its retries are used up.
type RetryPolicy struct {
	// MaxRetries is the maximum number of retries after the first attempt. The default is 3, and 0
	// disables retries. If a wait is interrupted after 100 ms or more, the cluster keeps its queue
	// position for 2 s, and retries during that time do not count.
	MaxRetries int

	// InitialBackoff is the delay before the first retry. The default is 100 ms. Renewals may be
	// retried without a delay, because their lease is running out.
	InitialBackoff time.Duration

	// MaxBackoff is the maximum delay between retries. The default is 5 s. A call that may be
	// queued waits at most 1 s, because the cluster keeps its queue position for only 2 s.
	MaxBackoff time.Duration

	// BackoffMultiplier is the factor by which the delay grows after each retry. The default is 2.
	// A value below 1 shrinks the delay.
	BackoffMultiplier float64

	// JitterFactor is the fraction of each delay to randomize, from 0 to 1, so that clients do not
	// all retry at once. The default is 0.1.
	JitterFactor float64

	// RetryableErrors lists the error codes that cause a retry. The default is NO_LEADER,
	// NOT_LEADER, UNAVAILABLE and TIMEOUT. If it is empty, no call is retried.
	RetryableErrors []pb.ErrorCode
}

// DefaultRetryPolicy returns the default policy, which tolerates a leader change or a failed
// member. The caller may modify it.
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
