package prommetrics

import (
	"context"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/client"
	"github.com/raftlock/raftlock/internal/jobrecord"
)

// NewJobs returns a collector for all jobs of package schedule that c is permitted to read,
// including jobs that no instance runs any more. Each scrape searches the cluster's locks. If that
// fails, or takes more than 3 s, the scrape has no series for jobs.
func NewJobs(c client.RaftLockClient) prometheus.Collector {
	desc := func(name, help string) *prometheus.Desc { return prometheus.NewDesc(name, help, []string{"name"}, nil) }
	return &jobCollector{
		client:   c,
		overdue:  desc("raftlock_job_overdue_seconds", "How long a scheduled job has been waiting for a successful run. 0 if it is on time."),
		success:  desc("raftlock_job_last_success_timestamp_seconds", "When a scheduled job last succeeded."),
		duration: desc("raftlock_job_last_success_duration_seconds", "How long the last successful run of a scheduled job took."),
		failures: desc("raftlock_job_consecutive_failures", "Attempts of a scheduled job that have failed or were interrupted since its last success."),
		paused:   desc("raftlock_job_paused_seconds", "How long a scheduled job has been paused; absent without a pause."),
		gaveUp:   desc("raftlock_job_gave_up_timestamp_seconds", "The last due time that a scheduled job has given up; absent after a success."),
		ahead:    desc("raftlock_job_record_ahead_seconds", "How far the record of a scheduled job is in the future; absent up to a minute."),
		running:  desc("raftlock_job_running_seconds", "How long the current attempt of a scheduled job has been running; absent without one."),
		skipped:  desc("raftlock_job_skipped_total", "Due times of a scheduled job that were never started."),
	}
}

type jobCollector struct {
	client client.RaftLockClient

	overdue, success, duration, failures, paused, gaveUp, ahead, running, skipped *prometheus.Desc
}

// Describe implements prometheus.Collector.
func (c *jobCollector) Describe(out chan<- *prometheus.Desc) {
	for _, desc := range []*prometheus.Desc{c.overdue, c.success, c.duration, c.failures, c.paused, c.gaveUp, c.ahead, c.running, c.skipped} {
		out <- desc
	}
}

// Collect implements prometheus.Collector.
func (c *jobCollector) Collect(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), scrapeLimit)
	defer cancel()
	if !mayList(ctx, c.client) {
		return
	}
	jobs, _ := jobrecord.List(ctx, c.client, "*") // an error would fail the whole scrape
	for _, job := range jobs {
		gauge := func(desc *prometheus.Desc, value float64, present bool) {
			if present {
				out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, job.Name)
			}
		}
		gauge(c.overdue, job.Overdue, true)
		gauge(c.failures, float64(job.FailuresInARow), true)
		gauge(c.success, float64(job.LastSuccess.Unix()), !job.LastSuccess.IsZero())
		gauge(c.duration, job.LastDuration, !job.LastSuccess.IsZero())
		gauge(c.paused, job.PausedFor, job.Paused)
		gauge(c.gaveUp, float64(job.GaveUp.Unix()), !job.GaveUp.IsZero())
		gauge(c.ahead, job.Ahead, job.Ahead > 0)
		gauge(c.running, job.RunningFor, job.RunningOn != "")
		out <- prometheus.MustNewConstMetric(c.skipped, prometheus.CounterValue, float64(job.Skipped), job.Name)
	}
}

// mayList is false if a listing would wait for a leader. That would delay the metrics that tell of the outage.
func mayList(ctx context.Context, c client.RaftLockClient) bool {
	admin, ok := c.(client.AdminClient)
	if !ok {
		return true
	}
	_, err := admin.Health(ctx, &client.HealthRequest{})
	return err == nil
}
