package prommetrics

import (
	"math"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/metrics"
)

// A Collector is a prometheus.Collector for the metrics of one client. It is safe for concurrent
// use. After the client is closed, it keeps reporting the last values.
type Collector struct {
	metrics client.Metrics

	calls, retries, latency, slowest, redirects, connections, durations, lost, shed *prometheus.Desc
}

var _ prometheus.Collector = (*Collector)(nil)

// New returns a collector for a client's metrics. If metrics is nil, as for a client that has none,
// the collector reports nothing.
func New(metrics client.Metrics) *Collector {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc(prometheus.BuildFQName("raftlock", "client", name), help, labels, nil)
	}
	return &Collector{
		metrics:     metrics,
		calls:       desc("calls_total", "Calls that ended, by result.", "operation", "result"),
		retries:     desc("retries_total", "Attempts that were repeats.", "operation"),
		latency:     desc("call_seconds", "How long calls took, over all their attempts and waits.", "operation"),
		slowest:     desc("call_seconds_max", "How long the slowest call took.", "operation"),
		redirects:   desc("leader_redirects_total", "Calls that a member sent on to the leader."),
		connections: desc("connections", "Connections that stand."),
		durations:   desc("call_duration_seconds", "How long calls took, including retries and the wait for the lock.", "operation"),
		lost:        desc("locks_lost_total", "Locks that ended while this client's holder still needed them."),
		shed:        desc("acquires_shed_total", "Acquires that this client did not send because the cluster was overloaded."),
	}
}

// Describe implements prometheus.Collector.
func (c *Collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.calls, c.retries, c.latency, c.slowest, c.redirects, c.connections, c.durations, c.lost, c.shed} {
		out <- d
	}
}

// Collect implements prometheus.Collector. It sends the current values.
func (c *Collector) Collect(out chan<- prometheus.Metric) {
	if c.metrics == nil {
		return
	}
	s := c.metrics.Snapshot()
	counter := func(d *prometheus.Desc, n uint64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(n), labels...)
	}
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	var m metrics.Client
	if source, ok := c.metrics.(metrics.ClientSource); ok {
		m = source.Measured()
		counter(c.lost, m.LocksLost)
		counter(c.shed, m.AcquiresShed)
	}
	for name, o := range s.Operations {
		seconds := o.Latency.Seconds()
		if o.Latency == math.MaxInt64 { // it has stopped there
			seconds = max(seconds, m.Calls[name].Seconds)
		}
		name = strings.ToValidUTF8(name, "\uFFFD") // a label must be
		counter(c.calls, o.Successes, name, "success")
		counter(c.calls, o.Failures, name, "failure")
		counter(c.retries, o.Retries, name)
		out <- prometheus.MustNewConstSummary(c.latency, o.Requests, seconds, nil, name)
		gauge(c.slowest, o.MaxLatency.Seconds(), name)
	}
	counter(c.redirects, s.LeaderRedirects)
	gauge(c.connections, float64(s.Connections))
	for name, h := range m.Calls {
		out <- histogram(c.durations, &h, strings.ToValidUTF8(name, "\uFFFD"))
	}
}

func histogram(d *prometheus.Desc, h *metrics.Histogram, labels ...string) prometheus.Metric {
	buckets := map[float64]uint64{}
	for bound, count := range h.Buckets() {
		buckets[bound.Seconds()] = count
	}
	return prometheus.MustNewConstHistogram(d, h.Count, h.Seconds, buckets, labels...)
}
