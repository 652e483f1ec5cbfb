package prommetrics

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// NewJobs returns a collector of all jobs of package schedule that a client may look at. It also
// shows a job whose instances are all gone. Each scrape searches the cluster's locks. If that
// fails, or takes more than 3 s, the scrape has no series for jobs.
func NewJobs(c client.RaftLockClient) prometheus.Collector {
	return &jobCollector{c, prometheus.NewDesc("raftlock_job_overdue_seconds",
		"How long a scheduled job has been waiting for a successful run. 0 if it is on time.", []string{"name"}, nil)}
}

type jobCollector struct {
	client  client.RaftLockClient
	overdue *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c *jobCollector) Describe(out chan<- *prometheus.Desc) { out <- c.overdue }

// Collect implements prometheus.Collector.
func (c *jobCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeLimit)
	defer cancel()
	if admin, ok := c.client.(client.AdminClient); ok {
		if _, err := admin.Health(ctx, &client.HealthRequest{}); err != nil {
			return // the listing would wait for a leader, and delay the metrics that tell of the outage
		}
	}
	jobs, _ := jobrecord.List(ctx, c.client, "*") // an error would fail the whole scrape
	for _, job := range jobs {
		out <- prometheus.MustNewConstMetric(c.overdue, prometheus.GaugeValue, job.Overdue, job.Name)
	}
}
