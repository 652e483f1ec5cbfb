package prommetrics_test

import (
	"context"
	"testing"

	middleware "github.com/grpc-ecosystem/go-grpc-middleware/providers/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	"google.golang.org/grpc"

	"github.com/raftlock/raftlock/metrics"
	"github.com/raftlock/raftlock/pb"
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

type calledMember struct{}

func (calledMember) Metrics(context.Context) metrics.Member {
	return metrics.Member{RPCs: []metrics.RPC{{Service: "raftlock.RaftLock", Method: "Acquire", Started: 1, Handled: map[string]uint64{"OK": 1}}}}
}

func TestMetricsRegisterBesideGRPCMiddleware(t *testing.T) {
	host, theirs := grpc.NewServer(), middleware.NewServerMetrics(middleware.WithServerHandlingTimeHistogram())
	defer host.Stop()
	pb.RegisterRaftLockServer(host, pb.UnimplementedRaftLockServer{})
	theirs.InitializeMetrics(host)
	r := prometheus.NewPedanticRegistry()
	r.MustRegister(theirs, prommetrics.NewMember(calledMember{}), prommetrics.NewPrefixedGRPC(calledMember{}))
	families, err := r.Gather()
	found := map[string]bool{}
	for _, family := range families {
		found[family.GetName()] = true
	}
	if err != nil || !found["grpc_server_handled_total"] || !found["raftlock_grpc_server_handled_total"] {
		t.Errorf("a scrape has %v: %v", found, err)
	}
}
