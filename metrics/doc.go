// Package metrics has the metrics of members and clients, as plain values. It
// depends on no monitoring system. For Prometheus, use package prommetrics:
//
//	registry.MustRegister(prommetrics.NewMember(member))
//
// For another system, read the values yourself:
//
//	m := member.Metrics(ctx)
//	gauge.Set(m.Locks.Held)
//
// Each value is a copy, and belongs to the caller. Counters start at zero when the
// member starts. [docs/reference/metrics.md] lists every metric.
//
// [docs/reference/metrics.md]: https://github.com/raftlock/raftlock/blob/main/docs/reference/metrics.md
package metrics
