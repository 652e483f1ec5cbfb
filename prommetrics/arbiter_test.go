package prommetrics_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/prommetrics"
)

type joinInstance metrics.Instance

func (i joinInstance) Metrics(context.Context) metrics.Member {
	return metrics.Member{Instance: metrics.Instance(i)}
}

func TestArbiterMetrics(t *testing.T) {
	takeover := metrics.Takeover{Reason: "abandoned", At: time.Unix(1700, 0), Pause: 30 * time.Second, Lost: "all locks"}
	for _, c := range []struct {
		instance joinInstance
		want     string
	}{
		{joinInstance{Role: "voter"}, ""},
		{joinInstance{Role: "client", Arbiter: &metrics.Arbiter{Grace: time.Minute, Off: true}},
			"failing_seconds=0 grace_seconds=60 off=1 paired=0 records_left_out=0"},
		{joinInstance{Role: "voter", Arbiter: &metrics.Arbiter{Grace: time.Minute, MandateLeft: 45 * time.Second, FailingFor: 12 * time.Second,
			Paired: true, RecordsLeftOut: 7, LastTakeover: takeover}},
			"failing_seconds=12 grace_seconds=60 mandate_left_seconds=45 off=0 paired=1 records_left_out=7 " +
				"takeover_pause_seconds=30 takeover_timestamp_seconds,lossy:true,reason:abandoned=1700"},
		{joinInstance{Role: "learner", Arbiter: &metrics.Arbiter{LastTakeover: metrics.Takeover{Reason: "pair", At: takeover.At}}},
			"failing_seconds=0 grace_seconds=0 mandate_left_seconds=0 off=0 paired=0 records_left_out=0 " +
				"takeover_pause_seconds=0 takeover_timestamp_seconds,lossy:false,reason:pair=1700"},
	} {
		r := prometheus.NewPedanticRegistry()
		r.MustRegister(prommetrics.NewMember(c.instance))
		families, err := r.Gather()
		var series []string
		for _, family := range families {
			if name, ours := strings.CutPrefix(family.GetName(), "raftlock_arbiter_"); ours {
				for _, label := range family.GetMetric()[0].GetLabel() {
					name += "," + label.GetName() + ":" + label.GetValue()
				}
				series = append(series, fmt.Sprint(name, "=", family.GetMetric()[0].GetGauge().GetValue()))
			}
		}
		if got := strings.Join(series, " "); got != c.want || err != nil {
			t.Errorf("got %q and the error %v, want %q", got, err, c.want)
		}
	}
}
