package embed

import (
	"io"
	"net/http"

	"github.com/raftlock/raftlock/internal/base/chans"
	"github.com/raftlock/raftlock/internal/serve/lockservice"
)

// ReadinessHandler returns a readiness probe for a service that is still useful without locks.
//
// Until its first status 200, it answers like [Member.ServingHandler], so a rollout waits until
// the new instance has joined. From then on it answers 200 without consulting the cluster, so a
// lost quorum does not take the service out of its load balancer. Once Close is called or the
// member has failed, it answers like ServingHandler again. The body of a 200 is always "ready".
//
// The state belongs to the Member and is not stored: a process that starts during an outage
// is not ready until the quorum is restored.
func (m *Member) ReadinessHandler() http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if m.wasReady.Load() && m.running.Load() && !chans.IsClosed(m.Done()) {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			w.Header().Set("Cache-Control", "no-store")
			_, _ = io.WriteString(w, "ready\n") // the caller may be gone
		} else if m.service.ServeHealth(w, r, lockservice.Ready) {
			m.wasReady.Store(true)
		}
	})
}
