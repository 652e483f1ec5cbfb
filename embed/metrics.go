package embed

import (
	"context"
	"time"

	"github.com/raftlock/raftlock/metrics"
)

// Metrics returns the member's current metrics. It returns early if ctx is done, and may be called
// after Close. To export the metrics to Prometheus, use prommetrics.NewMember.
func (m *Member) Metrics(ctx context.Context) metrics.Member {
	all := m.core.Metrics(ctx)
	all.AcquiresShed += m.apiShed.Load()
	if all.Client {
		return all
	}
	_, expired := m.certs.health()
	all.Ready = all.Ready && !expired
	all.Disk.Bytes = m.logSize.get(ctx)
	all.Disk.Free, all.SchedulingDelay = m.host.free.Load(), time.Duration(m.host.delay.Load())
	all.RPCs = m.service.RPCs()
	all.CallerCertificates = m.certs.callers.Ends()
	all.TLS = map[string]metrics.TLS{}
	for _, port := range m.TLSStatus() {
		all.TLS[port.Side] = metrics.TLS{CertificateEnd: port.Expires, HandshakeFailures: port.HandshakeFailures}
	}
	return all
}
