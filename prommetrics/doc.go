// Package prommetrics exports the metrics of members and clients to Prometheus.
// It is a separate package, so that programs which do not use Prometheus do not link it.
//
// For a member ([docs/reference/metrics.md] lists its metrics):
//
//	registry.MustRegister(prommetrics.NewMember(member), prommetrics.NewPrefixedGRPC(member))
//
// For the jobs of package schedule, and for package group:
//
//	registry.MustRegister(prommetrics.NewJobs(member.Client()), prommetrics.NewGroups(member.Client()))
//
// For a remote client:
//
//	c, err := client.NewAdvancedClient(cfg)
//	…
//	registry.MustRegister(prommetrics.New(c.GetMetrics()))
//
// A collector reads its values at each scrape. It has no goroutine and nothing to close, and it
// does not register itself. To put several clients or members into one registry, give each
// a label:
//
//	prometheus.WrapRegistererWith(prometheus.Labels{"client": "billing"}, registry).
//		MustRegister(prommetrics.New(c.GetMetrics()))
//
// # The metrics of a client
//
//	raftlock_client_calls_total{operation,result}      calls that ended; result is success or failure, refusals included
//	raftlock_client_retries_total{operation}           attempts after the first
//	raftlock_client_locks_lost_total                   holds that ended with client.ErrLockLost
//	raftlock_client_acquires_shed_total                acquires that were not sent because of an overload
//	raftlock_client_call_duration_seconds{operation}   a histogram of how long calls took
//	raftlock_client_call_seconds{operation}            a summary without quantiles: the count and total duration of calls
//	raftlock_client_call_seconds_max{operation}        the slowest call since the client was made, or was reset
//	raftlock_client_leader_redirects_total             calls that a member redirected to the leader
//	raftlock_client_connections                        open connections
//
// An operation is a method of the client, such as Acquire; one that was never
// called has no series. The time of an Acquire includes its wait in the queue.
//
// [docs/reference/metrics.md]: https://github.com/raftlock/raftlock/blob/main/docs/reference/metrics.md
package prommetrics
