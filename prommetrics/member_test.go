package prommetrics_test

import (
	"context"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/prommetrics"
)

type clientInstance struct{}

func (clientInstance) Metrics(context.Context) metrics.Member { return metrics.Member{Client: true} }

func TestInstanceThatIsNoMemberExportsNothing(t *testing.T) {
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(prommetrics.NewMember(clientInstance{}))
	if families, err := r.Gather(); err != nil || len(families) > 0 {
		t.Errorf("%d metrics, %v", len(families), err)
	}
}
