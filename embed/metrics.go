package embed

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/raftlock/raftlock/internal/base/buildinfo"
	"github.com/raftlock/raftlock/metrics"
)

// Metrics returns what this member has measured. Give the member to
// prommetrics.NewMember to export that to Prometheus. It also works after Close, and
// returns when ctx ends.
func (m *Member) Metrics(ctx context.Context) metrics.Member {
	if m.remote != nil {
		return metrics.Member{Client: true}
	}
	measure := m.node.Metrics
	if m.joined != nil {
		measure = m.joined.Metrics
	}
	all := measure(ctx)
	_, expired := m.certs.health()
	all.Ready = all.Ready && !expired
	all.Disk.Bytes = m.logSize.get(ctx)
	all.Disk.Free, all.SchedulingDelay = m.host.free.Load(), time.Duration(m.host.delay.Load())
	all.RPCs = m.service.RPCs()
	all.TLS = map[string]metrics.TLS{}
	for _, port := range m.TLSStatus() {
		all.TLS[port.Side] = metrics.TLS{CertificateEnd: port.Expires, HandshakeFailures: port.HandshakeFailures}
	}
	return all
}

// logStart writes the line that tells an operator what runs here.
func logStart(cfg *Config, peerAddr string) {
	if cfg.Logger == nil {
		return
	}
	members := []string{}
	for _, name := range slices.Sorted(maps.Keys(cfg.InitialCluster)) {
		members = append(members, name+"="+cfg.InitialCluster[name])
	}
	clientAddr := "none"
	if cfg.ClientListener != nil {
		clientAddr = cfg.ClientListener.Addr().String()
	}
	cfg.Logger.Info("raftlock starts", "member", cfg.Name, "version", buildinfo.Version(), "cluster", cmp.Or(cfg.ClusterName, "raftlock"),
		"initial_members", cmp.Or(strings.Join(members, ","), cfg.Name), "peer_address", peerAddr, "client_address", clientAddr, "data_dir", cfg.DataDir)
}
