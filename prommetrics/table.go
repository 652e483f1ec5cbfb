package prommetrics

import (
	"context"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/metrics"
)

// memberCollector reads a member once for each scrape, and gives the values to its rows.
type memberCollector struct {
	member Member
	rows   []row
}

// row is one metric.
type row struct {
	desc        *prometheus.Desc
	kind        prometheus.ValueType
	onlyRunning bool
	send        func(sample)
}

// Describe implements prometheus.Collector.
func (c *memberCollector) Describe(out chan<- *prometheus.Desc) {
	for _, r := range c.rows {
		out <- r.desc
	}
}

// Collect implements prometheus.Collector.
func (c *memberCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeLimit)
	defer cancel()
	m := c.member.Metrics(ctx)
	if m.Client {
		return // its zeros would look like a member without a leader
	}
	for _, r := range c.rows {
		if m.Running || !r.onlyRunning {
			r.send(sample{&m, r, out})
		}
	}
}

// table adds rows to a collector.
type table struct {
	to          *memberCollector
	prefix      string
	onlyRunning bool
}

func newTable(member Member, prefix string, parts ...func(*table)) prometheus.Collector {
	c := &memberCollector{member: member}
	for _, add := range parts {
		add(&table{to: c, prefix: prefix})
	}
	return c
}

// whileRunning adds rows that are left out while the member does not know their
// values. A zero would look like an empty lock table, or like a counter's reset.
func (t *table) whileRunning() *table { return &table{t.to, t.prefix, true} }

func (t *table) gauge(name, help string, send func(sample), labels ...string) {
	t.add(prometheus.GaugeValue, name, help, send, labels)
}

func (t *table) counter(name, help string, send func(sample), labels ...string) {
	t.add(prometheus.CounterValue, name, help, send, labels)
}

func (t *table) histogram(name, help string, send func(sample), labels ...string) {
	t.add(prometheus.UntypedValue, name, help, send, labels)
}

func (t *table) add(kind prometheus.ValueType, name, help string, send func(sample), labels []string) {
	t.to.rows = append(t.to.rows, row{prometheus.NewDesc(t.prefix+name, help, labels, nil), kind, t.onlyRunning, send})
}

// sample sends the series of one row in one scrape.
type sample struct {
	*metrics.Member
	row row
	out chan<- prometheus.Metric
}

func (s sample) value(v float64, labels ...string) {
	for i, label := range labels {
		labels[i] = strings.ToValidUTF8(label, "\uFFFD") // Prometheus refuses other labels
	}
	s.out <- prometheus.MustNewConstMetric(s.row.desc, s.row.kind, v, labels...)
}

func (s sample) count(n uint64, labels ...string) { s.value(float64(n), labels...) }

func (s sample) flag(set bool, labels ...string) {
	if set {
		s.value(1, labels...)
	} else {
		s.value(0, labels...)
	}
}

func (s sample) histogram(h *metrics.Histogram, labels ...string) {
	s.out <- histogram(s.row.desc, h, labels...)
}
