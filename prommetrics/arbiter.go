package prommetrics

import (
	"strconv"

	"github.com/raftlock/raftlock/metrics"
)

// arbiterMetrics are left out on an instance without an arbiter.
func arbiterMetrics(t *table) {
	gauge := func(name, help string, send func(sample, *metrics.Arbiter), labels ...string) {
		t.gauge("arbiter_"+name, help, func(s sample) {
			if s.Instance.Arbiter != nil {
				send(s, s.Instance.Arbiter)
			}
		}, labels...)
	}
	gauge("grace_seconds", "The length of a full mandate.", func(s sample, a *metrics.Arbiter) { s.value(a.Grace.Seconds()) })
	gauge("mandate_left_seconds", "How long this member may still lead if the arbiter stays unavailable.", func(s sample, a *metrics.Arbiter) {
		if s.Instance.Role != "client" { // a non-member needs none, and its 0 would look like an outage
			s.value(a.MandateLeft.Seconds())
		}
	})
	gauge("failing_seconds", "How long this instance has been unable to use the arbiter.",
		func(s sample, a *metrics.Arbiter) { s.value(a.FailingFor.Seconds()) })
	gauge("off", "1 while a member lacks the arbiter, so that the cluster does not recover by itself.",
		func(s sample, a *metrics.Arbiter) { s.flag(a.Off) })
	gauge("paired", "1 while the cluster has two voters, and either can go on alone.", func(s sample, a *metrics.Arbiter) { s.flag(a.Paired) })
	gauge("records_left_out", "Records of jobs and of Once that do not fit into the arbiter's copy.",
		func(s sample, a *metrics.Arbiter) { s.value(float64(a.RecordsLeftOut)) })
	gauge("takeover_timestamp_seconds", "When the arbiter last let an instance start the cluster.", func(s sample, a *metrics.Arbiter) {
		if last := a.LastTakeover; last.Reason != "" {
			s.value(float64(last.At.Unix()), last.Reason, strconv.FormatBool(last.Lost != ""))
		}
	}, "reason", "lossy")
	gauge("takeover_pause_seconds", "The recovery pause after the last takeover.", func(s sample, a *metrics.Arbiter) {
		if a.LastTakeover.Reason != "" {
			s.value(a.LastTakeover.Pause.Seconds())
		}
	})
}
