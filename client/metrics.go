package client

import "time"

// Metrics holds the counters of one client. Operations are named after the client's methods, such
// as "Acquire". All values of an unknown operation are zero. Metrics is safe for concurrent use,
// and no method blocks for long.
type Metrics interface {
	// IncrSuccess counts a call that succeeded.
	IncrSuccess(operation string)

	// IncrFailure counts a call that failed or was rejected.
	IncrFailure(operation string)

	// IncrRetry counts one retry.
	IncrRetry(operation string)

	// IncrLeaderRedirect counts a call that was redirected to the leader.
	IncrLeaderRedirect()

	// ObserveLatency records the duration of a call, including its retries.
	ObserveLatency(operation string, d time.Duration)

	// SetConnectionCount records the number of open connections.
	SetConnectionCount(count int)

	// GetRequestCount returns the number of completed calls, successful or not.
	GetRequestCount(operation string) uint64

	// GetSuccessCount returns how many calls succeeded.
	GetSuccessCount(operation string) uint64

	// GetFailureCount returns how many calls failed or were rejected.
	GetFailureCount(operation string) uint64

	// GetRetryCount returns the number of retries.
	GetRetryCount(operation string) uint64

	// GetSuccessRate returns the fraction of calls that succeeded, from 0 to 1. It returns 0 if
	// there were no calls.
	GetSuccessRate(operation string) float64

	// GetAverageLatency returns how long a call took on average.
	GetAverageLatency(operation string) time.Duration

	// GetMaxLatency returns how long the slowest call took.
	GetMaxLatency(operation string) time.Duration

	// GetLeaderRedirectCount returns the number of calls that were redirected to the leader.
	GetLeaderRedirectCount() uint64

	// GetConnectionCount returns the number of open connections.
	GetConnectionCount() int

	// Reset sets all counters to zero. The connection count also reads as zero until it next
	// changes.
	Reset()

	// Snapshot returns a copy of all counts, taken at one moment.
	Snapshot() MetricsSnapshot
}

// MetricsSnapshot is a point-in-time copy of [Metrics]. The caller may modify it.
type MetricsSnapshot struct {
	// Operations holds the counts of each operation by its name.
	Operations map[string]OperationMetrics

	// LeaderRedirects is the number of calls that were redirected to the leader.
	LeaderRedirects uint64

	// Connections is the number of open connections.
	Connections int
}

// OperationMetrics are the counts of one operation.
type OperationMetrics struct {
	// Requests is the number of completed calls, successful or not.
	Requests uint64

	// Successes is the number of calls that succeeded.
	Successes uint64

	// Failures is the number of calls that failed or were rejected.
	Failures uint64

	// Retries is the number of retries.
	Retries uint64

	// Latency is the total duration of all calls. It saturates at the maximum Duration, about 292
	// years.
	Latency time.Duration

	// MaxLatency is the duration of the slowest call.
	MaxLatency time.Duration
}
