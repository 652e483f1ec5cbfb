// Package prommetrics exports the metrics of members and clients to Prometheus.
// It is a separate package, so that programs which do not use Prometheus do not link it.
//
// For a member:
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
// The manual lists [all metrics].
//
// [all metrics]: https://github.com/raftlock/raftlock/blob/main/docs/reference/metrics.md
package prommetrics
